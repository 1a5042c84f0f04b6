package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/clidoc"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/restore/rebuild"
)

// offsite is the destination that a command reads, with what it is checked against.
type offsite struct {
	from, signer, head      string // flags
	kitFile, passphraseFile string

	kit        *backup.Kit // nil without --kit
	storeCA    []byte      // from the kit
	lowerBound bool        // the head is no more than the kit's, which may be far behind

	asked  bool // the cluster has named the signer
	expect backup.Head
	number uint64 // of the backup that the argument names; 0 for the newest
	store  destination.Store
	series *backup.Series
}

// readsBackups makes c a command that reads a destination. With needsHead it has to know how far that should be.
func readsBackups(a *cli.App, c *cobra.Command, needsHead bool, run func(context.Context, *offsite) error,
) *cobra.Command {
	o := new(offsite)
	c.Flags().StringVar(&o.from, "from", "", "`DESTINATION` to read the backups from (default: the cluster's)")
	c.Flags().StringVar(&o.signer, "signer", "",
		"`KEY` that must have signed the backups, as shown by \"backup status\"")
	if needsHead {
		c.Flags().StringVar(&o.head, "expect", "", "`HEAD` that the destination must have reached, such as 17.4")
	}
	c.Flags().StringVar(&o.kitFile, "kit", "", "recovery kit `FILE` that provides the destination, signer and head")
	c.Flags().StringVar(&o.passphraseFile, "passphrase-file", "", kitPassphraseFlag)
	c.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if len(args) > 0 {
			if o.number, err = strconv.ParseUint(args[0], 10, 64); err != nil || o.number == 0 {
				return fail.Usage("%q is not a backup number; sealmq backup ls lists the backups", args[0])
			}
		}
		if err := o.takeKit(a, cmd); err != nil {
			return err
		}
		ctx, stop := cli.UntilSignal(cmd.Context())
		defer stop()
		switch {
		case o.kit != nil:
			err = o.askAboutKit(ctx, a, cmd)
		case o.signer == "":
			err = o.askCluster(ctx, a, cmd.Annotations[deletes] != "")
		case o.from == "":
			err = fail.Usage("missing --from DESTINATION")
		case needsHead && o.head == "":
			err = fail.WithHint(fail.Usage("missing --expect HEAD: it is required to detect a rollback of the "+
				"destination"),
				"pass the last head that sealmq backup status or verify showed, or 0 if no head is known")
		}
		if err == nil {
			err = o.with(ctx, run)
		}
		if err != nil && ctx.Err() != nil {
			return context.Canceled
		}
		if err != nil && cmd.Name() == "drill" {
			o.reportFailedDrill(ctx, a, err, cmd.Flags().Changed("from"))
		}
		if err == nil && needsHead && o.lowerBound {
			a.Out.Say("%s. To detect one, pass a recent head with --expect", o.rollback())
		}
		return backupFailure(err)
	}
	return c
}

// deletes is the annotation of a command that deletes from the destination, and so must not act on an outdated status.
const deletes = "deletes"

// askBackups returns the state of the cluster's backups. If current is set, a quorum must confirm that state.
func askBackups(ctx context.Context, a *cli.App, current bool) (b *client.Backups, err error) {
	err = a.With(ctx, func(ctx context.Context, c *client.Client) error {
		if current {
			b, err = admin.New(c).CurrentBackups(ctx)
		} else {
			b, err = admin.New(c).Backups(ctx)
		}
		return err
	})
	return b, err
}

func (o *offsite) askCluster(ctx context.Context, a *cli.App, current bool) error {
	b, err := askBackups(ctx, a, current)
	const hint = "to work without the cluster, pass --kit FILE, or --from DESTINATION --signer KEY"
	switch {
	case err != nil:
		return fail.Advise(err, "act as an operator; "+hint)
	case b.Signer == "":
		return fail.NotFound("configure backups with sealmq backup init; "+hint, "this cluster has no backups")
	case cmp.Or(o.from, b.Destination) == "":
		return fail.Usage("missing --from DESTINATION: the cluster reveals its destination only to operators")
	}
	o.asked, o.signer = true, b.Signer
	o.from, o.head = cmp.Or(o.from, b.Destination), cmp.Or(o.head, api.BackupHead(b).String())
	return nil
}

