// Package finish implements "sealmq backup finish", which does what remains after a restored cluster was opened.
//
// The command is a list of steps, each of which calls the code of another command. It records nothing. A step finds out
// from the cluster and from the files whether it is done, so a run can end anywhere. A step that fails or waits holds
// up only the steps that depend on it.
//
// The order of the steps matters in these ways:
//
//   - Backups come first, and depend on no other step.
//   - A block revokes all certificates that were issued before it. So the revocations precede each step that issues or
//     renews a certificate.
//   - The kit follows the confirmations, so that it has their results. It does not wait for them.
//   - The restored data is deleted before the directory moves to the renewal job.
package finish

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/command/backup"
	"github.com/sealmq/sealmq/cmd/internal/command/cluster"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/restore"
)

const help = `Does what remains after "sealmq backup open". Run it as root on the CA machine, with the
context that the restore wrote. Without --yes, it only prints its plan. The steps are:

  backups       sets the destination and the schedule, and creates a backup
  revocations   blocks the former admin, and the former verify and report jobs
  names         adopts the signed names and titles that the kit lacked
  certificates  fetches the certificates that the kit lacked, and renews what is due
  kit           replaces the recovery kit, once the new one has passed a drill
  data          deletes this machine's copy of the messages, unless a node runs from it
  jobs          installs each --job. The directory moves to the job renew, and leaves a link

The command then runs "sealmq doctor". You can interrupt and repeat it at any time. It
shows the clocks and a clock hold, but never confirms them.

Names and certificates that only a node vouches for are listed with a code. Check them,
and pass the code with --confirm. Backups do not wait for that.

The command refuses a cluster that may be a rehearsal: its nodes have other addresses
than the kit's, the former cluster still writes backups, or either cannot be checked.

With --yes, the exit code is 9 while a step remains, and 11 if doctor finds a problem.`

// finisher is one run of the command.
type finisher struct {
	*cli.App
	kitFlags     backup.KitFlags
	destination  string
	jobFlags     []string
	elsewhere    []string
	code         string
	notRehearsal bool

	kit       *restore.KitRenewal
	jobs      map[string][]byte // the jobs to install, each with its variables or nil
	client    *client.Client
	caDir     string
	restored  time.Time // when the cluster was restored
	ownIssued time.Time // when the certificate of this invocation was issued
	result    api.BackupFinish
}

// NewCommand returns the command "sealmq backup finish".
func NewCommand(a *cli.App) *cobra.Command {
	f := &finisher{App: a}
	c := &cobra.Command{
		Use: "finish --kit FILE --key FILE", Short: "Finish a restore: backups, kit, renewals and jobs", Long: help,
		Args: cobra.NoArgs,
		Example: `  sealmq backup finish --kit prod.kit --key ann.key
  sealmq backup finish --kit prod.kit --key ann.key --job verify=verify.env --job renew --yes`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.readFlags(); err != nil {
				return err
			}
			f.result = api.BackupFinish{
				Kind: "BackupFinish", Plan: !a.Yes, Next: formatRepetition(cmd), RehearsalSigns: []string{},
				Names: []api.Statement{}, History: []api.Statement{}, Certificates: []api.DoubtedCertificate{},
			}
			return a.WithClient(cmd.Context(), f.run)
		},
	}
	f.kitFlags.Add(c)
	c.Flags().StringVar(&f.destination, "to", "", "`DESTINATION` of the new backups (default: the kit's)")
	c.Flags().StringArrayVar(&f.jobFlags, "job", nil,
		"install the job `NAME[=FILE]`, with the environment variables in FILE (repeatable)")
	c.Flags().StringSliceVar(&f.elsewhere, "elsewhere", nil,
		"the `JOB` still runs on another machine, so do not revoke its identity")
	c.Flags().StringVar(&f.code, "confirm", "", "`CODE` that is printed with the names and certificates to confirm")
	c.Flags().BoolVar(&f.notRehearsal, "not-rehearsal", false, "confirm that the former cluster is permanently down")
	return c
}

