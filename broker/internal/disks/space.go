package disks

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// A group has no more room than the fullest disk of its voters. Every node tells the others how much of its disk is
// free. While that is too little on any voter, the group refuses sends before anything is written, so clients know for
// certain that the messages are not stored. Whatever makes room goes on: receiving, acknowledging, deleting and expiry.
// Package bodies frees the space of the messages that have gone. Shortly before that point, a disk is tight, and
// package quotas refuses only the sends to mailboxes that keep growing.
//
// Other programs may take even the space that is left. Then the node sets a reserve free, and leads no group as long as
// another node can.

const (
	// The reserve is as large as reserveSegments segments of the journal, but at most 1/reserveShare of the disk.
	reserveSegments, reserveShare = 8, 50

	// handOverEvery is how often a node without its reserve gives its leaderships away.
	handOverEvery = time.Minute

	reserveFile     = "reserve"
	releasedMessage = "disk is full; released the reserved space"
)

// Space watches the disks of all nodes.
type Space struct {
	node Node
	o    Options

	publishedFull atomic.Pointer[map[string]bool] // full, for readers that take no lock; nil if that is empty

	tight  atomic.Pointer[map[string]Tightness] // by node; nil if no disk is tight
	checks uint64                               // only Check uses it

	mu            sync.Mutex
	own           Usage
	reservedBytes int64           // bytes that the reserve takes
	full          map[string]bool // all nodes whose disks are nearly full
	released      bool            // the reserve was set free
	handedOverAt  time.Time       // when leaderships were last given away because of that
}

// IsFull reports whether a node's disk was nearly full at the last check.
func (s *Space) IsFull(node string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.full[node]
}

// Usage returns the last measurement of this node's disk.
func (s *Space) Usage() Usage {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.own
}

// OwnIsFull reports whether this node's disk was nearly full at the last check.
func (s *Space) OwnIsFull() bool { return s.IsFull(s.o.Self) }

// FullNodes returns the nodes whose disks are nearly full, or nil if there are none. It takes no lock. The caller must
// not modify the map.
func (s *Space) FullNodes() map[string]bool {
	if full := s.publishedFull.Load(); full != nil {
		return *full
	}
	return nil
}

// Tightness describes a period in which one or more disks are tight. Its zero value means that none is.
type Tightness struct {
	AllowanceBytes uint64 // by how much each mailbox may grow in this period
	Since          uint64 // the number of the first check that has found it
}

// AnyIsTight reports whether the disk of any node was tight at the last check. It takes no lock.
func (s *Space) AnyIsTight() bool { return s.tight.Load() != nil }

// TightnessOf returns the smallest allowance and the earliest beginning among the tight disks of some nodes.
func (s *Space) TightnessOf(nodes []string) (all Tightness) {
	tight := s.tight.Load()
	if tight == nil {
		return all
	}
	for _, node := range nodes {
		if t, ok := (*tight)[node]; ok {
			all = cmp.Or(all, t)
			all = Tightness{min(all.AllowanceBytes, t.AllowanceBytes), min(all.Since, t.Since)}
		}
	}
	return all
}

// ReservedBytes returns the size that the reserve had at the last measurement.
func (s *Space) ReservedBytes() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reservedBytes
}

// Measure finds out how full this node's disk is.
func (s *Space) Measure() error {
	own, reserved, err := s.readUsage()
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.own, s.reservedBytes = own, reserved
	return nil
}

// FreshUsage returns the usage of this node's disk at this moment. If that cannot be read, which [Space.Check] logs, it
// returns the last measurement.
func (s *Space) FreshUsage() Usage {
	own, _, err := s.readUsage()
	if err != nil {
		return s.Usage()
	}
	return own
}

// readUsage asks the system for the usage of this node's disk, and for the size of the reserve.
func (s *Space) readUsage() (own Usage, reservedBytes int64, err error) {
	ask := storage.DiskBytes
	if s.o.DiskBytes != nil {
		ask = s.o.DiskBytes
	}
	total, free, err := ask(s.o.Dir)
	if err != nil {
		return Usage{}, 0, fmt.Errorf("reading the free disk space: %w", err)
	}
	if info, err := files.Lstat(s.reservePath()); err == nil {
		reservedBytes = info.Size()
	}
	return Usage{Total: total, Free: free + reservedBytes}, reservedBytes, nil
}

// reserveBytes returns how much disk space the reserve file should hold.
func (s *Space) reserveBytes(own Usage) int64 {
	return min(own.Total/reserveShare, reserveSegments*s.o.SegmentBytes)
}

// reservePath returns the path of the file that holds the reserved disk space.
func (s *Space) reservePath() string { return filepath.Join(s.o.Dir, reserveFile) }

