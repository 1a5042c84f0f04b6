package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// Bodies of messages stay where they were made durable: in the segments of the journal. Once the journal is larger than
// its size, the oldest segments, those beyond that size, are given up as soon as nobody needs them. The logs of the
// groups are cut behind them, and then each segment is weighed. If at least half of it is live, it stays. If not, its
// live bodies are relocated, which means written to bodies/, and the segment is dropped.
//
// So a message that is consumed in time, or in order, is written only once. Beyond the journal's size, the node stores
// at most twice the live bytes. If all live bodies were relocated, a backlog that nobody consumes would be written once
// more.

const (
	// relocateInterval is how often the relocator looks whether there is something to do.
	relocateInterval = time.Second
	// relocateShare keeps the relocator from working for little: 1/relocateShare of the journal's size must have become
	// old or died first. Each time costs a look at every mailbox.
	relocateShare = 16
	// relocateMessages bounds how many messages are looked up at once.
	relocateMessages = 64 << 10
	// relocateBytes is how much is written at once. The more that is, the longer sends have to wait for the disk.
	relocateBytes = 256 << 10
	// relocateGapBytes is the largest gap between two bodies of an entry that are read together. It is about a chunk of
	// the journal.
	relocateGapBytes = 32 << 10
	// segmentAge is how old a segment may become. Its data key must not be kept for ever.
	segmentAge = 24 * time.Hour
	// agedShare says how soon the relocator looks again at segments that are too old, because some may have had to
	// stay: after 1/agedShare of segmentAge.
	agedShare = 1000
	// relocateAtOnce bounds how many bytes are written to bodies/ before the segments that they came from are dropped.
	relocateAtOnce = 256 << 20
	// warnEvery is how often the log says, at most, that the journal keeps what another node lacks.
	warnEvery = time.Minute
	// missedAfter is how long a node may be silent before it counts as away. That is the time of a few reports.
	missedAfter = 4 * time.Second
	// retryEvery is how often the node tries again to read bodies that no node could give. Other nodes may be back by
	// then.
	retryEvery = 5 * time.Minute
)

// relocator keeps the journal and the relocated bodies within their sizes.
type relocator struct {
	node          *Node
	segmentAge    time.Duration
	placerChanges uint64 // of the placer, when the kept segments were weighed
	outdated      uint64 // segments up to this one have a data key that is to be retired
	// journalLimit is how much of the journal does not count as old. It is less than usual while the disk is nearly
	// full.
	journalLimit int64
	// kept are old segments that were weighed and stay, and keptBytes is their size.
	kept      map[uint64]keepReason
	keptBytes int64
	deadBytes int64 // the lowest result of excessBytes since the last sweep
	// wasteBytes is the same for excessWhenIdle, and weighedLive is how much was live when shrinkIdleJournal last
	// weighed.
	wasteBytes, weighedLive int64
	// When the relocator last looked at segments that are too old, when it last tried unreadable ones again, and when
	// it last logged that the journal keeps what another node lacks.
	agedAt, retriedAt, warnedAt time.Time
}

// keepReason says why an old segment stays.
type keepReason int

const (
	halfLive   keepReason = iota + 1
	unreadable            // it has a live body that no reachable node can read
	unneeded              // nothing needs it, but there was no disk space to record that it goes
)

// newRelocator returns the relocator of a node, without starting it.
func newRelocator(n *Node) relocator {
	return relocator{node: n, segmentAge: cmp.Or(n.o.Testing.SegmentAge, segmentAge)}
}

// run reclaims the journal's space and fetches missing bodies, about once a second, until ctx ends.
func (s *relocator) run(ctx context.Context) {
	for began := time.Now(); ctx.Err() == nil; {
		// After a long round, the next one is overdue and begins at once.
		if time.Since(began) < relocateInterval && background.NextBeat(ctx, relocateInterval) != nil {
			return
		}
		began = time.Now()
		err := s.reclaimSpace(ctx)
		for g := range s.node.heldReplicas() {
			if err == nil && ctx.Err() == nil {
				err = g.fetchMissingRound(ctx)
			}
		}
		if err != nil && ctx.Err() == nil {
			s.node.fatal(fmt.Errorf("relocating bodies: %w", err))
			return
		}
	}
}

