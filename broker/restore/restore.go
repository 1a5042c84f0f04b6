package restore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/internal/disks"
	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/exactness"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// A restore makes the data directory of one node, from which the others copy a snapshot. It plants the rows as they
// were, and has the machines apply what must be different. The log begins after that, with this node as its only
// member.
//
// Until the end, what will be NODE has another name, so that nothing starts from the directory. A restore that is run
// again keeps the bodies, and makes everything else anew.

// Restoration specifies what to restore.
type Restoration struct {
	Backup *backup.Opened
	Ledger [][]byte // the ledger entries at the destination
	// Omit has the entries of Ledger that neither this restore nor any of the restored cluster applies.
	Omit []LedgerItem
	// Dry skips the message bodies. The resulting directory cannot be used to start a node.
	Dry bool
	// Groups is the number of mail groups of the restored cluster, a multiple of the backup's. 0 keeps the backup's.
	Groups int
}

// BackupGroups returns the number of mail groups in the backup.
func (r *Restoration) BackupGroups() int { return len(r.Backup.Summary.Digests) - 1 }

// MailGroups returns the number of mail groups of the restored cluster.
func (r *Restoration) MailGroups() int { return cmp.Or(r.Groups, r.BackupGroups()) }

// Restored reports what a restore did and did not bring back.
type Restored struct {
	Mailboxes []RestoredMailbox
	Erasures  []RestoredErasure
	Erased    []string // mailboxes that are not restored because the ledger erases them
	Deleted   []string // mailboxes that were deleted before the backup read their secrets
	Released  int64    // messages whose leases were released
	Expired   int64    // messages whose TTL has passed; they are deleted when the cluster starts
	Done      int64    // messages that were acknowledged or deleted during the backup, or that it lost

	Grants, Removed []storage.Grant // the restored grants, and the grants that the ledger removes
	Blocks          []storage.Block
	Addresses       []*storage.AddressRule
	People          []storage.Person // without their credentials

	Recorded []string        // mailboxes whose access records the ledger has turned on
	Layout   *storage.Layout // with the former cluster's settings; nil if the backup has none, and after a dry run

	// The files of a recovery kit are compared with the rest.
	Statements, Certificates [][]byte
	Withdrawals              []storage.Withdrawal
	revoked                  machine.Revocations
	Enrolled                 []storage.Person // with their sealed credentials
}

// RestoredMailbox is a restored mailbox with its message counts.
type RestoredMailbox struct {
	Name, Owner          string
	Ready, Delayed, Dead uint64
	Retained             uint64
}

// CheckRestore returns an error if this program does not support the backup's format, or if the disk of dir has too
// little free space to restore the given number of bytes.
func CheckRestore(b *backup.Opened, dir string, bytes int64) error {
	if s := &b.Summary; s.Format != storage.Format || s.Level > machine.Level {
		return fmt.Errorf("%w: its rows have format %d and feature level %d", backup.ErrVersion, s.Format, s.Level)
	}
	total, free, err := storage.DiskBytes(dir)
	for errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
		total, free, err = storage.DiskBytes(dir)
	}
	need := bytes + bytes/8 + disks.Usage{Total: total, Free: free}.MinFreeBytes()
	if err == nil && free < need {
		err = fmt.Errorf("%w: %s has %d MiB free, and %d MiB are needed", ErrNoRoom, dir, free>>20, need>>20)
	}
	return err
}

// ErrNoRoom means that a disk is too small for a restore.
var ErrNoRoom = errors.New("the disk is too small")

// Restore creates a node's data directory from a backup. The directory must be empty, or contain an interrupted restore
// of the same backup. groupOf returns the mail group of a mailbox in a cluster with the given number of mail groups.
func Restore(ctx context.Context, o *Options, from Restoration, groupOf func(name string, groups int) uint16,
) (*Restored, error) {
	heirs := storage.Heirs(o.Groups / from.BackupGroups())
	if o.Groups != from.MailGroups() || o.Groups != int(heirs)*from.BackupGroups() {
		return nil, &nodeerr.ConfigError{Option: "cluster.groups",
			Reason: fmt.Sprintf("must be a multiple of the backup's %d groups",
				from.BackupGroups())}
	}
	d, err := datadir.OpenForRestore(&o.Config)
	if err != nil {
		return nil, err
	}
	r := &restorer{Restoration: from, o: o, dir: d, now: time.Now(), heirs: heirs, groupOf: groupOf}
	err = runUntilFatal(ctx, func(ctx context.Context, fatal func(error)) error {
		defer d.Close()
		return r.run(ctx, fatal)
	})
	if err != nil {
		return nil, err
	}
	return &r.result, nil
}