// readFlags checks the flags, and reads the files that they name.
func (f *finisher) readFlags() (err error) {
	if f.code != "" && !codeForm.MatchString(f.code) {
		return fail.Usage("--confirm: pass the code that this command has printed below the names and certificates")
	}
	if f.destination != "" {
		if f.destination, err = restore.ResolveAddress(f.destination); err != nil {
			return err
		}
		// The plan prints the address, and the steps compare it with the one that the nodes report.
		if err := destination.CheckAddress(f.destination); err != nil {
			return fail.Usage("--to: %v", err)
		}
	}
	if err := f.readJobFlags(); err != nil {
		return err
	}
	f.kit, err = f.kitFlags.Open(f.App)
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

func (f *finisher) run(ctx context.Context, c *client.Client) error {
	f.client = c
	if err := f.checkRestore(ctx); err != nil {
		return err
	}
	for _, s := range f.listSteps() {
		outcome := f.takeStep(ctx, s)
		if ctx.Err() != nil {
			return fail.Advise(context.Canceled, "the step %s was interrupted. To continue, run the same command again",
				s.name)
		}
		f.result.Steps = append(f.result.Steps, outcome)
	}
	return f.report(ctx)
}

// checkRestore returns an error unless this is the directory of a restore whose cluster is open, and is no rehearsal. A
// plan only notes the signs of a rehearsal.
func (f *finisher) checkRestore(ctx context.Context) (err error) {
	now, err := f.askStatus(ctx)
	if err != nil {
		return err
	}
	switch f.restored = now.Backups.Restored; {
	case f.restored.IsZero():
		return fail.WithHint(fail.Usage("this cluster was never restored"),
			"use the context.toml that sealmq backup restore has written")
	case now.Backups.Closed:
		return fail.WithHint(fail.Usage("the restored cluster is still closed"), "first run: sealmq backup open")
	}
	if err := cmp.Or(f.findDirectory(), f.kit.CheckCluster(now.Cluster)); err != nil {
		return err
	}
	if f.notRehearsal {
		return nil
	}
	signs := f.kit.ListRehearsalSigns(ctx, now)
	f.result.RehearsalSigns = append(f.result.RehearsalSigns, signs...)
	if len(signs) == 0 || !f.Yes || ctx.Err() != nil {
		return ctx.Err()
	}
	return &fail.Error{
		Exit: fail.ExitUsage, Code: "rehearsal",
		Message: "this may be a rehearsal, so nothing was changed:\n  " + strings.Join(signs, "\n  "),
		Hint: "a rehearsal must not get the real destination or replace the real kit. If the former cluster has " +
			"stopped permanently, add --not-rehearsal",
	}
}

// findDirectory sets f.caDir and f.ownIssued. It refuses a directory from before the restore.
func (f *finisher) findDirectory() (err error) {
	const hint = "run this command on the machine of the restore, with the context.toml that the restore has written"
	if f.caDir, err = f.CADir(""); err != nil {
		return err
	}
	if !ca.HasAuthorities(f.caDir) {
		return fail.NotFound(hint, "there are no CAs beside the context")
	}
	f.kit.CA = f.caDir
	dir, err := f.IdentityDir()
	if err != nil {
		return err
	}
	own, err := pki.ReadCertificate(filepath.Join(dir, credentials.Certificate))
	if err != nil {
		return err
	}
	if f.ownIssued = own.Issued; f.ownIssued.Before(f.restored) {
		return fail.WithHint(fail.Usage("the certificate of %s is from before the restore", f.client.Principal()), hint)
	}
	return nil
}

// A step is one task of the command.
type step struct {
	name string
	// inspect returns the state of the task, and changes nothing.
	inspect func(context.Context) (api.FinishStep, error)
	// perform does the task. It is called if inspect finds it planned.
	perform func(context.Context) error
	// isAlwaysPerformed says that perform may find more to do than inspect can see.
	isAlwaysPerformed bool
}

// The names of the steps on which others depend.
const (
	backupsStep      = "backups"
	revocationsStep  = "revocations"
	certificatesStep = "certificates"
	dataStep         = "data"
)

func (f *finisher) listSteps() []step {
	return append([]step{
		{name: backupsStep, inspect: f.inspectBackups, perform: f.setUpBackups},
		{name: revocationsStep, inspect: f.inspectRevocations, perform: f.revokeFormer},
		{name: "names", inspect: f.inspectNames, perform: f.adoptNames, isAlwaysPerformed: true},
		f.newCertificatesStep(),
		f.newKitStep(),
		{name: dataStep, inspect: f.inspectData, perform: f.deleteData},
	}, f.listJobSteps()...)
}

// takeStep returns the state of a step, after performing it if the operator has confirmed that.
func (f *finisher) takeStep(ctx context.Context, s step) api.FinishStep {
	outcome, err := s.inspect(ctx)
	if err == nil && f.Yes && (outcome.State == api.StepPlanned || s.isAlwaysPerformed) {
		f.Out.Say("step: %s", s.name)
		if err = s.perform(ctx); err == nil {
			outcome, err = s.inspect(ctx)
		}
	}
	if err != nil {
		p := fail.Explain(err)
		outcome = api.FinishStep{State: api.StepFailed, Detail: p.Message, Next: f.FitHint(p.Hint)}
	}
	outcome.Name = s.name
	return outcome
}

// describe returns a step's state with its explanation.
func describe(state, format string, args ...any) api.FinishStep {
	return api.FinishStep{State: state, Detail: fmt.Sprintf(format, args...)}
}

// describeWaiting returns the state of a step that continues after the operator has done next.
func describeWaiting(next, format string, args ...any) api.FinishStep {
	return api.FinishStep{State: api.StepWaiting, Detail: fmt.Sprintf(format, args...), Next: next}
}

// findUnsettled returns the state for a step that depends on others, if one of those holds it up.
func (f *finisher) findUnsettled(names ...string) (waiting api.FinishStep, found bool) {
	for _, s := range f.result.Steps {
		if slices.Contains(names, s.Name) && !s.IsSettled() && (f.Yes || s.State != api.StepPlanned) {
			return describe(api.StepWaiting, "needs the step %s", s.Name), true
		}
	}
	return waiting, false
}

// report prints the result with the clocks and the findings of doctor, and returns the error for the exit code.
func (f *finisher) report(ctx context.Context) error {
	d := &f.result
	d.Finished = !slices.ContainsFunc(d.Steps, func(s api.FinishStep) bool { return !s.IsSettled() })
	if d.Finished {
		d.Next = ""
	}
	now, err := f.askStatus(ctx)
	if err == nil {
		d.Clocks = api.ClocksOf(now, time.Now())
	}
	if err == nil && f.Yes {
		f.Out.Say("step: doctor")
		var found api.Diagnosis
		if found, err = cluster.Diagnose(ctx, f.App); err == nil {
			d.Doctor = &found
		}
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