// reclaimSpace keeps the journal within its limit, and shrinks it further on an idle node. No replica can stop
// meanwhile, because its bodies would count as dead although it may be started again.
func (s *relocator) reclaimSpace(ctx context.Context) error {
	release, err := s.node.membership.Placer.LockReplicas(ctx)
	if err != nil {
		return nil
	}
	defer release()
	if changes := s.node.membership.Placer.Changes(); changes != s.placerChanges {
		s.placerChanges, s.kept, s.keptBytes, s.wasteBytes = changes, nil, 0, 0
	}
	s.forgetReleasedPoints()
	if err := s.enforceJournalLimit(ctx); err != nil || !s.node.idle.Load() {
		return err
	}
	return s.shrinkIdleJournal(ctx)
}

// enforceJournalLimit compacts the logs past the old segments, relocates the live bodies of sparse segments, drops
// those segments, and deletes dead relocated bodies. It does nothing until enough has accumulated.
func (s *relocator) enforceJournalLimit(ctx context.Context) error {
	for g := range s.node.heldReplicas() {
		if err := g.measureSharedBodies(); err != nil {
			return err
		}
	}
	s.journalLimit = s.node.journalLimit
	if s.node.space.isFull(s.node.o.Node) {
		s.journalLimit = LeastSegments * s.node.o.JournalSegmentBytes // so that dead segments are dropped soon
	}
	s.outdated = s.node.keys.outdatedSegment.Load()
	stats := s.node.journal.Stats()
	fresh := stats.Bytes - s.keptBytes - s.journalLimit // in old segments that were not weighed yet
	dead := s.excessBytes()
	s.deadBytes = min(s.deadBytes, dead)
	step := s.journalLimit / relocateShare
	stale := dead > s.deadBytes+step
	aged := !stats.Oldest.IsZero() && time.Since(stats.Oldest) > s.segmentAge &&
		time.Since(s.agedAt) > s.segmentAge/agedShare
	if aged {
		s.agedAt = time.Now()
	}
	if fresh < step && !stale && !aged && s.outdated == 0 {
		return nil
	}
	retry := time.Since(s.retriedAt) > retryEvery
	if retry {
		s.retriedAt = time.Now()
	}
	maps.DeleteFunc(s.kept, func(_ uint64, v keepReason) bool {
		return v == halfLive && stale || v == unreadable && retry
	})
	if err := s.compactLogs(ctx, s.oldSegments(s.node.journal.Closed())); err != nil || ctx.Err() != nil {
		return err
	}
	free := s.unreferencedSegments(s.oldSegments(s.node.journal.Closed()))
	if err := s.relocateAndDrop(ctx, free); err != nil || !stale {
		return err
	}
	for g := range s.node.heldReplicas() {
		if err := g.sweepRelocated(ctx); err != nil {
			return err
		}
	}
	s.deadBytes = s.excessBytes()
	return nil
}

// excessBytes returns by how much old segments and relocated bodies exceed twice the live bytes. An eighth of their
// size is allowed on top.
func (s *relocator) excessBytes() int64 {
	kept, live := s.keptBytes, int64(0)
	for g := range s.node.heldReplicas() {
		kept, live = kept+g.relocatedBytes, live+int64(g.liveBytes())
	}
	return max(kept-kept/8-2*live, 0)
}

// oldSegments returns the oldest closed segments: those beyond the journal's size limit, and those that are too old.
func (s *relocator) oldSegments(closed []journal.Segment) []journal.Segment {
	n, newer := len(closed), int64(0)
	for n > 0 && newer+closed[n-1].Bytes <= s.journalLimit && !s.isTooOld(&closed[n-1]) {
		n--
		newer += closed[n].Bytes
	}
	return closed[:n]
}

// isTooOld reports whether a segment must be dropped however much of it is live, because of its age or because its data
// key is to be retired.
func (s *relocator) isTooOld(segment *journal.Segment) bool {
	return s.outdated > 0 && segment.Number <= s.outdated || time.Since(segment.Made) > s.segmentAge
}

