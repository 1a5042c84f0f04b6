package cluster

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/install"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
)

const jobInstallHelp = `Writes the files of a routine job, runs it once, and enables its systemd timer. Run it as
root on the machine that has the CAs. The jobs are:

  verify   checks the newest backup daily. Its identity can only read, and record results
  prune    deletes old backups twice a day. It gets the present destination and signer
  renew    renews certificates daily, with the CAs in /var/lib/sealmq-renew/cluster
  report   writes a security report weekly. It gets its own identity

Run the command again after a restore, or when the destination or the CAs have changed.
It keeps the job's keys, and also its variables unless you pass --env.`

// NewJobCommand returns the command "sealmq job".
func NewJobCommand(a *cli.App) *cobra.Command {
	var j install.Job
	var environment string
	c := &cobra.Command{
		Use: "install JOB", Short: "Install a routine job on this host", Long: jobInstallHelp,
		Example: "  sealmq job install verify --env verify.env", Args: cobra.ExactArgs(1), ValidArgs: install.Jobs,
	}
	c.Flags().StringVar(&environment, "env", "", "`FILE` with the job's environment variables, such as S3 credentials")
	c.Flags().StringSliceVar(&j.Allow, "allow-address", nil,
		"let the unit reach a public `RANGE` of IP addresses, or any")
	c.RunE = func(cmd *cobra.Command, args []string) (err error) {
		j.Name = args[0]
		if err := parse.OneOf(j.Name, install.Jobs...); err != nil {
			return fail.Usage("JOB: %v", err)
		}
		if j.Environment, err = install.ReadEnvironment(environment); err != nil {
			return err
		}
		if err := InstallJob(cmd.Context(), a, &j); err != nil {
			return err
		}
		return a.Out.Document(api.DoneOf("installed", "sealmq-"+j.Name+".timer"))
	}
	return cli.Group("job", "Install the timers for backups, renewals and reports", "", c)
}

// InstallJob installs a job for the cluster of this invocation, and prints the warnings about it.
func InstallJob(ctx context.Context, a *cli.App, j *install.Job) (err error) {
	if j.Context, err = a.LoadContext(); err != nil {
		return err
	}
	if j.CA, err = a.CADir(""); err != nil {
		return err
	}
	j.FindBackups = func() (string, string, error) { return findBackups(ctx, a) }
	if err := j.Install(); err != nil {
		return err
	}
	for _, warning := range j.ListWarnings() {
		a.Out.Line("warning: " + warning)
	}
	return nil
}

func findBackups(ctx context.Context, a *cli.App) (destination, signer string, err error) {
	err = a.With(ctx, func(ctx context.Context, c *client.Client) error {
		b, err := admin.New(c).CurrentBackups(ctx)
		if err != nil {
			return err
		} else if b.Destination == "" {
			return fail.NotFound("set them up with: sealmq backup init", "the cluster has no backups")
		}
		destination, signer = b.Destination, b.Signer
		a.Out.Say("the job prunes the backups of the signer %s at %q", signer, destination)
		return nil
	})
	return destination, signer, err
}