// Check measures this node's disk, updates the sets of nodes whose disks are tight or nearly full, and maintains the
// reserve. One goroutine calls it every second.
func (s *Space) Check(ctx context.Context) {
	if err := s.Measure(); err != nil {
		s.o.Repeated.Error("cannot monitor the free disk space", "err", err)
		return
	}
	usages := s.collectUsages()
	s.updateTightNodes(usages)
	s.updateFullNodes(usages)
	s.maintainReserve(ctx)
}

// nodeUsage is the usage of a member's disk.
type nodeUsage struct {
	node string
	Usage
}

// collectUsages returns the usage of this node's disk, and of each other member that has reported it recently.
func (s *Space) collectUsages() (all []nodeUsage) {
	reports := s.node.Reports()
	for _, m := range s.node.Members() {
		if m.Node == s.o.Self {
			all = append(all, nodeUsage{m.Node, s.Usage()})
		} else if r, known := reports[m.Node]; known {
			all = append(all, nodeUsage{m.Node, r.Usage})
		}
	}
	return all
}

// updateTightNodes finds out which disks are tight.
func (s *Space) updateTightNodes(usages []nodeUsage) {
	s.checks++
	tight := map[string]Tightness{}
	for _, d := range usages {
		if d.IsTight() {
			tight[d.node] = Tightness{d.allowanceBytes(), cmp.Or(s.TightnessOf([]string{d.node}).Since, s.checks)}
		}
	}
	if len(tight) > 0 {
		s.tight.Store(&tight)
	} else {
		s.tight.Store(nil)
	}
}

// updateFullNodes finds out which disks are nearly full, and logs when that changes.
func (s *Space) updateFullNodes(usages []nodeUsage) {
	before, full := s.FullNodes(), map[string]bool{}
	for _, d := range usages {
		switch {
		case d.IsNearlyFull(before[d.node]):
			full[d.node] = true
			if !before[d.node] {
				s.o.Log.Warn("disk is nearly full; sends are refused until space is freed",
					"node", d.node, "free_bytes", d.Free, "needed_bytes", d.MinFreeBytes())
			}
		case before[d.node]:
			s.o.Log.Info("disk has enough free space again", "node", d.node, "free_bytes", d.Free)
		}
	}
	if len(full) > 0 {
		s.publishedFull.Store(&full)
	} else {
		s.publishedFull.Store(nil)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.full = full
}

// maintainReserve creates the reserve file when there is room for it, and deletes it when the disk is full. After
// deleting it, the node hands its leaderships over, unless several disks are nearly full.
func (s *Space) maintainReserve(ctx context.Context) {
	s.mu.Lock()
	own, reserved := s.own, s.reservedBytes
	s.mu.Unlock()
	switch {
	case s.needsReserve():
		s.releaseReserve()
		s.o.Log.Warn(releasedMessage, "free_bytes", own.Free)
	case reserved == 0 && !own.IsNearlyFull(true):
		if err := makeReserve(s.reservePath(), s.reserveBytes(own)); err != nil {
			s.o.Repeated.Error("cannot reserve disk space", "err", err)
			return
		}
		s.mu.Lock()
		s.released = false
		s.mu.Unlock()
	}
	s.mu.Lock()
	handOver := s.released && len(s.full) <= 1 && len(s.node.Members()) > 1 &&
		time.Since(s.handedOverAt) > handOverEvery
	if handOver {
		s.handedOverAt = time.Now()
	}
	s.mu.Unlock()
	if handOver {
		s.node.HandOver(ctx)
	}
}

// needsReserve reports whether there is a reserve, and hardly any other free space.
func (s *Space) needsReserve() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reservedBytes > 0 && s.own.Free-s.reservedBytes < s.reservedBytes/2
}

// ReleaseReserveFor deletes the reserve if writing so many bytes would take more than half of the other free space.
func (s *Space) ReleaseReserveFor(bytes int64) {
	own, reserved, err := s.readUsage()
	if err == nil && reserved > 0 && own.Free-reserved < 2*bytes {
		s.releaseReserve()
		s.o.Log.Warn(releasedMessage, "free_bytes", own.Free)
	}
}

// releaseReserve deletes the reserve, which sets its space free.
func (s *Space) releaseReserve() {
	if err := files.Remove(s.reservePath()); err != nil && !os.IsNotExist(err) {
		s.o.Repeated.Error("cannot release the reserved disk space", "err", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.released = true
}

// makeReserve reserves disk space, without writing to it if the system can do that.
func makeReserve(path string, sizeBytes int64) error {
	if err := files.Remove(path); err != nil && !os.IsNotExist(err) { // a crash may have left a part
		return err
	}
	f, err := journal.OSFS().Create(path, sizeBytes)
	if err != nil {
		return err
	}
	return f.Close()
}

// ReleaseReserveIfNeeded measures the disk, and deletes the reserve file if hardly any other space is free. It must be
// called before the stores are opened, because opening them writes to the disk.
func (s *Space) ReleaseReserveIfNeeded() error {
	if err := s.Measure(); err != nil {
		return err
	}
	if s.needsReserve() {
		s.releaseReserve()
	}
	return nil
}
