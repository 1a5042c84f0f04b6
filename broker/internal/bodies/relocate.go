package bodies

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/sealmq/sealmq/internal/schema"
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
	// old or died first. Each time costs a look at every mailbox. Old and dead bytes get half of the slack each.
	relocateShare = 2 * schema.JournalSlackShare
	// relocateMessages bounds how many messages are looked up at once.
	relocateMessages = 64 << 10
	// RelocateBytes is how much is written at once. The more that is, the longer sends have to wait for the disk.
	RelocateBytes = 256 << 10
	// relocateGapBytes is the largest gap between two bodies of an entry that are read together. It is about a chunk of
	// the journal.
	relocateGapBytes = 32 << 10
	// segmentAge is how old a segment may become. Its data key must not be kept for ever.
	segmentAge = 24 * time.Hour
	// agedShare says how soon the relocator looks again at segments that are too old, because some may have had to
	// stay: after 1/agedShare of segmentAge.
	agedShare = 1000
	// maxRelocateBytes bounds how many bytes are written to bodies/ before the segments that they came from are
	// dropped.
	maxRelocateBytes = 256 << 20
	// warnEvery is how often the log says, at most, that the journal keeps what another node lacks.
	warnEvery = time.Minute
	// awayAfter is how long a node may be silent before it counts as away. That is the time of a few reports.
	awayAfter = 4 * time.Second
	// retryEvery is how often the node tries again to read bodies that no node could give. Other nodes may be back by
	// then.
	retryEvery = 5 * time.Minute
)

// relocator keeps the journal and the relocated bodies within their sizes.
type relocator struct {
	*Service
	placerChanges   uint64 // of the placer, when the kept segments were weighed
	outdatedSegment uint64 // segments up to this one have a data key that is to be retired
	// journalLimit is how much of the journal does not count as old. It is less than usual while the disk is nearly
	// full.
	journalLimit int64
	// kept are old segments that were weighed and stay, and keptBytes is their size.
	kept         map[uint64]keepReason
	keptBytes    int64
	lowestExcess int64 // the lowest result of excessBytes since the last sweep
	// lowestIdleExcess is the same for excessWhenIdle, and weighedLive is how much was live when shrinkIdleJournal last
	// weighed.
	lowestIdleExcess, weighedLive int64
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

// ReclaimSpace keeps the journal within its limit, and shrinks it further on an idle node. No replica can stop
// meanwhile, because its bodies would count as dead although it may be started again.
func (s *Service) ReclaimSpace(ctx context.Context) error {
	release, err := s.o.Placer.LockReplicas(ctx)
	if err != nil {
		return nil
	}
	defer release()
	return s.relocator.runRound(ctx)
}

// runRound brings the journal back within its size limit, and shrinks it further if the node is idle. The caller keeps
// all replicas from stopping.
func (s *relocator) runRound(ctx context.Context) error {
	if changes := s.o.Placer.Changes(); changes != s.placerChanges {
		s.placerChanges, s.kept, s.keptBytes, s.lowestIdleExcess = changes, nil, 0, 0
	}
	s.forgetReleasedPoints()
	if err := s.enforceJournalLimit(ctx); err != nil || !s.node.Idle() {
		return err
	}
	return s.shrinkIdleJournal(ctx)
}

// enforceJournalLimit compacts the logs past the old segments, relocates the live bodies of sparse segments, drops
// those segments, and deletes dead relocated bodies. It does nothing until enough has accumulated.
func (s *relocator) enforceJournalLimit(ctx context.Context) error {
	for g := range s.node.Groups() {
		if err := g.measureSharedBodies(); err != nil {
			return err
		}
	}
	s.journalLimit = s.maxJournalBytes
	if s.node.DiskFull() {
		s.journalLimit = LeastSegments * s.o.SegmentBytes // so that dead segments are dropped soon
	}
	s.outdatedSegment = s.node.OutdatedSegment()
	stats := s.journal.Stats()
	fresh := stats.Bytes - s.keptBytes - s.journalLimit // in old segments that were not weighed yet
	dead := s.excessBytes()
	s.lowestExcess = min(s.lowestExcess, dead)
	step := s.journalLimit / relocateShare
	stale := dead > s.lowestExcess+step
	aged := !stats.Oldest.IsZero() && time.Since(stats.Oldest) > s.o.SegmentAge &&
		time.Since(s.agedAt) > s.o.SegmentAge/agedShare
	if aged {
		s.agedAt = time.Now()
	}
	if fresh < step && !stale && !aged && s.outdatedSegment == 0 {
		return nil
	}
	retry := time.Since(s.retriedAt) > retryEvery
	if retry {
		s.retriedAt = time.Now()
	}
	maps.DeleteFunc(s.kept, func(_ uint64, v keepReason) bool {
		return v == halfLive && stale || v == unreadable && retry
	})
	if err := s.compactLogs(ctx, s.oldSegments(s.journal.Closed())); err != nil || ctx.Err() != nil {
		return err
	}
	free := s.unreferencedSegments(s.oldSegments(s.journal.Closed()))
	if err := s.relocateAndDrop(ctx, free); err != nil || !stale {
		return err
	}
	for g := range s.node.Groups() {
		if err := g.sweepRelocated(ctx); err != nil {
			return err
		}
	}
	s.lowestExcess = s.excessBytes()
	return nil
}

// excessBytes returns by how much old segments and relocated bodies exceed twice the live bytes. An eighth of their
// size is allowed on top.
func (s *relocator) excessBytes() int64 {
	kept, live := s.keptBytes, int64(0)
	for g := range s.node.Groups() {
		kept, live = kept+g.relocatedBytes, live+int64(g.LiveBytes())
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
	return s.outdatedSegment > 0 && segment.Number <= s.outdatedSegment || time.Since(segment.Made) > s.o.SegmentAge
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
		n := countFitting(sparse, s.node.FreeBytes()/4)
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
// maxRelocateBytes. Relocating a segment takes disk space, and only dropping it gives more back.
func countFitting(sparse []weighedSegment, roomBytes int64) (n int) {
	left := min(roomBytes, maxRelocateBytes)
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
	err := s.journal.Drop(numbers...)
	if !errors.Is(err, journal.ErrNoSpace) {
		return err
	}
	for i := range segments {
		keep(&segments[i], unneeded)
	}
	return nil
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
	for g := range s.node.Groups() {
		of := parts[g.id]
		if len(of) == 0 || g.replica.LiveBytes() == 0 && g.backupRows() == nil {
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
	for g := range s.node.Groups() {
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
	return unread, s.stores.FlushOne(storage.Bodies)
}
