package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/clidoc"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/restore"
)

// readsBackups makes c a command that reads a destination. With needsHead it has to know how far that should be.
func readsBackups(a *cli.App, c *cobra.Command, needsHead bool, run func(context.Context, *restore.Source) error,
) *cobra.Command {
	o := new(restore.Source)
	var passphraseFile string
	c.Flags().StringVar(&o.From, "from", "", "`DESTINATION` to read the backups from (default: the cluster's)")
	c.Flags().StringVar(&o.Signer, "signer", "",
		"`KEY` that must have signed the backups, as shown by \"backup status\"")
	if needsHead {
		c.Flags().StringVar(&o.Head, "expect", "", "`HEAD` that the destination must have reached, such as 17.4")
	}
	c.Flags().StringVar(&o.KitFile, "kit", "", "recovery kit `FILE` that provides the destination, signer and head")
	c.Flags().StringVar(&passphraseFile, "passphrase-file", "", kitPassphraseFlag)
	c.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if len(args) > 0 {
			if o.Number, err = strconv.ParseUint(args[0], 10, 64); err != nil || o.Number == 0 {
				return fail.Usage("%q is not a backup number; sealmq backup ls lists the backups", args[0])
			}
		}
		o.Env, o.NamesCluster = newEnv(a), a.ContextPath != ""
		if err := takeKit(a, cmd, o, passphraseFile); err != nil {
			return err
		}
		ctx, stop := cli.UntilSignal(cmd.Context())
		defer stop()
		switch {
		case o.Kit != nil:
			err = askAboutKit(ctx, a, cmd, o)
		case o.Signer == "":
			err = o.AskCluster(ctx, cmd.Annotations[deletes] != "")
		case o.From == "":
			err = fail.Usage("missing --from DESTINATION")
		case needsHead && o.Head == "":
			err = fail.WithHint(fail.Usage("missing --expect HEAD: it is required to detect a rollback of the "+
				"destination"),
				"pass the last head that sealmq backup status or verify showed, or 0 if no head is known")
		}
		if err == nil {
			err = o.Read(ctx, run)
		}
		if err != nil && ctx.Err() != nil {
			return context.Canceled
		}
		if err != nil && cmd.Name() == "drill" {
			o.ReportFailedDrill(ctx, err, cmd.Flags().Changed("from"))
		}
		if err == nil && needsHead && o.IsLowerBound {
			a.Out.Say("%s. To detect one, pass a recent head with --expect", o.DescribeRollback())
		}
		return restore.ExplainFailure(err)
	}
	return c
}

// deletes is the annotation of a command that deletes from the destination, and so must not act on an outdated status.
const deletes = "deletes"

const listHelp = `Lists the backups of the cluster's signer, and marks those with missing objects. The
exit code is 7 if the newest backup has missing objects, or if the destination does not
have the cluster's newest backup. To check the objects' contents, use
"sealmq backup verify".

SHIPPED is how much data the backup uploaded; it shares the rest with earlier backups.
SECRETS is "own" if the backup still has its mailbox secrets, which are needed to open
messages. It is "gone" if they have expired. A restore then uses the secrets of a later
backup, and cannot recover mailboxes that were deleted before that later backup.
A backup that is marked "inexact" may lack messages that were passed between mailboxes
while it was created. "sealmq backup show NUMBER" explains why.

With --signers, the command lists the signers at the destination instead. It also does
so if you pass --from and have neither a signer nor a cluster. That list is not
authenticated: anyone with write access to the destination can add a signer.`

func newList(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "ls", Short: "List the backups at the destination", Long: listHelp, Args: cobra.NoArgs,
	}
	signers := c.Flags().Bool("signers", false, "list the signers at the destination")
	readsBackups(a, c, false, func(ctx context.Context, o *restore.Source) error {
		if *signers {
			return listSigners(ctx, a, o.Store, o.Series.Signer.String())
		}
		return listBackups(ctx, a, o)
	})
	ofSigner := c.RunE
	c.RunE = func(cmd *cobra.Command, args []string) error {
		from, _ := cmd.Flags().GetString("from")
		if from == "" || cmd.Flags().Changed("signer") || cmd.Flags().Changed("kit") {
			return ofSigner(cmd, args)
		}
		if !*signers {
			err := ofSigner(cmd, args)
			if err == nil {
				return nil
			}
			switch p := fail.Explain(err); {
			case p.Code == "no_context", p.Exit == fail.ExitNotFound: // no cluster, or one without a signer
			case p.Exit == fail.ExitUnreachable && !errors.Is(err, backup.ErrUnread):
				return cmp.Or(listSignersAt(cmd.Context(), a, from), err)
			default:
				return err
			}
		}
		return listSignersAt(cmd.Context(), a, from)
	}
	return c
}

