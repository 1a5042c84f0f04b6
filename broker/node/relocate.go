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
	// relocateLook is how often the relocator looks whether there is something to do.
	relocateLook = time.Second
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
	// tellEvery is how often the log says, at most, that the journal keeps what another node lacks.
	tellEvery = time.Minute
	// missedAfter is how long a node may be silent before it counts as away. That is the time of a few reports.
	missedAfter = 4 * time.Second
	// retryEvery is how often the node tries again to read bodies that no node could give. Other nodes may be back by
	// then.
	retryEvery = 5 * time.Minute
)

// relocator keeps the journal and the relocated bodies within their sizes.
type relocator struct {
	node       *Node
	segmentAge time.Duration
	changes    uint64 // of the placer, when the kept segments were weighed
	outdated   uint64 // segments up to this one have a data key that is to be retired
	// journalBytes is how much of the journal does not count as old. It is less than usual while the disk is nearly
	// full.
	journalBytes int64
	// kept are old segments that were weighed and stay, and keptBytes is their size.
	kept      map[uint64]staying
	keptBytes int64
	deadBytes int64 // what dead returned after the last sweep, or less if it has returned less since
	// wasteBytes is the same for waste and shrink, and weighedLive is how much was live when shrink last weighed.
	wasteBytes, weighedLive int64
	// When the relocator last looked at segments that are too old, when it last tried unreadable ones again, and when
	// it last logged that the journal keeps what another node lacks.
	aged, retried, told time.Time
}

// staying says why an old segment stays.
type staying int

const (
	halfLive   staying = iota + 1
	unreadable         // it has a live body that no reachable node can read
	unneeded           // nothing needs it, but there was no disk space to record that it goes
)

func newRelocator(n *Node) relocator {
	return relocator{node: n, segmentAge: cmp.Or(n.o.Testing.SegmentAge, segmentAge)}
}

// run relocates and restores bodies as long as the node runs.
func (s *relocator) run(ctx context.Context) {
	for began := time.Now(); ctx.Err() == nil; {
		if time.Since(began) < relocateLook && background.NextBeat(ctx, relocateLook) != nil { // else a look is overdue
			return
		}
		began = time.Now()
		err := s.tend(ctx)
		for g := range s.node.held() {
			if err == nil && ctx.Err() == nil {
				err = g.restore(ctx)
			}
		}
		if err != nil && ctx.Err() == nil {
			s.node.fatal(fmt.Errorf("relocating bodies: %w", err))
			return
		}
	}
}

// tend gives up what is not needed. No replica stops meanwhile, because its bodies would count as dead, and it may be
// started again.
func (s *relocator) tend(ctx context.Context) error {
	release, err := s.node.membership.Placer.LockReplicas(ctx)
	if err != nil {
		return nil
	}
	defer release()
	if changes := s.node.membership.Placer.Changes(); changes != s.changes {
		s.changes, s.kept, s.keptBytes, s.wasteBytes = changes, nil, 0, 0
	}
	s.forgetSpared()
	if err := s.look(ctx); err != nil || !s.node.idle.Load() {
		return err
	}
	return s.shrink(ctx)
}

// look relocates bodies, drops segments and sweeps, if there is enough to do.
func (s *relocator) look(ctx context.Context) error {
	for g := range s.node.held() {
		if err := g.weighShared(); err != nil {
			return err
		}
	}
	s.journalBytes = s.node.journalBytes
	if s.node.space.isFull(s.node.o.Node) {
		s.journalBytes = LeastSegments * s.node.o.JournalSegmentBytes // so that dead segments are dropped soon
	}
	s.outdated = s.node.keys.outdated.Load()
	stats := s.node.journal.Stats()
	fresh := stats.Bytes - s.keptBytes - s.journalBytes // in old segments that were not weighed yet
	dead := s.dead()
	s.deadBytes = min(s.deadBytes, dead)
	step := s.journalBytes / relocateShare
	stale := dead > s.deadBytes+step
	aged := !stats.Oldest.IsZero() && time.Since(stats.Oldest) > s.segmentAge &&
		time.Since(s.aged) > s.segmentAge/agedShare
	if aged {
		s.aged = time.Now()
	}
	if fresh < step && !stale && !aged && s.outdated == 0 {
		return nil
	}
	retry := time.Since(s.retried) > retryEvery
	if retry {
		s.retried = time.Now()
	}
	maps.DeleteFunc(s.kept, func(_ uint64, v staying) bool {
		return v == halfLive && stale || v == unreadable && retry
	})
	if err := s.cut(ctx, s.old(s.node.journal.Closed())); err != nil || ctx.Err() != nil {
		return err
	}
	if err := s.giveUp(ctx, s.free(s.old(s.node.journal.Closed()))); err != nil || !stale {
		return err
	}
	for g := range s.node.held() {
		if err := g.sweep(ctx); err != nil {
			return err
		}
	}
	s.deadBytes = s.dead()
	return nil
}