func (o *offsite) with(ctx context.Context, run func(context.Context, *offsite) error) error {
	signer, err := backup.ParseSigner(o.signer)
	if err != nil {
		return fail.Usage("--signer: %v", err)
	}
	if o.expect, err = backup.ParseHead(cmp.Or(o.head, "0")); err != nil {
		return fail.Usage("--expect %s: %v", o.head, err)
	}
	if o.from, err = destinationAddress(o.from); err != nil {
		return err
	}
	if o.store, err = destination.OpenTrusting(o.from, o.storeCA); errors.Is(err, destination.ErrAddress) {
		return fail.Usage("--from: %v", err)
	} else if err != nil {
		return &backup.Fault{Name: "the destination", State: backup.ErrUnread, Cause: err}
	}
	defer o.store.Close()
	if o.series, err = backup.Find(ctx, o.store, signer); o.kit != nil {
		err = o.checkKitFits(err)
	}
	if err != nil {
		return err
	}
	err = run(ctx, o)
	if newer := newerSigner(o); newer != "" && !o.asked &&
		(errors.Is(err, backup.ErrOlder) || errors.Is(err, backup.ErrNoBackup) && o.number == 0) {
		p := fail.Explain(backupFailure(err)) // the backups of a former signer are deleted in the end
		return &fail.Error{Exit: p.Exit, Code: p.Code, Message: p.Message + "; " + newer, Hint: newerSignerHint}
	}
	return err
}

const damageHint = "if the cluster is running, create a full backup with: sealmq backup create --full\notherwise, " +
	"try an older backup; sealmq backup ls lists their numbers"

const kitHint = "use another copy of the kit. If the cluster is running, create a new kit with: sealmq backup kit"

// backupFailures are the exit codes and the advice for what can be wrong with backups. The first that fits counts.
var backupFailures = []fail.Error{
	{Err: backup.ErrKitPassphrase, Exit: fail.ExitLocked, Code: "passphrase",
		Hint: "use the passphrase that the kit was created with. If the passphrase is correct, the start of the file " +
			"is damaged"},
	{Err: backup.ErrNoKit, Exit: fail.ExitIntegrity, Code: "kit_damaged", Hint: kitHint},
	{Err: backup.ErrKitDamaged, Exit: fail.ExitIntegrity, Code: "kit_damaged", Hint: kitHint},
	{Err: backup.ErrKitVersion, Exit: fail.ExitIntegrity, Code: "kit_version",
		Hint: "use the version of sealmq that created the kit"},
	{Err: backup.ErrLedger, Exit: fail.ExitIntegrity, Code: "ledger",
		Hint: "a restore might undo erasures, blocks or grant removals. To restore anyway, add --despite-ledger"},
	{Err: backup.ErrDamaged, Exit: fail.ExitIntegrity, Code: "damaged", Hint: damageHint},
	{Err: backup.ErrMissing, Exit: fail.ExitIntegrity, Code: "missing", Hint: damageHint},
	{Err: backup.ErrForeign, Exit: fail.ExitIntegrity, Code: "foreign",
		Hint: "check the address, the mount and any --signer: a cluster gets a new signer after each restore"},
	{Err: backup.ErrOlder, Exit: fail.ExitIntegrity, Code: "older",
		Hint: "backups were deleted, or this is an old copy of the destination. To accept this, pass a lower head " +
			"with --expect"},
	{Err: backup.ErrVersion, Exit: fail.ExitIntegrity, Code: "version",
		Hint: "use the version of sealmq that the cluster ran"},
	{Err: backup.ErrUnread, Exit: fail.ExitUnreachable, Code: "unread", Again: true,
		Hint: "this does not mean that the backup is damaged: check the address and the credentials, and try again"},
	{Err: backup.ErrNoBackup, Exit: fail.ExitNotFound, Code: "not_found", Hint: "sealmq backup ls lists the backups"},
	{Err: backup.ErrRecipient, Exit: fail.ExitLocked, Code: "no_key",
		Hint: "pass the key of one of these recipients; --key may be repeated"},
	{Err: rebuild.ErrRunning, Exit: fail.ExitConflict, Code: "running",
		Hint: "stop the remaining nodes of the old cluster, or choose other addresses. Nothing was written"},
	{Err: node.ErrNoRoom, Exit: fail.ExitUsage, Code: "no_room", Hint: "choose a larger disk. Nothing was written"},
}

