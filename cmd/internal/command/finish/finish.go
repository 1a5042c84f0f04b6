// Package finish implements "sealmq backup finish". The procedure is in manage/finish.
package finish

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/command/backup"
	"github.com/sealmq/sealmq/cmd/internal/install"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/finish"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/manage/restore"
)

const help = `Does what remains after "sealmq backup open". Run it as root on the CA machine, with the
context that the restore wrote. Without --yes, it only prints its plan. The steps are:

  backups       sets the destination and the schedule, and creates a backup
  former        lets prune delete the former cluster's backups after six days
  revocations   blocks the former admin, and the former verify and report jobs
  names         adopts the signed names and titles that the kit lacked
  certificates  fetches the certificates that the kit lacked, and renews what is due
  kit           replaces the recovery kit, once the new one has passed a drill
  data          deletes this machine's copy of the messages, unless a node runs from it
  jobs          installs each --job. The directory moves to the job renew, and leaves a link

The command then runs "sealmq doctor". You can interrupt and repeat it at any time. It
shows the clocks and a clock hold, but never confirms them.

With --yes, the command remembers --elsewhere until a later --job names that job. It exits
with 6 while another run with --yes is at work in the same directory.

Names and certificates that only a node vouches for are listed with a code. Check them,
and pass the code with --confirm. Backups do not wait for that.

The command refuses a cluster that may be a rehearsal: its nodes have other addresses
than the kit's, the former cluster still writes backups, or either cannot be checked.

With --yes, the exit code is 9 while a step remains, and 11 if doctor finds a problem.`

// command is one invocation. It is the [finish.Host] of the procedure.
type command struct {
	*cli.App
	kitFlags  backup.KitFlags
	jobFlags  []string
	options   finish.Options
	variables map[string][]byte // of each job to install; nil keeps those of an earlier installation
	client    *client.Client
}

// NewCommand returns the command "sealmq backup finish".
func NewCommand(a *cli.App) *cobra.Command {
	f := &command{App: a}
	c := &cobra.Command{
		Use: "finish --kit FILE --key FILE", Short: "Finish a restore: backups, kit, renewals and jobs", Long: help,
		Args: cobra.NoArgs,
		Example: `  sealmq backup finish --kit prod.kit --key ann.key
  sealmq backup finish --kit prod.kit --key ann.key --job verify=verify.env --job renew --yes`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.readFlags(); err != nil {
				return err
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				f.client = c
				return f.run(ctx, formatRepetition(cmd))
			})
		},
	}
	f.kitFlags.Add(c)
	c.Flags().StringVar(&f.options.Destination, "to", "", "`DESTINATION` of the new backups (default: the kit's)")
	c.Flags().StringArrayVar(&f.jobFlags, "job", nil,
		"install the job `NAME[=FILE]`, with the environment variables in FILE (repeatable)")
	c.Flags().StringSliceVar(&f.options.Elsewhere, "elsewhere", nil,
		"the `JOB` still runs on another machine, so do not revoke its identity")
	c.Flags().StringVar(&f.options.Code, "confirm", "",
		"`CODE` that is printed with the names and certificates to confirm")
	c.Flags().BoolVar(&f.options.NotRehearsal, "not-rehearsal", false,
		"confirm that the former cluster is permanently down")
	return c
}

// readFlags checks the flags, and reads the files that they name.
func (f *command) readFlags() (err error) {
	if f.options.Code != "" && !finish.IsCode(f.options.Code) {
		return fail.Usage("--confirm: pass the code that this command has printed below the names and certificates")
	}
	if f.options.Destination != "" {
		if f.options.Destination, err = restore.ResolveAddress(f.options.Destination); err != nil {
			return err
		}
		// The plan prints the address, and the steps compare it with the one that the nodes report.
		if err := destination.CheckAddress(f.options.Destination); err != nil {
			return fail.Usage("--to: %v", err)
		}
	}
	if err := f.readJobFlags(); err != nil {
		return err
	}
	f.options.Kit, err = f.kitFlags.Open(f.App)
	return err
}

// formatRepetition returns the command line that continues this invocation. It has --yes, and no code.
func formatRepetition(cmd *cobra.Command) string {
	words := []string{cmd.CommandPath()}
	cmd.Flags().Visit(func(flag *pflag.Flag) {
		values := []string{flag.Value.String()}
		if list, ok := flag.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, value := range values {
			switch {
			case flag.Name == "yes", flag.Name == "confirm":
			case flag.Value.Type() != "bool":
				words = append(words, "--"+flag.Name, shell.Quote(value))
			case value == "true":
				words = append(words, "--"+flag.Name)
			}
		}
	})
	return strings.Join(append(words, "--yes"), " ")
}

// readJobFlags checks --job and --elsewhere, and reads the variables of the jobs.
func (f *command) readJobFlags() (err error) {
	for _, name := range f.options.Elsewhere {
		if err := parse.OneOf(name, install.Jobs...); err != nil {
			return fail.Usage("--elsewhere: %v", err)
		}
	}
	f.variables = map[string][]byte{}
	for _, text := range f.jobFlags {
		name, file, _ := strings.Cut(text, "=")
		if err := parse.OneOf(name, install.Jobs...); err != nil {
			return fail.Usage("--job: %v", err)
		}
		if _, isRepeated := f.variables[name]; isRepeated || slices.Contains(f.options.Elsewhere, name) {
			return fail.Usage("the job %s is named twice in --job and --elsewhere", name)
		}
		if f.variables[name], err = install.ReadEnvironment(file); err != nil {
			return err
		}
		f.options.Jobs = append(f.options.Jobs, name)
	}
	return nil
}

// run prints the result of the procedure, and returns the error for the exit code.
func (f *command) run(ctx context.Context, repetition string) error {
	f.options.Yes = f.Yes
	d, err := finish.Run(ctx, f.Env(), f, f.client, f.options)
	if d == nil {
		return err
	}
	if !d.Finished {
		d.Next = repetition
	}
	switch err = cmp.Or(f.Out.Document(d), err); {
	case err != nil, d.Plan:
		return err
	case !d.Finished:
		return &fail.Error{Exit: fail.ExitPartial, Silent: true, Message: "the restore is not finished"}
	case d.Doctor.Problems > 0:
		return &fail.Error{Exit: fail.ExitFindings, Silent: true, Message: "something is wrong"}
	}
	return nil
}
