package journal

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
)

// restBytes is how much a resting journal keeps in spares. One spare of this size has room for all that Begin takes
// (half a segment), for the rest of the last flush, and for the entries that a new segment states again.
const restBytes = 4 * maxFlushBytes

// Rest frees the spare segments that a mostly idle journal does not need. The journal reserves them again
// automatically, at the latest when it starts its next segment.
func (j *Journal) Rest() {
	s := j.spares
	s.mu.Lock()
	begins := !s.resting
	s.resting, s.fillPause = true, 0
	s.mu.Unlock()
	if begins {
		s.signal()
	}
}

// SetLowSpace says that the disk is nearly full, or soon will be. The journal then keeps no more spares than it always
// reserves, so that dropping a segment frees its space. Until the next call, it adds spares of at most spareBytes.
func (j *Journal) SetLowSpace(spareBytes int64) { j.spares.setSpace(true, spareBytes) }

// SetAmpleSpace undoes [Journal.SetLowSpace].
func (j *Journal) SetAmpleSpace() { j.spares.setSpace(false, 0) }

func (s *spares) setSpace(isLow bool, spareBytes int64) {
	s.mu.Lock()
	changes := isLow != s.isSpaceLow || isLow && !s.mayAdd() && spareBytes >= s.o.SegmentBytes
	s.isSpaceLow, s.budgetBytes = isLow, spareBytes
	s.mu.Unlock()
	if changes {
		s.signal()
	}
}

// mayAdd reports whether the disk can afford another spare. The caller holds the lock.
func (s *spares) mayAdd() bool { return !s.isSpaceLow || s.budgetBytes >= s.o.SegmentBytes }

// claimSpare returns the number for another spare. It reports false if there are limit spares, or if the disk cannot
// afford another.
func (s *spares) claimSpare(limit func() int) (number uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.ready) >= limit() || !s.mayAdd() {
		return 0, false
	}
	s.budgetBytes -= s.o.SegmentBytes
	s.number++
	return s.number, true
}

// maxCount returns how many spares there may be. The caller holds the lock.
func (s *spares) maxCount() int {
	if s.isSpaceLow {
		return s.targetCount()
	}
	return s.keep
}

// targetCount returns how many spares there should be. The caller holds the lock.
func (s *spares) targetCount() int {
	if s.resting {
		return min(s.o.SpareSegments, s.countAtRest())
	}
	return s.o.SpareSegments
}

// countAtRest returns how many spare segments a resting journal needs to cover restBytes.
func (s *spares) countAtRest() int { return int((restBytes + s.o.SegmentBytes - 1) / s.o.SegmentBytes) }

// enoughForBegin reports whether the entries that Begin takes are certain to find space.
func (s *spares) enoughForBegin() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.ready) >= spareForBegin || s.resting && len(s.ready) >= s.countAtRest()
}

// removeSurplus removes the spares that are too many for a journal of this length, or for one that rests, filled ones
// last.
func (s *spares) removeSurplus() error {
	for {
		s.mu.Lock()
		if len(s.ready) <= s.targetCount() || !s.resting && len(s.ready) <= s.maxCount() {
			s.mu.Unlock()
			return nil
		}
		i := max(slices.IndexFunc(s.ready, func(r spare) bool { return !r.filled }), 0)
		r := s.ready[i]
		s.ready = slices.Delete(s.ready, i, i+1)
		s.mu.Unlock()
		if err := ignoreMissing(s.o.FS.Remove(s.o.path(r.name))); errors.Is(err, syscall.ENOSPC) || isFileBusy(err) {
			s.add(r)
			return nil
		} else if err != nil {
			return fmt.Errorf("removing a spare segment: %w", err)
		}
	}
}