// dead returns by how much old segments and relocated bodies exceed twice the live bytes. An eighth of their size is
// allowed on top.
func (s *relocator) dead() int64 {
	kept, live := s.keptBytes, int64(0)
	for g := range s.node.held() {
		kept, live = kept+g.relocatedBytes, live+int64(g.liveBytes())
	}
	return max(kept-kept/8-2*live, 0)
}

// old returns the segments that are not among the newest ones, or are too old.
func (s *relocator) old(closed []journal.Segment) []journal.Segment {
	n, newer := len(closed), int64(0)
	for n > 0 && newer+closed[n-1].Bytes <= s.journalBytes && !s.tooOld(&closed[n-1]) {
		n--
		newer += closed[n].Bytes
	}
	return closed[:n]
}

// tooOld reports whether a segment has to go however much of it is live.
func (s *relocator) tooOld(segment *journal.Segment) bool {
	return s.outdated > 0 && segment.Number <= s.outdated || time.Since(segment.Made) > s.segmentAge
}

// giveUp drops those segments of which less than half is live, or that are too old, after relocating their live bodies.
// No log may need any of the segments.
func (s *relocator) giveUp(ctx context.Context, free []journal.Segment) error {
	before := s.kept
	s.kept, s.keptBytes = map[uint64]staying{}, 0
	keep := func(segment *journal.Segment, why staying) {
		s.kept[segment.Number] = why
		s.keptBytes += segment.Bytes
	}
	var fresh, dead []journal.Segment
	for _, segment := range free {
		switch why := before[segment.Number]; {
		case why == unneeded:
			dead = append(dead, segment)
		case why == unreadable || why == halfLive && !s.tooOld(&segment):
			keep(&segment, why)
		default:
			fresh = append(fresh, segment)
		}
	}
	live, err := s.weigh(fresh)
	if err != nil {
		return err
	}
	var sparse []weighed
	for i, segment := range fresh {
		switch {
		case live[i] == 0:
			dead = append(dead, segment)
		case 2*live[i] < segment.Bytes || s.tooOld(&segment):
			sparse = append(sparse, weighed{segment, live[i]})
		default:
			keep(&segment, halfLive)
		}
	}
	// Drop the dead ones first, because relocating takes disk space.
	if err := s.drop(dead, keep); err != nil {
		return err
	}
	for len(sparse) > 0 && ctx.Err() == nil {
		n := portion(sparse, s.node.space.disk().free/4)
		if n == 0 {
			return nil // there is no space to relocate them; the next look finds them again
		}
		segments := make([]journal.Segment, n)
		for i := range segments {
			segments[i] = sparse[i].Segment
		}
		sparse = sparse[n:]
		unread, err := s.relocate(ctx, segments)
		if err != nil || ctx.Err() != nil {
			return err
		}
		gone := slices.DeleteFunc(segments, func(segment journal.Segment) bool {
			if unread[segment.Number] {
				keep(&segment, unreadable)
			}
			return unread[segment.Number]
		})
		if err := s.drop(gone, keep); err != nil {
			return err
		}
	}
	return nil
}

// weighed is a segment with its live bytes.
type weighed struct {
	journal.Segment
	live int64
}

// portion returns how many segments are relocated before they are dropped. Relocating a segment takes disk space, and
// dropping it then gives more back.
func portion(sparse []weighed, roomBytes int64) (n int) {
	left := min(roomBytes, relocateAtOnce)
	for n < len(sparse) && sparse[n].live <= left {
		left -= sparse[n].live
		n++
	}
	return n
}

