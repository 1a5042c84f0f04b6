package backup

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/restore"
)

const initHelp = `Sets the backup destination and the recipients who can decrypt the backups. Run the
command again to change either.

The first run schedules a backup every 5 minutes, unless you pass --every. Later runs
keep the schedule, also "off". With a schedule, the command waits until the destination
has its first backup. Ctrl-C only stops waiting.

Every node writes and reads a test file at the destination, and the command prints each
node's result. Nothing is changed if a running node cannot use the destination. A node
that is down is listed as not tested.

DESTINATION is a directory that all nodes share, or s3://BUCKET/PREFIX?endpoint=HOST.
For Amazon S3, HOST is s3.REGION.amazonaws.com. Each node reads its credentials from its
own environment or from ~/.aws/credentials.

A RECIPIENT is an age public key, or a file of such keys. After the recipients change,
the next backup is a full backup. Without --recipient, the recipients are unchanged. A
restored cluster keeps its previous recipients, and this command also restores its
previous schedule.`

// initializer has the flags of "backup init".
type initializer struct {
	*cli.App
	to         string
	recipients []string
	schedule   scheduleFlags
}

func newInit(a *cli.App) *cobra.Command {
	i := &initializer{App: a}
	c := &cobra.Command{
		Use: "init --to DESTINATION --recipient A --recipient B", Short: "Set up backups, and create the first one",
		Long: initHelp, Args: cobra.NoArgs, PreRunE: i.parseFlags,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.WithClient(cmd.Context(), i.run) },
	}
	c.Flags().StringVar(&i.to, "to", "", "`DESTINATION` of the backups")
	c.Flags().StringArrayVar(&i.recipients, "recipient", nil,
		"`RECIPIENT` that can decrypt the backups; pass at least two")
	i.schedule.add(c)
	return c
}

func (i *initializer) parseFlags(*cobra.Command, []string) (err error) {
	if i.to == "" {
		return fail.Usage("missing --to DESTINATION: a directory, or s3://BUCKET/PREFIX")
	}
	if err := i.schedule.parse(); err != nil {
		return err
	}
	if i.to, err = restore.ResolveAddress(i.to); err == nil && len(i.recipients) > 0 {
		i.recipients, err = readRecipients(i.recipients)
	}
	return err
}

func (i *initializer) run(ctx context.Context, c *client.Client) error {
	request, cancel := i.Request(ctx)
	defer cancel()
	b, err := restore.InitBackups(request, admin.New(c), i.to, i.recipients, i.schedule.change)
	if err != nil {
		return fail.OperatorsOnly(err)
	}
	var failure error
	if restore.NeedsFirstBackup(b) {
		var first *admin.Backups
		if first, failure = Await(ctx, i.App, c); failure == nil {
			first.Notes = b.Notes
			b = first
		}
	}
	if err := i.Out.Document(api.BackupStatusOf(b, time.Now())); err != nil {
		return err
	}
	if failure != nil {
		return failure
	}
	i.Out.Say("\nA restore needs the following, which backups do not contain. Keep them off-site:\n  a recovery " +
		"kit, an operator's backup key, the storage credentials, and each service's identity")
	i.Out.Say("next:  sealmq backup kit --out FILE")
	i.Out.Say("next:  sealmq job install prune, which deletes old backups and so lets erasures reach them")
	return nil
}
