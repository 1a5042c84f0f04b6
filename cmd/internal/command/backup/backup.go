// Package backup implements the commands that configure, create, verify, restore and prune backups.
package backup

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/manage/restore"
)

const backupHelp = `Backups are encrypted, incremental snapshots of the cluster for disaster recovery. Nodes
write them to a directory or an S3 bucket, encrypted to the public keys of two or more
operators. The cluster has none of the private keys.

  sealmq backup key new ann.key
  sealmq backup key new bob.key
  sealmq backup init --to /mnt/vault/mq --recipient ann.key.pub --recipient bob.key.pub
  sealmq backup kit --out prod.kit
  sealmq backup drill --kit prod.kit --key ann.key

ls, show, verify, drill, restore and prune read the destination directly. They get its
address from the cluster, unless you pass --kit, or both --from and --signer.

The backup commands use these terms:

  signer   the cluster's key that signs its backups; a restored cluster has a new signer
  ledger   the erasures, losses of access and audit settings that a restore keeps
  head     the newest backup's number and the ledger's length: 17.4 is backup 17 with 4
           ledger entries. A known head reveals a destination that was rolled back`

// NewCommand returns the command "sealmq backup". finish is its subcommand that finishes a restore.
func NewCommand(a *cli.App, finish *cobra.Command) *cobra.Command {
	return cli.Group("backup", "Create, verify and restore off-site backups", backupHelp,
		cli.Group("key", "Generate an operator's backup key", "", newKeyNew(a)),
		newInit(a), newCreate(a), newSchedule(a), newKit(a),
		backupRequest(a, "cancel", "Cancel the running backup", (*admin.Client).CancelBackup),
		newStatus(a),
		newList(a), newShow(a), newLedger(a), newVerify(a), newDrill(a), newRestore(a),
		newOpen(a), finish, newDismiss(a), newExport(a), newPrune(a))
}

// backupRequest returns a command that makes one request, and prints how backups stand after it.
func backupRequest(
	a *cli.App, use, short string, ask func(*admin.Client, context.Context) (*admin.Backups, error),
) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Args: cobra.NoArgs,
		RunE: a.Run(func(ctx context.Context, c *client.Client, _ []string) error {
			b, err := ask(admin.New(c), ctx)
			if err != nil {
				return fail.OperatorsOnly(err)
			}
			return a.Out.Document(api.BackupStatusOf(b, time.Now()))
		}),
	}
}

const statusHelp = `Shows the backup destination, the schedule and the results of recent backups. The
"state" line is OK only if all of these are true:

  - A schedule is set, and the last run succeeded.
  - The newest backup is recent and contains every message.
  - No damage has been reported.
  - The destination has the complete ledger, and every node can use the destination.

With --strict, the exit code is 11 in any other state.`

func newStatus(a *cli.App) *cobra.Command {
	var strict, ok bool
	c := backupRequest(a, "status", "Show the status of backups",
		func(c *admin.Client, ctx context.Context) (*admin.Backups, error) {
			b, err := c.Backups(ctx)
			ok = err == nil && len(doctor.Backups(b, time.Now())) == 0
			return b, err
		})
	c.Long = statusHelp
	c.PostRunE = func(*cobra.Command, []string) error {
		if strict && !ok {
			return &fail.Error{Exit: fail.ExitFindings, Silent: true, Message: "something is wrong"}
		}
		return nil
	}
	c.Flags().BoolVar(&strict, "strict", false, "fail unless the state is OK")
	return c
}

const createHelp = `Creates a backup of everything stored so far, and waits for it to finish. A node that
leads as few groups as possible writes the backup while the cluster keeps serving
clients. If that node fails, another node resumes the backup. Ctrl-C only stops waiting;
the backup continues.

If all copies of some mail groups are lost, name them with --lost-groups. The backup then
takes these groups from an earlier backup and all others from the cluster, so that a
restore loses no message of the others. Stop the senders first.`

func newCreate(a *cli.App) *cobra.Command {
	var o admin.BackupOptions
	var rate string
	var lost []int
	c := &cobra.Command{
		Use: "create", Short: "Create a backup now", Long: createHelp, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if o.Rate, err = parseRate(rate); err != nil {
				return err
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return create(ctx, a, c, o, lost)
			})
		},
	}
	c.Flags().BoolVar(&o.Full, "full", false, "create a full backup that does not depend on earlier backups")
	c.Flags().IntSliceVar(&lost, "lost-groups", nil, "take these lost mail `GROUPS` from an earlier backup")
	c.Flags().StringVar(&rate, "rate", "",
		"write at most `SIZE` per second, such as 20MiB (default: the schedule's rate)")
	return c
}