// drop drops segments. If there is no disk space to record that, they are dropped at the next look.
func (s *relocator) drop(segments []journal.Segment, keep func(*journal.Segment, staying)) error {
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

// cut cuts the logs of all groups behind old segments, as far as nobody needs their entries.
func (s *relocator) cut(ctx context.Context, old []journal.Segment) error {
	lacking, err := s.cutFor(ctx, old, s.waitFor(old))
	if lacking != "" && ctx.Err() == nil && time.Since(s.told) > tellEvery {
		s.told = time.Now()
		s.node.log.Warn("journal exceeds its size limit because it retains entries for a lagging node", "node", lacking)
	}
	return err
}

// cutFor is cut for the nodes that waitFor names. It returns one that lacks entries of the segments, if there is any.
func (s *relocator) cutFor(
	ctx context.Context, old []journal.Segment, waitFor func(node string) bool,
) (lacking string, err error) {
	last := map[uint16]uint64{}
	for i := range old {
		for _, r := range old[i].Runs {
			last[r.Group] = r.Last
		}
	}
	if err := s.flushFor(ctx, last); err != nil {
		return "", err
	}
	var all sync.WaitGroup
	var mu sync.Mutex
	for g := range s.node.groups() {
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
			if err := g.cut(min(needed, last[g.id]+1)); err != nil {
				s.node.repeated.Error("log compaction failed", "group", g.id, "err", err)
			}
		})
	}
	all.Wait()
	return lacking, nil
}

// waitFor returns a function that says for which nodes entries are kept. For a node that is away, they are kept for
// journal.grace, unless the disk is nearly full, or the old segments that logs still need are larger than the journal's
// size. For a node that is not away, they are kept unless both are true. A node that lacks entries that were cut needs
// a snapshot. A node whose disk hangs counts as away.
func (s *relocator) waitFor(old []journal.Segment) func(node string) bool {
	held, first := int64(0), s.firstIndexes()
	for i := range old {
		if needed(&old[i], first) {
			held += old[i].Bytes
		}
	}
	much, full := held > s.node.journalBytes, s.node.space.isFull(s.node.o.Node)
	return func(node string) bool {
		heard := s.node.lastAtWork(node)
		if heard.Before(s.node.opened) {
			heard = s.node.opened
		}
		away := time.Since(heard)
		return away < missedAfter && !(full && much) || away < s.node.o.JournalGrace && !full && !much
	}
}

// flushFor flushes the stores if they do not durably have everything from the entries up to last. Otherwise a restart
// would have to replay some of these entries, and they could not be cut.
func (s *relocator) flushFor(ctx context.Context, last map[uint16]uint64) error {
	for g := range s.node.groups() {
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

// free returns the segments that no log has entries in. If there are others, the journal writes the last entries of
// idle groups again into a newer segment, so that these groups soon need no old one.
func (s *relocator) free(old []journal.Segment) (free []journal.Segment) {
	first := s.firstIndexes()
	for i := range old {
		if !needed(&old[i], first) {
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
		if first[id], _ = log.Base(); s.node.stores.Absent(id) && log.LastIndex() == 0 {
			first[id] = math.MaxUint64
		}
	}
	return first
}

// needed reports whether a log has entries in a segment.
func needed(segment *journal.Segment, first map[uint16]uint64) bool {
	return slices.ContainsFunc(segment.Runs, func(r journal.Run) bool { return r.Last >= first[r.Group] })
}

// weigh returns how many live bytes are in each segment.
func (s *relocator) weigh(segments []journal.Segment) (live []int64, err error) {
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
	for g := range s.node.held() {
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

// relocate writes the live bodies of segments to bodies/ and makes them durable. It returns the segments with a body
// that cannot be read.
func (s *relocator) relocate(ctx context.Context, segments []journal.Segment) (unread map[uint64]bool, err error) {
	unread = map[uint64]bool{}
	for g := range s.node.held() {
		var runs []segmentRun
		for _, segment := range segments {
			for _, r := range segment.Runs {
				if r.Group == g.id {
					runs = append(runs, segmentRun{r, segment.Number})
				}
			}
		}
		for len(runs) > 0 {
			n := adjacent(runs)
			if err := g.relocate(ctx, runs[:n], unread); err != nil || ctx.Err() != nil {
				return nil, err
			}
			runs = runs[n:]
		}
	}
	return unread, s.node.stores.FlushOne(storage.Bodies)
}