// runUntilFatal calls run and returns its result, or the first error that is passed to fatal. run has its own goroutine
// because Pebble reports a full disk through fatal and then never returns.
func runUntilFatal(ctx context.Context, run func(ctx context.Context, fatal func(error)) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan error, 1)
	end := func(err error) {
		select {
		case ended <- err:
		default:
		}
	}
	go func() { end(run(ctx, end)) }()
	return <-ended
}

// mailboxKey identifies a mailbox. Clients choose ids, so two groups may have the same one.
type mailboxKey struct {
	group uint16
	id    [16]byte
}

// restorer is the state of a restore.
type restorer struct {
	Restoration
	o      *Options
	dir    *datadir.Dir
	now    time.Time
	stores *storage.Stores
	result Restored

	recorded recordings // the mailboxes that have access records according to the ledger

	heirs   storage.Heirs
	groupOf func(name string, groups int) uint16
}

// run carries out the restore: it fills new stores from the backup, creates the logs, and then renames RESTORING to
// NODE. A dry run stops after the stores.
func (r *restorer) run(ctx context.Context, fatal func(error)) (err error) {
	stores := r.dir.StoreOptions(fatal)
	if err := r.resetStores(stores); err != nil {
		return err
	}
	r.stores, err = storage.Open(stores)
	if err != nil {
		return err
	}
	ends, err := r.fillStores(ctx)
	if err := cmp.Or(err, r.stores.Flush(context.WithoutCancel(ctx)), r.stores.Close()); err != nil || r.Dry {
		return err
	}
	if err := r.createLogs(ends, fatal); err != nil {
		return fmt.Errorf("creating the journal: %w", err)
	}
	if err := r.saveLayout(); err != nil {
		return err
	}
	return r.dir.FinishRestore()
}

// saveLayout writes the former cluster's settings to LAYOUT, from which the node takes them when it stores the first
// layout.
func (r *restorer) saveLayout() error {
	shape := r.Backup.Summary.Shape()
	if shape == nil {
		return r.dir.SaveInitialCopies()
	}
	former := &storage.Layout{Copies: shape.Copies, RepairAfter: shape.RepairAfter, MoveRate: shape.MoveRate}
	r.result.Layout = layout.Restore(membership.ConfiguredLayout(r.o.Members, r.o.Groups), former, len(shape.Members))
	return r.dir.WriteLayout(r.result.Layout)
}

// resetStores replaces state/ and keys/ with empty stores. It keeps the bodies of an earlier try.
func (r *restorer) resetStores(stores storage.Options) error {
	_, noBodies := files.Stat(filepath.Join(r.dir.Path, storage.Bodies.String()))
	staging := stores
	staging.Dir = r.dir.Staging().Path()
	staged, err := storage.Stage(staging, errors.Is(noBodies, fs.ErrNotExist))
	if err != nil {
		return err
	}
	defer staged.Close()
	if err := staged.Finish(); err != nil {
		return err
	}
	if err := storage.InstallStaged(stores, staging.Dir); err != nil {
		return err
	}
	return r.dir.Staging().Remove()
}

// restoreRows writes the rows of a group of the backup to its heirs, which are the groups that replace it, and checks
// their digest.
func (r *restorer) restoreRows(ctx context.Context, group uint16) error {
	split := r.stores.Split(group, r.heirs, func(name string) uint16 { return r.groupOf(name, r.o.Groups) })
	defer split.Close()
	digest := sha256.New()
	err := r.Backup.ReadRows(ctx, group, func(page []byte) error {
		digest.Write(page)
		return split.Add(page)
	})
	if err == nil && [32]byte(digest.Sum(nil)) != r.Backup.Summary.Digests[group] {
		err = fmt.Errorf("the rows of group %d are %w: their digest differs", group, backup.ErrDamaged)
	}
	return cmp.Or(err, split.Finish())
}