func listBackups(ctx context.Context, a *cli.App, o *restore.Source) error {
	d := api.BackupList{Kind: "BackupList", Items: []api.Backup{}}
	var all []backup.Restorable
	var faults []error
	err := o.Series.Each(ctx, func(l *backup.List, err error) error {
		if err == nil {
			r := o.Series.Restorable(l)
			d.Items, all = append(d.Items, describeBackup(o, "", l, r.SecretsOf != 0)), append(all, r)
		} else if errors.Is(err, backup.ErrDamaged) {
			faults, err = append(faults, err), nil
		} else if errors.Is(err, backup.ErrMissing) { // It was pruned just now.
			err = nil
		}
		return err
	})
	if err != nil {
		return err
	}
	backup.LendSecrets(all, time.Now())
	var newest backup.Restorable
	for i := range all {
		newest, d.Items[i].Restores = all[i], clidoc.RestorableState(all[i])
	}
	if len(all) > 0 && newest.Broken() {
		faults = append(faults,
			fmt.Errorf("objects of backup %d, the newest, are %w", newest.Number, backup.ErrMissing))
	} else if len(faults) == 0 && newest.Number < o.Expect.Backup {
		faults = append(faults,
			fmt.Errorf("%w: its newest backup is %d, not %d", backup.ErrOlder, newest.Number, o.Expect.Backup))
	}
	return cmp.Or(a.Out.Document(d), errors.Join(faults...))
}

func listSignersAt(ctx context.Context, a *cli.App, from string) error {
	ctx, stop := cli.UntilSignal(ctx)
	defer stop()
	address, err := restore.ResolveAddress(from)
	if err != nil {
		return err
	}
	store, err := destination.Open(address)
	if errors.Is(err, destination.ErrAddress) {
		return fail.Usage("--from: %v", err)
	} else if err != nil {
		return restore.ExplainFailure(&backup.Fault{Name: "the destination", State: backup.ErrUnread, Cause: err})
	}
	defer store.Close()
	if err = listSigners(ctx, a, store, ""); ctx.Err() != nil {
		return context.Canceled
	}
	return restore.ExplainFailure(err)
}

// listSigners prints the signers at a destination. known is the one that the cluster or the operator has named.
func listSigners(ctx context.Context, a *cli.App, store destination.Store, known string) error {
	signers, err := backup.Signers(ctx, store)
	if err != nil {
		return err
	} else if len(signers) == 0 {
		return fail.NotFound("--from must be the destination that was passed to sealmq backup init --to",
			"the destination has no backups")
	}
	d := api.BackupSignerList{Kind: "BackupSignerList"}
	for _, s := range signers {
		d.Items = append(d.Items, api.BackupSigner{
			Signer: s.Signer.String(), Cluster: fmt.Sprintf("%x", s.Cluster), Known: s.Signer.String() == known,
			Backups: s.Backups, Newest: s.Newest, Time: api.Time(s.Time),
		})
	}
	if err := a.Out.Document(d); err != nil {
		return err
	}
	a.Out.Say("anyone with write access to the destination can forge a signer: compare the signer with your recovery " +
		"kit or your records")
	return nil
}

// describeBackup returns the document of a backup, as far as its list tells.
func describeBackup(o *restore.Source, kind string, l *backup.List, hasSecrets bool) api.Backup {
	d := api.Backup{
		Kind: kind, Number: l.Number, Time: api.Time(l.Time()), Cluster: fmt.Sprintf("%x", o.Series.Cluster),
		Objects: len(l.Objects), Ledger: l.Ledger, Lost: l.Lost(), Secrets: hasSecrets,
		Inexact: l.RestoredExactness(hasSecrets).Reason(),
	}
	d.Bytes, d.Shipped = l.Bytes()
	for _, r := range l.Recipients {
		d.Recipients = append(d.Recipients, r.String())
	}
	return d
}

func newShow(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "show [NUMBER]", Short: "Show a backup (default: the newest)", Args: cobra.MaximumNArgs(1),
		Long: `Shows the metadata of a backup, which needs no key. To list the contents of a backup,
use "sealmq backup restore --dry-run". "sealmq backup ls --help" explains the uploaded
size (SHIPPED) and the secrets.`,
	}
	return readsBackups(a, c, false, func(ctx context.Context, o *restore.Source) error {
		l, err := o.Series.Backup(ctx, o.Number, backup.Head{})
		if err != nil {
			return err
		}
		hasSecrets, err := o.Series.HasSecrets(ctx, l)
		if err != nil {
			return err
		}
		return a.Out.Document(describeBackup(o, "Backup", l, hasSecrets))
	})
}
