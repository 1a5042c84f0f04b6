package bodies

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// While the disk is nearly full, sends are refused, and the usual rule that half of a segment must be dead would keep
// them refused for too long. The relocator then weighs all closed segments and all files of bodies/. It drops the dead
// segments at once, and rewrites the others in steps, the emptiest first, until sends resume or little is left to gain.
// A step writes at most half of the free space.
//
// The same steps keep sends from being refused while space is low, which is less than lowFactor times the minimum. A
// rewrite costs as much as is live, and more of that dies the longer it waits. So the share that must be dead falls
// with the free space, from a half to 1/gainShare shortly before the disk is full.

const (
	// gainShare is the limit of what is worth rewriting: 1/gainShare of a segment or file must be dead.
	gainShare = 32
	// runFileBytes is about the space that two new files need besides their rows. Relocating adjacent segments adds
	// them for each group.
	runFileBytes = 6 << 10
	// weighPause is how many times as long as a weighing the relocator waits before the next one. If no message has
	// gone since, it waits quietPause times longer still.
	weighPause, quietPause = 3, 10
	// lowFactor is how many times its minimum of free space a disk should have.
	lowFactor = 2
	// deathShare is how much must die on a disk that is only low before it is weighed again without quietPause:
	// 1/deathShare of its minimum of free space.
	deathShare = 16
	// workingSegments is the free space that the journal's spares must leave, so that any segment can be relocated.
	workingSegments = 2
)

// Progress says how a node gets on with making room on a disk that is nearly full. The sizes are in bytes.
type Progress struct {
	Freed   int64 // since the disk became full
	Pending int64 // space that the node is going to free, if it is needed
	// Consume is the size of the messages whose removal lets sends resume, even if they are spread evenly among the
	// others. It is 0 if Pending is enough.
	Consume int64
}

// Progress returns the progress of making room. It returns nil if the disk is not full, or has not been weighed yet.
func (s *Service) Progress() *Progress { return s.progress.Load() }

// shortage is the state of the relocator while the disk is low or nearly full.
type shortage struct {
	isFull bool

	plan []candidate // the emptiest first
	// plannedLive is the size of the live bodies when the plan was made, or -1 if the relocator has freed space since
	// and the plan is used up. pause is the least time between two plans.
	plannedLive int64
	plannedDead int64 // the result of countDeadBytes then
	plannedAt   time.Time
	pause       time.Duration

	pinnedBytes int64     // dead bytes in segments that a log still needs
	freedAt     time.Time // when the last step ended that freed space
	freedBytes  int64
	// rewritten has the ranges that were rewritten. Their sizes are estimates, so a range could seem worth it for ever.
	rewritten map[storage.BodyRange]bool
}

// candidate is some adjacent segments, or a range of bodies/, that may be worth rewriting.
type candidate struct {
	segments    []journal.Segment
	bodies      *storage.BodyRange
	bytes, live int64 // the disk space that it takes before and after
}

// gain returns how much space rewriting the candidate frees.
func (c *candidate) gain() int64 { return c.bytes - c.live }

// isWorthRewriting reports whether enough of the candidate is dead.
func (c *candidate) isWorthRewriting() bool { return c.bytes > 0 && c.gain()*gainShare >= c.bytes }

// countJoinable returns how many of the first segments are adjacent, and fit into mostBytes together. The first one
// always counts.
func countJoinable(weighed []weighedSegment, mostBytes int64) int {
	bytes := weighed[0].Bytes
	for n := 1; n < len(weighed); n++ {
		bytes += weighed[n].Bytes
		if bytes > mostBytes || weighed[n].Number != weighed[n-1].Number+1 {
			return n
		}
	}
	return len(weighed)
}

// joinSegments returns the candidate for relocating adjacent segments together.
func joinSegments(weighed []weighedSegment) (c candidate) {
	groups := map[uint16]bool{}
	for _, w := range weighed {
		c.segments = append(c.segments, w.Segment)
		c.bytes += w.Bytes
		c.live += w.relocatedBytes
		for _, r := range w.Runs {
			groups[r.Group] = true
		}
	}
	c.live += int64(len(groups)) * runFileBytes
	return c
}

