package backups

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
	"github.com/sealmq/sealmq/internal/sys/process"
	"github.com/sealmq/sealmq/storage"
)

const (
	// yieldMessages is how many messages are weighed before other goroutines get the processor.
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
	*env
	ctx     context.Context
	abort   context.CancelCauseFunc // ends ctx, and makes the owner close the reader
	runner  *runner
	replica Replica
	unpin   func()
	at      pointRows
	// maxStateBytes is how large state/ may become while the reader holds rows; 0 while it holds none.
	maxStateBytes atomic.Uint64
}

// openReplica waits until this node's replica of a group has come to a point, and returns a reader and the point's
// index. If the replica stops or the disk fills up before the reader is closed, abort is called, which must end ctx.
func (r *runner) openReplica(ctx context.Context, abort context.CancelCauseFunc, group uint16, point backup.ID,
	timeout time.Duration) (_ groupReader, index uint64, err error) {
	g, unpin := r.node.PinReplica(group)
	if g == nil {
		return nil, 0, fmt.Errorf("the node does not hold group %d", group)
	}
	s := &replicaReader{env: r.env, runner: r, ctx: ctx, abort: abort, replica: g}
	stop := context.AfterFunc(g.Lifetime(), func() { abort(s.checkReplica()) })
	s.unpin = func() {
		stop()
		unpin()
	}
	waiting, cancel := context.WithTimeoutCause(ctx, timeout, errLagging)
	defer cancel()
	s.at, err = r.awaitPoint(waiting, g, point)
	if err != nil {
		s.unpin()
		return nil, 0, err
	}
	applied, _, err := s.at.rows.Applied()
	if err != nil {
		s.close()
		return nil, 0, err
	}
	s.limitGrowth()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.readers[s] = struct{}{}
	return s, applied.Index, nil
}

func (s *replicaReader) close() {
	r := s.runner
	r.mu.Lock()
	delete(r.readers, s)
	r.mu.Unlock()
	s.releaseRows()
	s.unpin()
}

func (s *replicaReader) checkReplica() error {
	if s.replica.Lifetime().Err() != nil {
		return fmt.Errorf("the node's replica of group %d was moved or stopped during the backup", s.replica.ID())
	}
	return context.Cause(s.ctx)
}

// limitGrowth tells watchDisk that the reader holds rows.
func (s *replicaReader) limitGrowth() {
	s.maxStateBytes.Store(s.node.StateBytes() + uint64(s.node.FreeBytes()/heldShare))
}

// watchDisk ends the reading before a destination that stalls can fill this node's disk.
func (s *replicaReader) watchDisk(stateBytes func() uint64) {
	if limit := s.maxStateBytes.Load(); limit > 0 && stateBytes() > limit {
		s.abort(errDiskHeld)
	}
}

func (s *replicaReader) eachRow(fn func(key, row []byte) error) error {
	return cmp.Or(s.at.rows.BackupRows(fn), s.checkReplica())
}

func (s *replicaReader) hasPoint(point [16]byte) (bool, error) { return s.at.rows.HasPoint(point) }

func (s *replicaReader) weighEntries(bounds []uint64) (liveBytes []int64, messages int64, err error) {
	liveBytes = make([]int64, len(bounds)-1)
	i := 0
	err = s.at.rows.EachLive(bounds[0], bounds[len(bounds)-1], func(p *storage.Placed) {
		if p.Index < bounds[i] || p.Index >= bounds[i+1] {
			i = sort.Search(len(liveBytes), func(i int) bool { return bounds[i+1] > p.Index })
		}
		liveBytes[i] += int64(p.Length)
		if p.IsShared() {
			return
		}
		messages++
		if messages%yieldMessages == 0 {
			process.Yield()
		}
	})
	return liveBytes, messages, cmp.Or(err, s.checkReplica())
}

func (s *replicaReader) releaseRows() (err error) {
	if s.at.done != nil {
		err = s.at.done.Close()
		s.at = pointRows{}
	}
	s.maxStateBytes.Store(0)
	return err
}

func (s *replicaReader) eachBody(from, to uint64, fn func(backup.Body) error) error {
	return cmp.Or(s.replica.EachBody(s.ctx, from, to, fn), s.checkReplica())
}

func (s *replicaReader) eachSecret(ledgerEntries uint64, fn func(backup.Secret) error) error {
	if err := s.awaitErasures(ledgerEntries); err != nil {
		return err
	}
	s.limitGrowth()
	defer s.maxStateBytes.Store(0)
	err := s.replica.EachSecret(fn)
	return cmp.Or(err, s.checkReplica())
}

// awaitErasures waits until this node knows the first entries of the ledger, and no erased mailbox is in the replica's
// rows. Erasure certificates rely on this: a backup that began after an erasure does not contain its secret.
func (s *replicaReader) awaitErasures(ledgerEntries uint64) error {
	for s.node.Control().Backups().Ledger.Entries < ledgerEntries {
		if !s.node.Control().Fresh() {
			return errNotFresh
		}
		if err := background.Sleep(s.ctx, fastPoll); err != nil {
			return err
		}
	}
	return s.replica.AwaitErasures(s.ctx)
}