func backupFailure(err error) error {
	for _, f := range backupFailures {
		if errors.Is(err, f.Err) {
			f.Message, f.Err = err.Error(), err
			return &f
		}
	}
	return err
}

// progressEvery is how often a long command shows how far it is.
const progressEvery = 500 * time.Millisecond

// showProgress shows how far work is until stop is called.
func showProgress(a *cli.App, what string, p *backup.Progress) (stop func()) {
	done, began := make(chan struct{}), time.Now()
	var work sync.WaitGroup
	work.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(progressEvery):
				a.Out.Step("%s: %s", what, api.ProgressText(p.Done.Load(), p.Total.Load(), time.Since(began)))
			}
		}
	})
	return func() {
		close(done)
		work.Wait()
	}
}

// clockSlack is how far this machine's clock may be from that of the destination, or behind a backup.
const clockSlack = 5 * time.Minute

// checkClock refuses a clock that is off, and reports whether the destination has one to compare it with.
func (o *offsite) checkClock(ctx context.Context, made time.Time) (compared bool, err error) {
	there, err := o.store.Now(ctx)
	wrong := func(other string, at time.Time) error {
		return &fail.Error{
			Exit: fail.ExitConflict, Code: "clock_skew", Hint: "correct the clock and try again. Nothing was changed",
			Message: fmt.Sprintf("this machine's clock shows %s, but %s %s", api.Time(time.Now()), other, api.Time(at)),
		}
	}
	switch {
	case err != nil:
		return false, &backup.Fault{Name: "the destination's clock", State: backup.ErrUnread, Cause: err}
	case !there.IsZero() && time.Since(there).Abs() > clockSlack:
		return true, wrong("the destination's clock shows", there)
	case time.Until(made) > clockSlack:
		return false, wrong("the backup was created later, at", made)
	}
	return !there.IsZero(), nil
}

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
	readsBackups(a, c, false, func(ctx context.Context, o *offsite) error {
		if *signers {
			return listSigners(ctx, a, o.store, o.series.Signer.String())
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

func listBackups(ctx context.Context, a *cli.App, o *offsite) error {
	d := api.BackupList{Kind: "BackupList", Items: []api.Backup{}}
	var all []backup.Restorable
	var faults []error
	err := o.series.Each(ctx, func(l *backup.List, err error) error {
		if err == nil {
			d.Items, all = append(d.Items, o.describe("", l)), append(all, o.series.Restorable(l))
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
	} else if len(faults) == 0 && newest.Number < o.expect.Backup {
		faults = append(faults,
			fmt.Errorf("%w: its newest backup is %d, not %d", backup.ErrOlder, newest.Number, o.expect.Backup))
	}
	return cmp.Or(a.Out.Document(d), errors.Join(faults...))
}

func listSignersAt(ctx context.Context, a *cli.App, from string) error {
	ctx, stop := cli.UntilSignal(ctx)
	defer stop()
	address, err := destinationAddress(from)
	if err != nil {
		return err
	}
	store, err := destination.Open(address)
	if errors.Is(err, destination.ErrAddress) {
		return fail.Usage("--from: %v", err)
	} else if err != nil {
		return backupFailure(&backup.Fault{Name: "the destination", State: backup.ErrUnread, Cause: err})
	}
	defer store.Close()
	if err = listSigners(ctx, a, store, ""); ctx.Err() != nil {
		return context.Canceled
	}
	return backupFailure(err)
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

func (o *offsite) describe(kind string, l *backup.List) api.Backup {
	d := api.Backup{
		Kind: kind, Number: l.Number, Time: api.Time(l.Time()), Cluster: fmt.Sprintf("%x", o.series.Cluster),
		Objects: len(l.Objects), Ledger: l.Ledger, Lost: l.Lost(), Secrets: o.series.HasSecrets(l),
		Inexact: o.series.Exactness(l).Reason(),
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
	return readsBackups(a, c, false, func(ctx context.Context, o *offsite) error {
		l, err := o.series.Backup(ctx, o.number, backup.Head{})
		if err != nil {
			return err
		}
		return a.Out.Document(o.describe("Backup", l))
	})
}