// followDisk tells the journal how much space there is, and reports whether that is low. It forgets the plan when the
// disk has become full or has ample space, and the progress when it is not full.
func (s *relocator) followDisk(full bool) (low bool) {
	free := s.node.FreeBytes()
	low = full || free < lowFactor*s.node.MinFreeBytes()
	if low {
		s.journal.SetLowSpace(free - workingSegments*s.o.SegmentBytes)
	} else {
		s.journal.SetAmpleSpace()
	}
	if !low || full && !s.shortage.isFull {
		s.shortage = shortage{}
	}
	s.shortage.isFull = full
	if !full {
		s.progress.Store(nil)
	}
	return low
}

// makeRoom takes one step towards enough free space. It reports whether the relocator is still freeing space.
func (s *relocator) makeRoom(ctx context.Context) (busy bool, err error) {
	// Files are deleted in the background, so the disk does not show the gain of a step at once.
	if time.Since(s.shortage.freedAt) < relocateInterval/2 {
		return true, nil
	}
	full, goal := s.shortage.isFull, s.chooseGoal()
	if goal.missingBytes <= 0 {
		return true, nil // The node is about to notice that.
	}
	freed, planned := int64(0), s.isPlanDue()
	if planned {
		freed, err = s.planRewrites(ctx)
	}
	if freed == 0 && err == nil {
		freed, err = s.rewriteEmptiest(ctx, goal)
	}
	if freed == 0 && err == nil && planned && full {
		err = s.freeRemainder(ctx)
	}
	if freed > 0 {
		s.shortage.freedAt = time.Now()
		s.shortage.freedBytes += freed
	}
	if freed > 0 && len(s.shortage.plan) == 0 && full {
		s.shortage.plannedLive = -1 // Candidates that were too large may fit now.
	}
	if full {
		s.publishProgress(goal.missingBytes, freed)
	}
	return freed > 0, err
}

// goal says what one step is to do.
type goal struct {
	missingBytes int64   // It ends when it has freed so much.
	keepBytes    int64   // It rewrites further candidates only if so much stays free meanwhile.
	deadShare    float64 // It leaves the candidates of which less is dead.
}

// chooseGoal returns the goal of the next step. On a disk that is only low, a step should not make it full.
func (s *relocator) chooseGoal() goal {
	if s.shortage.isFull {
		return goal{missingBytes: s.node.MissingBytes()}
	}
	free, least := s.node.FreeBytes(), s.node.MinFreeBytes()
	urgent, ample := least+least/4, lowFactor*least
	return goal{
		missingBytes: ample - free, keepBytes: least,
		deadShare: float64(free-urgent) / float64(ample-urgent) / 2,
	}
}

// roomBytes returns how much one step may write. The other half of the free space is for the logs and the stores.
func (s *relocator) roomBytes() int64 { return s.node.FreeBytes() / 2 }

// joinedBytes returns the size up to which adjacent segments are relocated together, because the new files would
// otherwise take up much of the gain.
func (s *relocator) joinedBytes() int64 {
	return min(gainShare*int64(s.o.Groups)*runFileBytes, s.roomBytes())
}

// isPlanDue reports whether the segments and files should be weighed again.
func (s *relocator) isPlanDue() bool {
	age := time.Since(s.shortage.plannedAt)
	if !s.shortage.isFull { // The live bytes change with every send, and most dead ones go without a plan.
		hasDied := s.countDeadBytes()-s.shortage.plannedDead > s.node.MinFreeBytes()/deathShare
		return hasDied && age >= s.shortage.pause || age >= quietPause*s.shortage.pause
	}
	if s.LiveBytes() != s.shortage.plannedLive {
		return age >= s.shortage.pause
	}
	// A lagging node may have caught up, or another program may have freed the space that a candidate needs.
	return len(s.shortage.plan) == 0 && age >= quietPause*s.shortage.pause
}

