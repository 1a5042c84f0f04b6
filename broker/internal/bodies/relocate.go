package bodies

import (
	"context"
	"errors"
	"math"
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

	deadSearch deadSearch
	shortage   shortage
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

// runRound makes room on a disk that is nearly full. Otherwise it brings the journal back within its size limit, makes
// room if space is low, and shrinks the journal further if the node is idle. The caller keeps all replicas from
// stopping.
func (s *relocator) runRound(ctx context.Context) error {
	if changes := s.o.Placer.Changes(); changes != s.placerChanges {
		s.placerChanges, s.kept, s.keptBytes, s.lowestIdleExcess = changes, map[uint64]keepReason{}, 0, 0
		s.shortage.plan, s.shortage.plannedLive = nil, -1
	}
	s.forgetReleasedPoints()
	for g := range s.node.Groups() {
		if err := g.measureSharedBodies(); err != nil {
			return err
		}
	}
	full := s.node.DiskFull()
	low := s.followDisk(full)
	s.outdatedSegment = s.node.OutdatedSegment()
	if full {
		s.journalLimit = LeastSegments * s.o.SegmentBytes
		if busy, err := s.makeRoom(ctx); busy || err != nil {
			return err
		}
		return s.enforceJournalLimit(ctx, full)
	}
	s.journalLimit = s.maxJournalBytes
	if err := s.enforceJournalLimit(ctx, full); err != nil {
		return err
	}
	if err := s.dropDeadSegments(); err != nil {
		return err
	}
	if low {
		if busy, err := s.makeRoom(ctx); busy || err != nil {
			return err
		}
	}
	if !s.node.Idle() {
		return nil
	}
	return s.shrinkIdleJournal(ctx)
}

// enforceJournalLimit compacts the logs past the old segments, relocates the live bodies of sparse segments, drops
// those segments, and deletes dead relocated bodies. It does nothing until enough has accumulated. On a disk that is
// nearly full, it acts only for the sake of segments that are too old.
func (s *relocator) enforceJournalLimit(ctx context.Context, full bool) error {
	stats := s.journal.Stats()
	fresh := stats.Bytes - s.keptBytes - s.journalLimit // in old segments that were not weighed yet
	dead := s.excessBytes()
	s.lowestExcess = min(s.lowestExcess, dead)
	step := s.journalLimit / relocateShare
	stale := !full && dead > s.lowestExcess+step
	aged := !stats.Oldest.IsZero() && time.Since(stats.Oldest) > s.o.SegmentAge &&
		time.Since(s.agedAt) > s.o.SegmentAge/agedShare
	if aged {
		s.agedAt = time.Now()
	}
	if (full || fresh < step) && !stale && !aged && s.outdatedSegment == 0 {
		return nil
	}
	s.retryUnreadableIfDue()
	if stale {
		s.forgetKept(halfLive)
	}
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

// retryUnreadableIfDue forgets, every retryEvery, which segments had a body that could not be read.
func (s *relocator) retryUnreadableIfDue() {
	if time.Since(s.retriedAt) > retryEvery {
		s.retriedAt = time.Now()
		s.forgetKept(unreadable)
	}
}

// forgetKept makes the relocator weigh the segments again that it has kept for a given reason.
func (s *relocator) forgetKept(why keepReason) {
	for _, segment := range s.journal.Closed() {
		if s.kept[segment.Number] == why {
			s.forgetSegment(&segment)
		}
	}
}

// keepSegment records that a segment stays.
func (s *relocator) keepSegment(segment *journal.Segment, why keepReason) {
	s.forgetSegment(segment)
	s.kept[segment.Number] = why
	s.keptBytes += segment.Bytes
}

// forgetSegment removes a segment from the kept ones, if it is among them.
func (s *relocator) forgetSegment(segment *journal.Segment) {
	if s.kept[segment.Number] != 0 {
		delete(s.kept, segment.Number)
		s.keptBytes -= segment.Bytes
	}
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
	var fresh, dead []journal.Segment
	for _, segment := range free {
		switch why := before[segment.Number]; {
		case why == unneeded:
			dead = append(dead, segment)
		case why == unreadable || why == halfLive && !s.isTooOld(&segment):
			s.keepSegment(&segment, why)
		default:
			fresh = append(fresh, segment)
		}
	}
	weighed, err := s.weighSegments(fresh)
	if err != nil {
		return err
	}
	var sparse []weighedSegment
	for _, w := range weighed {
		switch {
		case w.live == 0:
			dead = append(dead, w.Segment)
		case 2*w.live < w.Bytes || s.isTooOld(&w.Segment):
			sparse = append(sparse, w)
		default:
			s.keepSegment(&w.Segment, halfLive)
		}
	}
	// Drop the dead ones first, because relocating takes disk space.
	if err := s.dropSegments(dead); err != nil {
		return err
	}
	for len(sparse) > 0 && ctx.Err() == nil {
		n := countFitting(sparse, s.node.FreeBytes()/roomShare)
		if n == 0 {
			return nil // there is no space to relocate them; the next look finds them again
		}
		if isDiskTight(s.node) {
			n = countJoinable(sparse[:n], math.MaxInt64)
		}
		segments := make([]journal.Segment, n)
		for i := range segments {
			segments[i] = sparse[i].Segment
		}
		sparse = sparse[n:]
		if err := s.relocateThenDrop(ctx, segments); err != nil {
			return err
		}
	}
	return nil
}

// relocateThenDrop relocates the live bodies of segments, and drops those whose bodies could all be read.
func (s *relocator) relocateThenDrop(ctx context.Context, segments []journal.Segment) error {
	unread, err := s.relocateSegments(ctx, segments)
	if err != nil || ctx.Err() != nil {
		return err
	}
	var gone []journal.Segment
	for _, segment := range segments {
		if unread[segment.Number] {
			s.keepSegment(&segment, unreadable)
		} else {
			gone = append(gone, segment)
		}
	}
	return s.dropSegments(gone)
}

// weighedSegment is a segment with the size of its live bodies, and the disk space that these would take in bodies/.
type weighedSegment struct {
	journal.Segment
	live, relocatedBytes int64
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
func (s *relocator) dropSegments(segments []journal.Segment) error {
	numbers := make([]uint64, len(segments))
	for i := range segments {
		numbers[i] = segments[i].Number
		s.forgetSegment(&segments[i])
	}
	err := s.journal.Drop(numbers...)
	if !errors.Is(err, journal.ErrNoSpace) {
		return err
	}
	for i := range segments {
		s.keepSegment(&segments[i], unneeded)
	}
	return nil
}

// weighSegments measures the live bodies in each segment.
func (s *relocator) weighSegments(segments []journal.Segment) ([]weighedSegment, error) {
	weighed := make([]weighedSegment, len(segments))
	type part struct {
		journal.Run
		segment int
	}
	parts := map[uint16][]part{}
	for i := range segments {
		weighed[i].Segment = segments[i]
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
				w := &weighed[of[i].segment]
				w.live += int64(m.Length)
				w.relocatedBytes += storage.RelocatedSize(m.Length)
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return weighed, nil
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
