package bodies

import (
	"context"

	"github.com/sealmq/sealmq/broker/internal/membership"
)

// shrinkShare keeps the journal from being shrunk for less than 1/shrinkShare of a segment.
const shrinkShare = 8

// shrinkIdleJournal frees disk space on an idle node, by treating all closed segments as old. It keeps every entry that
// a member lacks, however long that member has been away, because space that nobody needs is not worth a snapshot.
func (s *relocator) shrinkIdleJournal(ctx context.Context) error {
	waste := s.excessWhenIdle()
	s.lowestIdleExcess = min(s.lowestIdleExcess, waste)
	if waste < s.lowestIdleExcess+s.o.SegmentBytes/shrinkShare || !s.allMembersComplete() {
		return nil
	}
	closed := s.journal.Closed()
	if _, err := s.compactLogsFor(ctx, closed, func(string) bool { return true }); err != nil || ctx.Err() != nil {
		return err
	}
	if live := s.LiveBytes(); live != s.weighedLive {
		s.weighedLive = live
		s.forgetKept(halfLive)
	}
	if err := s.relocateAndDrop(ctx, s.unreferencedSegments(s.journal.Closed())); err != nil {
		return err
	}
	if s.closedBytes()-s.keptBytes >= s.o.SegmentBytes/shrinkShare {
		return nil // the last entries of a log hold a segment, until the journal has written them again
	}
	for g := range s.node.Groups() {
		if err := g.sweepRelocated(ctx); err != nil {
			return err
		}
	}
	s.lowestIdleExcess = s.excessWhenIdle()
	return nil
}

// excessWhenIdle returns by how much closed segments and relocated bodies exceed twice the live bytes.
func (s *relocator) excessWhenIdle() int64 {
	stored := s.closedBytes()
	for g := range s.node.Groups() {
		stored += g.relocatedBytes
	}
	return max(stored-2*s.LiveBytes(), 0)
}

// closedBytes returns the total size of the journal's closed segments.
func (s *relocator) closedBytes() int64 { return s.journal.Stats().ClosedBytes }

// allMembersComplete reports whether every member can be reached and lacks nothing.
func (s *Service) allMembersComplete() bool {
	for _, m := range s.node.MemberStatuses() {
		if !m.Reachable || m.Lacks != membership.LacksNothing {
			return false
		}
	}
	return true
}