// countDeadBytes estimates how much of the journal and of bodies/ holds no live body.
func (s *relocator) countDeadBytes() int64 {
	stored := s.journal.Stats().Bytes
	for g := range s.node.Groups() {
		stored += g.relocatedBytes
	}
	return stored - s.LiveBytes()
}

// planRewrites compacts the logs, drops the dead segments, and lists the other segments and the ranges of bodies/ that
// are worth rewriting. It returns the size of the dropped segments.
func (s *relocator) planRewrites(ctx context.Context) (freed int64, err error) {
	if err := s.compactAllLogs(ctx); err != nil || ctx.Err() != nil {
		return 0, err
	}
	began := time.Now()
	s.shortage.plan, s.shortage.plannedLive = nil, s.LiveBytes()
	dead, err := s.planSegments()
	if err != nil {
		return 0, err
	}
	if err := s.dropSegments(dead); err != nil {
		return 0, err
	}
	for g := range s.node.Groups() {
		if err := s.planRanges(ctx, g); err != nil {
			return 0, err
		}
	}
	slices.SortStableFunc(s.shortage.plan, func(a, b candidate) int {
		return cmp.Compare(float64(a.live)/float64(a.bytes), float64(b.live)/float64(b.bytes))
	})
	s.shortage.plannedAt, s.shortage.plannedDead = time.Now(), s.countDeadBytes()
	s.shortage.pause = max(relocateInterval, weighPause*time.Since(began))
	for _, segment := range dead {
		if s.kept[segment.Number] != unneeded {
			freed += segment.Bytes
		}
	}
	return freed, nil
}

// compactAllLogs removes the entries of all closed segments from the logs, as far as no node needs them. The newest
// segments wait for a node that is away as if the disk had room. A node that only restarts, perhaps to get a larger
// disk, then needs no snapshot.
func (s *relocator) compactAllLogs(ctx context.Context) error {
	closed := s.journal.Closed()
	if err := s.compactLogs(ctx, s.oldSegments(closed)); err != nil || ctx.Err() != nil {
		return err
	}
	_, err := s.compactLogsFor(ctx, closed, func(node string) bool {
		return time.Since(s.node.LastHealthyAt(node)) < max(s.o.JournalGrace, awayAfter)
	})
	return err
}

// planSegments adds the segments that are worth rewriting to the plan, and returns the dead ones.
func (s *relocator) planSegments() (dead []journal.Segment, err error) {
	first := s.firstIndexes()
	weighed, err := s.weighSegments(s.journal.Closed())
	if err != nil {
		return nil, err
	}
	s.retryUnreadableIfDue()
	s.shortage.pinnedBytes = 0
	var movable []weighedSegment
	for i, w := range weighed {
		switch {
		case isReferenced(&w.Segment, first):
			c := joinSegments(weighed[i : i+1])
			s.shortage.pinnedBytes += max(c.gain(), 0)
		case w.live == 0:
			dead = append(dead, w.Segment)
		case s.kept[w.Number] != unreadable:
			movable = append(movable, w)
		}
	}
	for most := s.joinedBytes(); len(movable) > 0; {
		n := countJoinable(movable, most)
		if c := joinSegments(movable[:n]); c.isWorthRewriting() {
			s.shortage.plan = append(s.shortage.plan, c)
		}
		movable = movable[n:]
	}
	return dead, nil
}

// planRanges adds the ranges of a group in bodies/ that are worth rewriting to the plan.
func (s *relocator) planRanges(ctx context.Context, g *Group) error {
	if err := g.replica.WriteOut(); err != nil {
		return err
	}
	ranges, err := s.stores.WeighBodies(ctx, g.id)
	if err != nil {
		return err
	}
	for i, r := range ranges {
		c := candidate{bodies: &ranges[i], bytes: r.Bytes, live: r.LiveBytes}
		if c.isWorthRewriting() && !s.shortage.rewritten[r] {
			s.shortage.plan = append(s.shortage.plan, c)
		}
	}
	return nil
}