// create waits for a new backup, and prints the result. lost has the mail groups that have no copy left.
func create(ctx context.Context, a *cli.App, c *client.Client, o admin.BackupOptions, lost []int) (err error) {
	began := time.Now()
	o.Progress = showRun(a)
	var b *admin.Backups
	if len(lost) > 0 {
		b, err = admin.New(c).CreatePartialBackup(ctx, lost, o)
	} else {
		b, err = admin.New(c).CreateBackup(ctx, o)
	}
	if err != nil {
		return explainRun(ctx, err)
	}
	if len(lost) > 0 {
		a.Out.Say("messages that are sent from now on are in no backup: stop the nodes, and restore this one")
	}
	if b.LedgerShipped < b.LedgerEntries {
		a.Out.Say("the destination may not have the complete ledger yet: see sealmq backup status")
	}
	made := api.BackupMade{Kind: "BackupMade", BackupSummary: *api.BackupSummaryOf(b.Newest, began),
		Head: api.BackupHead(b).String(), TookMS: api.Millis(time.Since(began)), Inexact: b.Inexact}
	if err := a.Out.Document(made); err != nil || made.Lost == 0 {
		return err
	}
	return &fail.Error{
		Exit: fail.ExitPartial, Code: "lost", Message: "the backup is missing messages that no node could read",
		Hint: "start the nodes that are down, and create another backup",
	}
}

// Await waits for the backup that was last requested.
func Await(ctx context.Context, a *cli.App, c *client.Client) (*admin.Backups, error) {
	b, err := admin.New(c).AwaitBackup(ctx, showRun(a))
	if err != nil {
		return nil, explainRun(ctx, err)
	}
	return b, nil
}

// showRun returns a function that prints the progress of a backup now and then.
func showRun(a *cli.App) func(admin.BackupRun) {
	var shown time.Time
	return func(run admin.BackupRun) {
		if time.Since(shown) >= progressEvery {
			shown = time.Now()
			a.Out.Step("%s: %s", run.Node, api.ProgressText(run.Done, run.Total, time.Since(run.Started)))
		}
	}
}

// explainRun adds advice to the error of waiting for a backup.
func explainRun(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return fail.Advise(context.Canceled,
			"the backup continues in the cluster: see sealmq backup status, or stop it with sealmq backup cancel")
	}
	return fail.OperatorsOnly(fail.HintOn("unavailable", err, "%s", createAdvice(err)))
}

// createAdvice names the way out of a failed backup.
func createAdvice(err error) string {
	if text := err.Error(); strings.Contains(text, "read-only file system") {
		return doctor.DestinationAdvice(text)
	}
	return "fix the cause and try again; the next backup reuses the data that was already written.\nsealmq backup " +
		"status lists the nodes that cannot use the destination.\nIf all copies of a mail group are lost, add " +
		"--lost-groups NUMBER"
}

func parseRate(text string) (int64, error) {
	if text == "" {
		return 0, nil
	}
	rate, err := parse.ByteRate(text)
	if err != nil {
		return 0, fail.Usage("--rate: %v", err)
	}
	return rate, nil
}

const openHelp = `Until it is opened, a restored cluster serves only the operator that the restore
created. This command lists the cluster's grants and blocks. Review them, because access
that was revoked shortly before the old cluster was lost may have been restored. Revoke
it again with "sealmq grant rm" and "sealmq block".

With --yes, the command waits up to --timeout until a majority of the nodes has all the
restored data, and then opens the cluster to clients. Run "sealmq backup finish" next.`

func newOpen(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "open", Short: "Open a restored cluster to clients", Long: openHelp, Args: cobra.NoArgs,
		RunE: a.Run(func(ctx context.Context, c *client.Client, _ []string) error {
			d, err := restore.OpenCluster(ctx, a.Env(), c, a.Yes)
			if err != nil {
				return err
			}
			return a.Out.Document(d)
		}),
	}
}

const dismissHelp = `A restore cannot carry over the backup destination or settings such as operator.listen
and root_key. "sealmq doctor" warns about each of them until you configure it again.
This command dismisses the warning for settings that the restored cluster does not need.

With the name newer_backup, it dismisses the warning about a backup that has more than a
recovered cluster. The backup itself stays until it is pruned.`

func newDismiss(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "dismiss NAME...", Short: "Dismiss a warning that a restore or a recovery has left",
		Long: dismissHelp, Args: cobra.MinimumNArgs(1), Example: "  sealmq backup dismiss zone operator.listen",
		RunE: a.Run(func(ctx context.Context, c *client.Client, names []string) error {
			b, err := admin.New(c).Backups(ctx)
			if err != nil {
				return fail.OperatorsOnly(err)
			}
			names = slices.Compact(slices.Sorted(slices.Values(names)))
			if err := dismissWarnings(ctx, admin.New(c), b, names); err != nil {
				return err
			}
			return a.Out.Document(api.DoneOf("dismissed", strings.Join(names, " ")))
		}),
	}
}

// dismissWarnings dismisses the named warnings, unless one of them does not exist.
func dismissWarnings(ctx context.Context, c *admin.Client, b *admin.Backups, names []string) (err error) {
	var settings []string
	for _, name := range names {
		switch {
		case slices.Contains(b.ToDo, name):
			settings = append(settings, name)
		case name != doctor.NewerBackupID:
			return fail.NotFound("sealmq doctor lists the remaining settings as restore_unfinished",
				"there is no restore warning about %s", name)
		case len(b.Newer) == 0 && b.Uncompared == "":
			return fail.NotFound("sealmq doctor lists the remaining warnings", "there is no warning %s", name)
		}
	}
	if len(settings) > 0 {
		_, err = c.NoteDone(ctx, settings...)
	}
	if err == nil && len(settings) < len(names) {
		_, err = c.DismissNewerBackups(ctx)
	}
	return fail.OperatorsOnly(err)
}
