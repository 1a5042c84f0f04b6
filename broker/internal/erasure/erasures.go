package erasure

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/headers"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/storage"
)

// Erasure is a ledger entry that erases a mailbox. If a restore has divided the entry's group since, there is one
// Erasure for each of the new groups.
type Erasure struct {
	Number     uint64
	TimeMillis int64
	Group      uint16
	Mailbox    [16]byte
	Name       storage.ErasedName
}

// Service tracks the cluster's erasures and this node's progress in removing the erased data from its disk. It is safe
// for concurrent use.
type Service struct {
	node          Node
	keys          *Keys
	o             Options
	known         atomic.Pointer[erasureList]
	erasedThrough atomic.Uint64 // the erasures up to this entry of the ledger are off the disk
	step          atomic.Pointer[string]
	onErase       func(mailboxes [][16]byte) error
}

// erasureList has the erasures among the first entries of the ledger. It is never changed, only replaced.
type erasureList struct {
	entries uint64
	all     []Erasure
}

// New returns the service of a node, which rotates keys to finish an erasure.
func New(node Node, keys *Keys, o Options) *Service {
	e := &Service{node: node, keys: keys, o: o}
	e.known.Store(&erasureList{})
	e.setStep("about to start")
	return e
}

// Run removes erased mailboxes and destroyed keys from the disk, and finishes the rotations of data keys, until ctx
// ends. The node's groups must have started.
func (e *Service) Run(ctx context.Context) {
	background.Run(ctx, e.runRounds, e.purgeDestroyedKeys, e.keys.finishRotations, e.keys.rewrapRegularly)
}

// OnErase sets a function that removes erased mailboxes from files outside the stores. It runs after their deletion,
// and before the data keys are rotated. OnErase must be called before the node starts.
func (e *Service) OnErase(erase func(mailboxes [][16]byte) error) { e.onErase = erase }

// All returns the erasures that this node has applied, oldest first. The caller must not modify them.
func (e *Service) All() ([]Erasure, error) {
	control, known := e.node.Control(), e.known.Load()
	if known.entries >= control.Backups().Ledger.Entries {
		return known.all, nil
	}
	next := erasureList{known.entries, known.all[:len(known.all):len(known.all)]}
	err := control.Rows().Ledger(known.entries+1, func(entry *storage.LedgerEntry) error {
		next.entries = entry.Number
		if entry.Kind != storage.LedgerErasure {
			return nil
		}
		name, err := control.Rows().ErasedName(entry.Group, entry.Mailbox)
		for group, last := control.Backups().Ledger.Concerned(entry, e.o.Groups); group <= last; group++ {
			next.all = append(next.all, Erasure{entry.Number, entry.TimeMillis, group, entry.Mailbox, name})
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	e.known.CompareAndSwap(known, &next)
	return next.all, nil
}

// listPending returns the erasures that are not off this node's disk yet.
func (e *Service) listPending() ([]Erasure, error) {
	all, err := e.All()
	n := len(all)
	for n > 0 && all[n-1].Number > e.erasedThrough.Load() {
		n--
	}
	return all[n:], err
}

// CountPending returns the number of erasures that are not off this node's disk yet.
func (e *Service) CountPending() int {
	pending, _ := e.listPending()
	return len(pending)
}

// ErasedMailboxes returns the IDs of all mailboxes of a group that were ever erased.
func (e *Service) ErasedMailboxes(group uint16) (map[[16]byte]bool, error) {
	all, err := e.All()
	if err != nil {
		return nil, err
	}
	erased := map[[16]byte]bool{}
	for _, of := range erasuresOfGroup(all, group) {
		erased[of.Mailbox] = true
	}
	return erased, nil
}

// AwaitDeletions waits until a replica has no mailbox that the node knows to be erased.
func (e *Service) AwaitDeletions(ctx context.Context, g Replica) error {
	pending, err := e.listPending()
	if own := erasuresOfGroup(pending, g.ID()); err == nil && len(own) > 0 {
		return e.awaitDeletion(ctx, g, own)
	}
	return err
}

// Deleted reports whether both the mailbox and its secret are gone from this node's rows. It fails with
// [storage.ErrAbsent] if this node does not hold the group.
func (e *Service) Deleted(of Erasure) (bool, error) {
	g := e.node.MailGroup(of.Group)
	_, err := g.Lookup(of.Mailbox)
	if errors.Is(err, storage.ErrNotFound) {
		_, err = g.Rows().Secret(of.Mailbox, headers.FirstGeneration)
	}
	if errors.Is(err, storage.ErrNotFound) {
		return true, nil
	}
	return false, err
}

// ErasureStatus is the progress of an erasure as seen by this node.
type ErasureStatus struct {
	Erased bool   // the mailbox's secret and keyring are gone from this node's disk
	Doing  string // the node's current step, while Erased is false

	Backups bool // the cluster has a backup destination
	Shipped bool // the destination has the ledger entry of the erasure
	// SecretsUntilMillis is when the last backed-up secrets that may include this mailbox are due to be deleted from
	// the destination. It is 0 if there are none.
	SecretsUntilMillis int64
	SecretsUnknown     bool // the destination may hold such secrets for an unknown time
}

// erasedFromBackups is when backups have lost what was erased, with a backup or a prune each day.
const erasedFromBackups = 7 * 24 * time.Hour

// Status returns the progress of an erasure.
func (e *Service) Status(of Erasure) ErasureStatus {
	s := backupStatusOf(of, &e.node.Control().Backups().Backups, e.o.Dir.Incarnation() != 1)
	s.Erased = of.Number <= e.erasedThrough.Load()
	if !s.Erased {
		s.Doing = *e.step.Load()
	}
	return s
}

// backupStatusOf returns the part of an erasure's status that concerns the backup destination.
func backupStatusOf(of Erasure, b *storage.Backups, restored bool) ErasureStatus {
	s := ErasureStatus{Backups: b.Destination != "", Shipped: b.LedgerShipped >= of.Number}
	// Only a backup looks at what a destination has. Before the first one there, it may have the secrets of the signer
	// before a restore, or those of an earlier time as the destination.
	unseen := s.Backups && b.Newest.TimeMillis == 0 && (restored || b.Newest.Number > 0)
	s.SecretsUnknown = unseen || b.OldestSecretsMillis == backup.SecretsUnknownMillis
	if s.SecretsUnknown {
		return s
	}
	if b.OldestSecretsMillis != 0 && b.OldestSecretsMillis <= of.TimeMillis {
		s.SecretsUntilMillis = of.TimeMillis + erasedFromBackups.Milliseconds()
	}
	return s
}

// OldestSecretsAge returns the age in seconds of the oldest secrets at the destination, 0 if there are none.
func (e *Service) OldestSecretsAge() float64 {
	oldest := e.node.Control().Backups().OldestSecretsMillis
	if oldest == 0 {
		return 0
	}
	return float64(max(e.node.NowMillis()-oldest, 0) / 1000)
}