// fillStores writes the backup's rows, secrets and bodies to the stores, and applies the later entries of the ledger.
// It returns the entry after which each group's log must begin.
func (r *restorer) fillStores(ctx context.Context) (ends []storage.Applied, err error) {
	for group := range uint16(r.BackupGroups() + 1) {
		if err := r.restoreRows(ctx, group); err != nil {
			return nil, err
		}
	}
	err = cmp.Or(r.stores.SplitReceipts(r.BackupGroups(), r.heirs), r.restoreSetup(), r.recordGroupCount())
	if err != nil {
		return nil, err
	}
	end, erased, err := r.restoreControl()
	if err != nil {
		return nil, err
	}
	ends = append(ends, end)
	if err := r.restoreSecrets(ctx, erased); err != nil {
		return nil, err
	}
	for group := range uint16(r.BackupGroups()) {
		more, err := r.restoreMail(ctx, group+1, erased)
		if err != nil {
			return nil, err
		}
		ends = append(ends, more...)
	}
	return ends, nil
}

// recordGroupCount records a new number of groups in the ledger, whose entries name groups by their numbers.
func (r *restorer) recordGroupCount() error {
	head, err := r.stores.Reader(controlGroup).LedgerHead()
	if err != nil || r.heirs == 1 {
		return err
	}
	head.FirstGroups, head.Groups = cmp.Or(head.FirstGroups, uint16(r.BackupGroups())), uint16(r.o.Groups)
	return r.stores.PlantRows(controlGroup, func(b *storage.Batch) { b.PutLedger(&head) })
}

// restoreSecrets writes the secrets of the mailboxes that have rows and were not erased.
func (r *restorer) restoreSecrets(ctx context.Context, erased map[mailboxKey]bool) error {
	return r.Backup.ReadSecrets(ctx, func(s backup.Secret) error {
		group, mb, err := r.stores.HeirWith(s.Group, r.heirs, s.Mailbox)
		if errors.Is(err, storage.ErrNotFound) || err == nil && mb.Number != s.Number ||
			erased[mailboxKey{group, s.Mailbox}] {
			return nil
		} else if err != nil {
			return err
		}
		return r.stores.PlantRows(group, func(b *storage.Batch) {
			b.PutSecret(s.Mailbox, s.Generation, s.Key)
			if s.KeyringVersion > 0 && machine.SettingsOf(&mb)[machine.SettingKeys] == machine.KeysCluster {
				b.PutKeyring(mb.Number, &storage.Keyring{Version: s.KeyringVersion, Sealed: s.Keyring})
			}
		})
	})
}

// createLogs creates a new journal, in which each group's log begins after its entry in ends.
func (r *restorer) createLogs(ends []storage.Applied, fatal func(error)) error {
	o := r.dir.JournalOptions(fatal)
	if err := files.RemoveAll(o.Dir); err != nil {
		return err
	}
	if err := journal.Create(o); err != nil {
		return err
	}
	logs, err := journal.Open(o)
	if err != nil {
		return err
	}
	for group, end := range ends {
		log := logs.Group(uint16(group))
		err = cmp.Or(err, log.SetTerm(end.Term), raftlog.GoOnBehind(log, end.Index, end.Term))
	}
	return errors.Join(err, logs.Close())
}

// restoreSetup writes the row about backups, with what is left to set up. The row has no destination and no secret, so
// its recipients and its schedule have no effect until an operator names a destination.
func (r *restorer) restoreSetup() error {
	s := r.Backup.Summary.Setup
	if s == nil {
		return nil
	}
	return r.stores.PlantRows(controlGroup, func(b *storage.Batch) {
		b.PutBackups(&storage.Backups{
			Version: 1, Recipients: s.Recipients, EveryMillis: s.EveryMillis, RateBytes: s.RateBytes,
			ToDo: s.Unfinished(), Origin: describeOrigin(r.Backup),
		})
	})
}

// describeOrigin returns what the restored cluster tells its clients about the backup.
func describeOrigin(b *backup.Opened) storage.BackupOrigin {
	point := b.List.Time().UnixMilli()
	for _, older := range b.List.OlderGroups() {
		point = min(point, older.Time.UnixMilli())
	}
	return storage.BackupOrigin{
		Incarnation: b.Summary.Incarnation, PointMillis: point, Exact: b.Exactness() == exactness.Exact,
	}
}
