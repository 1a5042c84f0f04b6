package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sort"
	"sync"
	"time"

	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/exactness"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/internal/sys/process"
	"github.com/sealmq/sealmq/storage"
)

const (
	// yieldMessages is how many messages are weighed before other goroutines get the processor.
	yieldMessages = 4096
	// heldShare limits a run's snapshots, which hold back compactions: state/ may grow by 1/heldShare of the free
	// space.
	heldShare = 8
)

var (
	errDiskHeld = errors.New("the destination is too slow: the data retained for the backup would fill the node's disk")

	errErasureHeld = errors.New("the destination is too slow: the data retained for the backup delays an erasure")
	errNotFresh    = errors.New("the node has lost contact with the control group")
)

// replicaReader is the [groupReader] of a replica on this node. It pins the replica until it is closed.
type replicaReader struct {
	*env
	ctx     context.Context
	abort   context.CancelCauseFunc // ends ctx, and makes the owner close the reader
	runner  *runner
	replica Replica
	unpin   func()
	at      *pointRows
	rows    storage.Reader // of the present scan

	mu            sync.Mutex
	scanned       func()         // ends the use of rows; nil between scans
	maxStateBytes uint64         // how large state/ may become while the reader holds rows
	supplied      exactness.Code // says whether all that was read is as of the point
}

// openReplica waits until this node's replica of a group has come to a point, and returns a reader and the point's
// index. If the reader cannot go on, for example because the replica stops, it calls abort, which must end ctx.
func (r *runner) openReplica(ctx context.Context, abort context.CancelCauseFunc, group uint16, point backup.ID,
	timeout time.Duration) (_ groupReader, index uint64, err error) {
	g, unpin := r.node.PinReplica(group)
	if g == nil {
		return nil, 0, fmt.Errorf("the node does not hold group %d", group)
	}
	s := &replicaReader{env: r.env, runner: r, ctx: ctx, abort: abort, replica: g, supplied: exactness.Exact}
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
	if !s.beginScan() {
		s.close()
		return nil, 0, errOvertaken
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.readers[s] = struct{}{}
	return s, s.at.Index, nil
}

// close releases the point's rows and unpins the replica.
func (s *replicaReader) close() {
	r := s.runner
	r.mu.Lock()
	delete(r.readers, s)
	r.mu.Unlock()
	s.endScan()
	r.releasePoints(func(at *pointRows) bool { return at != s.at })
	s.unpin()
}

// checkReplica returns an error if the replica that is being read has stopped.
func (s *replicaReader) checkReplica() error {
	if s.replica.Lifetime().Err() != nil {
		return fmt.Errorf("the node's replica of group %d was moved or stopped during the backup", s.replica.ID())
	}
	return context.Cause(s.ctx)
}

// beginScan makes s.rows readable until endScan. They are the point's rows, or the present ones if it returns false.
func (s *replicaReader) beginScan() (atPoint bool) {
	limit := s.node.StateBytes() + uint64(s.node.FreeBytes()/heldShare)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.maxStateBytes = limit
	s.rows, s.scanned, atPoint = s.at.Use()
	if !atPoint {
		s.rows = s.replica.Rows()
		s.scanned = func() {}
	}
	return atPoint
}

// endScan releases the rows of the current scan, if there is one.
func (s *replicaReader) endScan() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.scanned != nil {
		s.scanned()
		s.scanned = nil
	}
}

// yieldRows gives up the point's rows, and with them its bodies. Between scans, the run goes on with the present rows
// and becomes inexact. A scan cannot change its rows, so the run fails then, and the next one has a new point.
func (s *replicaReader) yieldRows(reason exactness.Code, failure error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.scanned != nil {
		s.abort(failure)
	} else if !s.at.Released() {
		s.supplied = s.supplied.And(reason)
		s.at.Release()
	}
}

// watchDisk yields the rows before a destination that stalls can fill this node's disk.
func (s *replicaReader) watchDisk(stateBytes func() uint64) {
	s.mu.Lock()
	limit := s.maxStateBytes
	s.mu.Unlock()
	if stateBytes() > limit {
		s.yieldRows(exactness.Disk, errDiskHeld)
	}
}

// eachRow calls fn with each row of the group at the run's point.
func (s *replicaReader) eachRow(fn func(key, row []byte) error) error {
	return cmp.Or(s.rows.BackupRows(fn), s.checkReplica())
}

// hasPoint reports whether the rows contain the point of an earlier backup.
func (s *replicaReader) hasPoint(point [16]byte) (bool, error) { return s.rows.HasPoint(point) }

// weighEntries returns the live bytes between each two of the ascending log indexes in bounds, and the number of live
// messages.
func (s *replicaReader) weighEntries(bounds []uint64) (liveBytes []int64, messages int64, err error) {
	liveBytes = make([]int64, len(bounds)-1)
	i := 0
	err = s.rows.EachLive(bounds[0], bounds[len(bounds)-1], func(p *storage.Placed) {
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

// releaseRows ends the reading of the rows at the run's point.
func (s *replicaReader) releaseRows() error {
	if s.replica.ID() == controlGroup { // It has neither bodies nor secrets.
		s.at.Release()
	}
	s.endScan()
	return nil
}

// checkPoint fails once the replica has come to a later point. Later runs reuse the objects of this one, even if it is
// inexact or unfinished. It may therefore leave out only the bodies of messages that were gone before their points.
func (s *replicaReader) checkPoint() error {
	if s.at.superseded.Load() {
		return errOvertaken
	}
	return nil
}

// eachBody calls fn with the bodies of the entries in [from, to) that were live at the run's point.
func (s *replicaReader) eachBody(from, to uint64, fn func(backup.Body) error) error {
	whole, err := s.replica.EachBody(s.ctx, s.at.Hold, from, to, func(b backup.Body) error {
		if err := s.checkPoint(); err != nil {
			return err
		}
		return fn(b)
	})
	if !whole {
		s.mu.Lock()
		s.supplied = s.supplied.And(exactness.Bodies)
		s.mu.Unlock()
	}
	return cmp.Or(err, s.checkPoint(), s.checkReplica())
}

// eachSecret calls fn with the secret of each mailbox that is not erased.
func (s *replicaReader) eachSecret(ledgerEntries uint64, fn func(backup.Secret) error) error {
	if err := s.awaitErasures(ledgerEntries); err != nil {
		return err
	}
	s.beginScan() // If the point's rows are gone, yieldRows has noted the reason, or checkPoint fails.
	defer s.endScan()
	s.at.Release()
	return cmp.Or(s.replica.EachSecret(s.rows, fn), s.checkPoint(), s.checkReplica())
}

// reportExactness returns whether the bodies and secrets that were read are exactly those at the run's point.
func (s *replicaReader) reportExactness() (exactness.Code, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.supplied, nil
}

// awaitErasures waits until this node knows the first entries of the ledger, and no erased mailbox is in the replica's
// rows. Erasure certificates rely on this: a backup that began after an erasure does not contain its secret.
func (s *replicaReader) awaitErasures(ledgerEntries uint64) error {
	for s.node.Control().Backups().Ledger.Entries < ledgerEntries {
		if !s.node.Control().Fresh() {
			return errNotFresh
		}
		if err := beat.Sleep(s.ctx, fastPoll); err != nil {
			return err
		}
	}
	return s.replica.AwaitErasures(s.ctx)
}