// relocateAndDrop drops those segments of which less than half is live, or that are too old, after relocating their
// live bodies. No log may need any of the segments.
func (s *relocator) relocateAndDrop(ctx context.Context, free []journal.Segment) error {
	before := s.kept
	s.kept, s.keptBytes = map[uint64]keepReason{}, 0
	keep := func(segment *journal.Segment, why keepReason) {
		s.kept[segment.Number] = why
		s.keptBytes += segment.Bytes
	}
	var fresh, dead []journal.Segment
	for _, segment := range free {
		switch why := before[segment.Number]; {
		case why == unneeded:
			dead = append(dead, segment)
		case why == unreadable || why == halfLive && !s.isTooOld(&segment):
			keep(&segment, why)
		default:
			fresh = append(fresh, segment)
		}
	}
	live, err := s.measureLiveBytes(fresh)
	if err != nil {
		return err
	}
	var sparse []weighedSegment
	for i, segment := range fresh {
		switch {
		case live[i] == 0:
			dead = append(dead, segment)
		case 2*live[i] < segment.Bytes || s.isTooOld(&segment):
			sparse = append(sparse, weighedSegment{segment, live[i]})
		default:
			keep(&segment, halfLive)
		}
	}
	// Drop the dead ones first, because relocating takes disk space.
	if err := s.dropSegments(dead, keep); err != nil {
		return err
	}
	for len(sparse) > 0 && ctx.Err() == nil {
		n := countFitting(sparse, s.node.space.ownDisk().Free/4)
		if n == 0 {
			return nil // there is no space to relocate them; the next look finds them again
		}
		segments := make([]journal.Segment, n)
		for i := range segments {
			segments[i] = sparse[i].Segment
		}
		sparse = sparse[n:]
		unread, err := s.relocateSegments(ctx, segments)
		if err != nil || ctx.Err() != nil {
			return err
		}
		gone := slices.DeleteFunc(segments, func(segment journal.Segment) bool {
			if unread[segment.Number] {
				keep(&segment, unreadable)
			}
			return unread[segment.Number]
		})
		if err := s.dropSegments(gone, keep); err != nil {
			return err
		}
	}
	return nil
}

// weighedSegment is a segment with its live bytes.
type weighedSegment struct {
	journal.Segment
	live int64
}

// countFitting returns how many of the first segments have live bytes that fit into roomBytes together, within
// relocateAtOnce. Relocating a segment takes disk space, and only dropping it gives more back.
func countFitting(sparse []weighedSegment, roomBytes int64) (n int) {
	left := min(roomBytes, relocateAtOnce)
	for n < len(sparse) && sparse[n].live <= left {
		left -= sparse[n].live
		n++
	}
	return n
}

// dropSegments drops segments. If there is no disk space to record that, they are dropped at the next look.
func (s *relocator) dropSegments(segments []journal.Segment, keep func(*journal.Segment, keepReason)) error {
	numbers := make([]uint64, len(segments))
	for i := range segments {
		numbers[i] = segments[i].Number
	}
	err := s.node.journal.Drop(numbers...)
	if !errors.Is(err, journal.ErrNoSpace) {
		return err
	}
	for i := range segments {
		keep(&segments[i], unneeded)
	}
	return nil
}

// compactLogs removes the entries in old segments from the logs of all groups, as far as no node needs them. It warns
// if a lagging node prevents that.
func (s *relocator) compactLogs(ctx context.Context, old []journal.Segment) error {
	lacking, err := s.compactLogsFor(ctx, old, s.retentionRule(old))
	if lacking != "" && ctx.Err() == nil && time.Since(s.warnedAt) > warnEvery {
		s.warnedAt = time.Now()
		s.node.log.Warn("journal exceeds its size limit because it retains entries for a lagging node", "node", lacking)
	}
	return err
}

// compactLogsFor is compactLogs for the nodes that waitFor names. It returns one that lacks entries of the segments, if
// there is any.
func (s *relocator) compactLogsFor(
	ctx context.Context, old []journal.Segment, waitFor func(node string) bool,
) (lacking string, err error) {
	last := map[uint16]uint64{}
	for i := range old {
		for _, r := range old[i].Runs {
			last[r.Group] = r.Last
		}
	}
	if err := s.flushThrough(ctx, last); err != nil {
		return "", err
	}
	var all sync.WaitGroup
	var mu sync.Mutex
	for g := range s.node.heldGroups() {
		if last[g.id] == 0 || last[g.id] < s.node.journal.Group(g.id).FirstIndex() {
			continue
		}
		all.Go(func() {
			needed, node := g.log.Needed(ctx, waitFor)
			if needed < last[g.id] && node != s.node.o.Node {
				mu.Lock()
				lacking = node
				mu.Unlock()
			}
			if err := g.compactLog(min(needed, last[g.id]+1)); err != nil {
				s.node.repeated.Error("log compaction failed", "group", g.id, "err", err)
			}
		})
	}
	all.Wait()
	return lacking, nil
}