// rewriteEmptiest rewrites the first candidates of the plan, until it has reached the goal or used up the room of a
// step. It discards those that cannot be rewritten at present. It returns about how much it has freed.
func (s *relocator) rewriteEmptiest(ctx context.Context, goal goal) (freed int64, err error) {
	room, written := s.roomBytes(), int64(0)
	for len(s.shortage.plan) > 0 && freed < goal.missingBytes && written < maxRelocateBytes && ctx.Err() == nil {
		c := s.shortage.plan[0]
		if float64(c.gain()) < goal.deadShare*float64(c.bytes) {
			break
		}
		cost := c.live
		if c.bodies != nil {
			cost, err = s.stores.RewriteBytes(c.bodies)
		}
		if err != nil || written > 0 && (written+cost > room || s.node.FreeBytes()-cost < goal.keepBytes) {
			break
		}
		s.shortage.plan = s.shortage.plan[1:]
		if cost > room || cost > gainShare*c.gain() || s.isOutdated(&c) {
			continue
		}
		written += cost
		s.node.ReleaseReserveFor(cost)
		done, err := s.rewriteCandidate(ctx, &c)
		if err != nil {
			return freed, err
		}
		if done {
			freed += c.gain()
		}
	}
	return freed, err
}

// isOutdated reports whether a segment of a candidate has been dropped since the plan was made.
func (s *relocator) isOutdated(c *candidate) bool {
	closed := s.journal.Closed()
	return slices.ContainsFunc(c.segments, func(planned journal.Segment) bool {
		return !slices.ContainsFunc(closed, func(now journal.Segment) bool { return now.Number == planned.Number })
	})
}

// rewriteCandidate rewrites a range, or relocates and drops segments. It reports whether all old files can go.
func (s *relocator) rewriteCandidate(ctx context.Context, c *candidate) (done bool, err error) {
	if c.bodies == nil {
		// Each candidate is relocated alone. A file with the bodies of two distant segments would overlap all files
		// between them, and Pebble would merge these.
		err := s.relocateThenDrop(ctx, c.segments)
		return !slices.ContainsFunc(c.segments, func(old journal.Segment) bool { return s.kept[old.Number] != 0 }), err
	}
	g, unpin := s.node.PinGroup(c.bodies.Group)
	defer unpin()
	if g == nil {
		return false, nil
	}
	if s.shortage.rewritten == nil {
		s.shortage.rewritten = map[storage.BodyRange]bool{}
	}
	s.shortage.rewritten[*c.bodies] = true
	return true, g.rewriteRange(ctx, c.bodies)
}

// freeRemainder frees the space that no plan covers: segments that only the last entries of idle groups hold, and
// deleted rows.
func (s *relocator) freeRemainder(ctx context.Context) error {
	room := s.roomBytes()
	if s.shortage.pinnedBytes >= s.o.SegmentBytes/shrinkShare && s.o.SegmentBytes <= room {
		s.node.ReleaseReserveFor(s.o.SegmentBytes)
		s.journal.Unpin()
		room -= s.o.SegmentBytes
	}
	return s.stores.Shrink(ctx, room/2)
}

// publishProgress updates the result of [Service.Progress], after a step that began with missingBytes and has freed
// freedBytes of them.
func (s *relocator) publishProgress(missingBytes, freedBytes int64) {
	p := &Progress{Freed: s.shortage.freedBytes}
	for i := range s.shortage.plan {
		p.Pending += s.shortage.plan[i].gain()
	}
	if short := missingBytes - freedBytes - p.Pending; short > 0 {
		// Dead bodies stay in the open segment, and in segments with too few of them. A segment also stays while its
		// live bodies do not fit into the room.
		segment := float64(s.o.SegmentBytes)
		overhead := float64(s.o.Groups*runFileBytes) / max(segment, float64(s.joinedBytes())-segment)
		stays := max(2.0/gainShare+overhead, 1-float64(s.roomBytes())/segment)
		p.Consume = short + s.o.SegmentBytes + int64(stays*float64(s.LiveBytes()))
	}
	s.progress.Store(p)
}
