package node

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/internal/sys/process"
)

// Disk space and memory make a busy node fast: a long journal, spare segments, caches. An idle node gives them back.

const (
	// A node is idle when its journal has not grown by busyBytes in any idlePoll for idleAfter.
	busyBytes = 16 << 10
	idlePoll  = time.Second
	idleAfter = 20 * time.Second
	// tidyBytes is how much must have been written, or have died, before an idle node tidies up again.
	tidyBytes = 4 << 20
	// shrinkShare keeps the journal from being shrunk for less than 1/shrinkShare of a segment.
	shrinkShare = 8
)

// watchIdle detects when the journal has hardly grown for a while, and then releases spare disk space and memory. It
// runs until ctx ends.
func (n *Node) watchIdle(ctx context.Context) {
	after, busy := cmp.Or(n.o.Testing.IdleAfter, idleAfter), time.Now()
	written, live, untidy := uint64(0), int64(0), int64(tidyBytes) // a start leaves garbage too
	swept := int64(0)
	for background.NextBeat(ctx, idlePoll) == nil {
		writtenNow, liveNow := n.journal.Stats().FlushedBytes, n.liveBytes()
		if writtenNow-written >= busyBytes {
			busy = time.Now()
		}
		untidy += int64(writtenNow-written) + max(live-liveNow, 0)
		written, live = writtenNow, liveNow
		idle := time.Since(busy) >= after
		if n.idle.Swap(idle) != idle {
			process.PauseHugePages(idle)
		}
		if !idle {
			continue
		}
		if !n.space.isFull(n.o.Node) { // else the spares might not be had again
			n.journal.Rest()
		}
		// The relocator sweeps an idle node only after it has given up segments, which may be after the last tidy.
		if sweptNow := n.stores.SweptBytes(); untidy >= tidyBytes || sweptNow != swept {
			untidy, swept = 0, sweptNow
			if err := n.releaseUnusedResources(ctx); err != nil && ctx.Err() == nil {
				n.fatal(fmt.Errorf("compacting the stores: %w", err))
			}
		}
	}
}

// liveBytes returns the size of the live bodies in all groups that this node holds.
func (n *Node) liveBytes() (sum int64) {
	for g := range n.heldReplicas() {
		sum += int64(g.liveBytes())
	}
	return sum
}

// releaseUnusedResources removes deleted rows and bodies from the disk, empties the caches, and gives their memory to
// the system.
func (n *Node) releaseUnusedResources(ctx context.Context) error {
	if !n.space.isFull(n.o.Node) { // both take space before they give any
		if err := n.flushStores(ctx); err != nil {
			return err
		}
		if err := n.stores.Shrink(ctx, n.space.ownDisk().Free/4); err != nil {
			return err
		}
	}
	n.stores.ForgetBlocks()
	n.host.ForgetEntries()
	runtime.GC() // pooled buffers outlive one collection
	debug.FreeOSMemory()
	return nil
}

// shrinkIdleJournal frees disk space on an idle node, by treating all closed segments as old. It keeps every entry that
// a member lacks, however long that member has been away, because space that nobody needs is not worth a snapshot.
func (s *relocator) shrinkIdleJournal(ctx context.Context) error {
	waste := s.excessWhenIdle()
	s.wasteBytes = min(s.wasteBytes, waste)
	if waste < s.wasteBytes+s.node.o.JournalSegmentBytes/shrinkShare || !s.node.allMembersComplete() {
		return nil
	}
	closed := s.node.journal.Closed()
	if _, err := s.compactLogsFor(ctx, closed, func(string) bool { return true }); err != nil || ctx.Err() != nil {
		return err
	}
	if live := s.node.liveBytes(); live != s.weighedLive {
		s.weighedLive = live
		maps.DeleteFunc(s.kept, func(_ uint64, why keepReason) bool { return why == halfLive })
	}
	if err := s.relocateAndDrop(ctx, s.unreferencedSegments(s.node.journal.Closed())); err != nil {
		return err
	}
	if s.closedBytes()-s.keptBytes >= s.node.o.JournalSegmentBytes/shrinkShare {
		return nil // the last entries of a log hold a segment, until the journal has written them again
	}
	for g := range s.node.heldReplicas() {
		if err := g.sweepRelocated(ctx); err != nil {
			return err
		}
	}
	s.wasteBytes = s.excessWhenIdle()
	return nil
}

// excessWhenIdle returns by how much closed segments and relocated bodies exceed twice the live bytes.
func (s *relocator) excessWhenIdle() int64 {
	stored := s.closedBytes()
	for g := range s.node.heldReplicas() {
		stored += g.relocatedBytes
	}
	return max(stored-2*s.node.liveBytes(), 0)
}

// closedBytes returns the total size of the journal's closed segments.
func (s *relocator) closedBytes() int64 { return s.node.journal.Stats().ClosedBytes }

// allMembersComplete reports whether every member can be reached and lacks nothing.
func (n *Node) allMembersComplete() bool {
	for _, m := range n.MemberStatuses() {
		if !m.Reachable || m.Lacks != LacksNothing {
			return false
		}
	}
	return true
}