// retentionRule returns a function that says for which nodes entries are kept. For a node that is away, they are kept
// for journal.grace, unless the disk is nearly full, or the old segments that logs still need are larger than the
// journal's size. For a node that is not away, they are kept unless both are true. A node that lacks entries that were
// cut needs a snapshot. A node whose disk hangs counts as away.
func (s *relocator) retentionRule(old []journal.Segment) func(node string) bool {
	held, first := int64(0), s.firstIndexes()
	for i := range old {
		if isReferenced(&old[i], first) {
			held += old[i].Bytes
		}
	}
	much, full := held > s.node.journalLimit, s.node.space.isFull(s.node.o.Node)
	return func(node string) bool {
		heard := s.node.lastHealthyAt(node)
		if heard.Before(s.node.opened) {
			heard = s.node.opened
		}
		away := time.Since(heard)
		return away < missedAfter && !(full && much) || away < s.node.o.JournalGrace && !full && !much
	}
}

// flushThrough flushes the stores if they do not durably have everything from the entries up to last. Otherwise a
// restart would have to replay some of these entries, and they could not be cut.
func (s *relocator) flushThrough(ctx context.Context, last map[uint16]uint64) error {
	for g := range s.node.heldGroups() {
		durable, err := s.node.stores.DurableApplied(g.id)
		if err != nil {
			return err
		}
		if last[g.id] > 0 && durable.Index <= last[g.id] && durable.Index < g.rules.Applied().Index {
			return s.node.flushStores(ctx)
		}
	}
	return nil
}

// unreferencedSegments returns the segments that no log has entries in. If there are others, the journal writes the
// last entries of idle groups again into a newer segment, so that these groups soon need no old one.
func (s *relocator) unreferencedSegments(old []journal.Segment) (free []journal.Segment) {
	first := s.firstIndexes()
	for i := range old {
		if !isReferenced(&old[i], first) {
			free = append(free, old[i])
		}
	}
	if len(free) < len(old) {
		s.node.journal.Unpin()
	}
	return free
}

// firstIndexes returns where the logs of the groups begin.
func (s *relocator) firstIndexes() map[uint16]uint64 {
	first := map[uint16]uint64{}
	for id := range uint16(s.node.o.Groups + 1) {
		log := s.node.journal.Group(id)
		first[id], _ = log.Base()
		if s.node.stores.Absent(id) && log.LastIndex() == 0 {
			first[id] = math.MaxUint64
		}
	}
	return first
}

// isReferenced reports whether any log still has entries in a segment, given the index at which each log begins.
func isReferenced(segment *journal.Segment, first map[uint16]uint64) bool {
	return slices.ContainsFunc(segment.Runs, func(r journal.Run) bool { return r.Last >= first[r.Group] })
}

// measureLiveBytes returns how many live bytes are in each segment.
func (s *relocator) measureLiveBytes(segments []journal.Segment) (live []int64, err error) {
	live = make([]int64, len(segments))
	type part struct {
		journal.Run
		segment int
	}
	parts := map[uint16][]part{}
	for i := range segments {
		for _, r := range segments[i].Runs {
			parts[r.Group] = append(parts[r.Group], part{r, i})
		}
	}
	for g := range s.node.heldReplicas() {
		of := parts[g.id]
		if len(of) == 0 || g.machine.LiveBytes() == 0 && g.heldPoint() == nil {
			continue
		}
		err := g.eachNeeded(of[0].First, of[len(of)-1].Last+1, func(m *storage.Placed) {
			i := sort.Search(len(of), func(i int) bool { return of[i].Last >= m.Index })
			if of[i].First <= m.Index {
				live[of[i].segment] += int64(m.Length)
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return live, nil
}

// relocateSegments writes the live bodies of segments to bodies/ and makes them durable. It returns the segments with a
// body that cannot be read.
func (s *relocator) relocateSegments(ctx context.Context, segments []journal.Segment) (
	unread map[uint64]bool, err error) {
	unread = map[uint64]bool{}
	for g := range s.node.heldReplicas() {
		var runs []segmentRun
		for _, segment := range segments {
			for _, r := range segment.Runs {
				if r.Group == g.id {
					runs = append(runs, segmentRun{r, segment.Number})
				}
			}
		}
		for len(runs) > 0 {
			n := countAdjacentRuns(runs)
			if err := g.relocateRuns(ctx, runs[:n], unread); err != nil || ctx.Err() != nil {
				return nil, err
			}
			runs = runs[n:]
		}
	}
	return unread, s.node.stores.FlushOne(storage.Bodies)
}
