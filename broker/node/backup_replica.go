package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sort"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/process"
	"github.com/sealmq/sealmq/storage"
)

const (
	// yieldMessages is how many messages are weighed before the traffic gets the processor.
	yieldMessages = 4096
	// heldShare ends a run whose snapshots hold back compactions until state/ has grown by 1/heldShare of the free
	// space.
	heldShare = 8
)

var (
	errDiskHeld = errors.New("the destination is too slow: the data retained for the backup would fill the node's disk")
	errNotFresh = errors.New("the node has lost contact with the control group")
)

// replicaReader is the [groupReader] of a replica on this node. It pins the replica until it is closed.
type replicaReader struct {
	node  *Node
	ctx   context.Context
	abort context.CancelCauseFunc // ends ctx, and makes the owner close the reader
	mail  *Mail                   // nil for the control group
	unpin func()
	at    pointRows
	// mostState is how large state/ may become while the reader holds rows; 0 while it holds none.
	mostState atomic.Uint64
}

// read waits until this node's replica of a group has come to a point, and returns a reader and the point's index. If
// the replica stops or the disk fills up before the reader is closed, abort is called, which must end ctx.
func (r *runner) read(ctx context.Context, abort context.CancelCauseFunc, group uint16, point backup.ID,
	patience time.Duration) (_ groupReader, index uint64, err error) {
	n := r.node
	g, s := &n.control.Group, &replicaReader{node: n, ctx: ctx, abort: abort, unpin: func() {}}
	if group != controlGroup {
		mail, unpin := n.pin(group)
		if mail == nil {
			return nil, 0, fmt.Errorf("the node does not hold group %d", group)
		}
		stop := context.AfterFunc(mail.life, func() { abort(s.check()) })
		g, s.mail, s.unpin = &mail.Group, mail, func() { stop(); unpin() }
	}
	waiting, cancel := context.WithTimeoutCause(ctx, patience, errLagging)
	defer cancel()
	if s.at, err = r.take(waiting, g, point); err != nil {
		s.unpin()
		return nil, 0, err
	}
	applied, _, err := s.at.rows.Applied()
	if err != nil {
		s.close()
		return nil, 0, err
	}
	s.hold()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.readers[s] = struct{}{}
	return s, applied.Index, nil
}

func (s *replicaReader) close() {
	r := &s.node.backups.runner
	r.mu.Lock()
	delete(r.readers, s)
	r.mu.Unlock()
	s.releaseRows()
	s.unpin()
}

func (s *replicaReader) check() error {
	if s.mail != nil && s.mail.life.Err() != nil {
		return fmt.Errorf("the node's replica of group %d was moved or stopped during the backup", s.mail.id)
	}
	return context.Cause(s.ctx)
}

// hold tells watchDisk that the reader holds rows.
func (s *replicaReader) hold() {
	s.mostState.Store(s.node.stateBytes() + uint64(s.node.space.disk().free/heldShare))
}

// watchDisk ends the reading before a destination that stalls can fill this node's disk.
func (s *replicaReader) watchDisk(stateBytes func() uint64) {
	if most := s.mostState.Load(); most > 0 && stateBytes() > most {
		s.abort(errDiskHeld)
	}
}

func (n *Node) stateBytes() uint64 { return n.stores.Metrics()[storage.State].DiskBytes }

func (s *replicaReader) rows(fn func(key, row []byte) error) error {
	return cmp.Or(s.at.rows.BackupRows(fn), s.check())
}

func (s *replicaReader) hasPoint(point [16]byte) (bool, error) { return s.at.rows.HasPoint(point) }

func (s *replicaReader) weigh(bounds []uint64) (liveBytes []int64, messages int64, err error) {
	liveBytes = make([]int64, len(bounds)-1)
	i := 0
	err = s.at.rows.EachLive(bounds[0], bounds[len(bounds)-1], func(p *storage.Placed) {
		if p.Index < bounds[i] || p.Index >= bounds[i+1] {
			i = sort.Search(len(liveBytes), func(i int) bool { return bounds[i+1] > p.Index })
		}
		if liveBytes[i] += int64(p.Length); p.IsShared() {
			return
		}
		if messages++; messages%yieldMessages == 0 {
			process.Yield()
		}
	})
	return liveBytes, messages, cmp.Or(err, s.check())
}

func (s *replicaReader) releaseRows() (err error) {
	if s.at.done != nil {
		err, s.at = s.at.done.Close(), pointRows{}
	}
	s.mostState.Store(0)
	return err
}

func (s *replicaReader) bodies(from, to uint64, fn func(backup.Body) error) error {
	return cmp.Or(s.mail.eachBody(s.ctx, from, to, fn), s.check())
}

func (s *replicaReader) secrets(ledgerEntries uint64, fn func(backup.Secret) error) error {
	if err := s.awaitErasures(ledgerEntries); err != nil {
		return err
	}
	s.hold()
	defer s.mostState.Store(0)
	g := s.mail
	err := g.rows.Mailboxes(func(mb *storage.Mailbox) error {
		keyring, err := g.rows.Keyring(mb.Number)
		if err != nil && !errors.Is(err, storage.ErrNotFound) {
			return err
		}
		key, err := g.rows.Secret(mb.ID, FirstGeneration)
		if errors.Is(err, storage.ErrNotFound) {
			return nil // deleted just now
		} else if err != nil {
			return err
		}
		return fn(backup.Secret{
			Group: g.id, Mailbox: mb.ID, Number: mb.Number, Generation: FirstGeneration, Key: key,
			KeyringVersion: keyring.Version, Keyring: keyring.Sealed,
		})
	})
	return cmp.Or(err, s.check())
}

// awaitErasures waits until this node knows the first entries of the ledger, and no erased mailbox is in the replica's
// rows. Erasure certificates rely on this: a backup that began after an erasure does not contain its secret.
func (s *replicaReader) awaitErasures(ledgerEntries uint64) error {
	for s.node.control.Backups().Ledger.Entries < ledgerEntries {
		if !s.node.control.Fresh() {
			return errNotFresh
		}
		if err := background.Sleep(s.ctx, firstLooks); err != nil {
			return err
		}
	}
	pending, err := s.node.erasures.pending()
	if own := ofGroup(pending, s.mail.id); err == nil && len(own) > 0 {
		err = s.node.erasures.awaitDeletion(s.ctx, s.mail, own)
	}
	return err
}
