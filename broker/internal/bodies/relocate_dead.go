package bodies

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/raftlog/journal"
)

// The relocator looks for dead segments among the kept ones every deadEvery at most, and for at most 1/deadPart of the
// time.
const (
	deadEvery = 30 * time.Second
	deadPart  = 200
)

// deadSearch says when the relocator should look for dead segments.
type deadSearch struct {
	lastLive int64 // the size of the live bodies in the previous round
	wanted   bool  // that size has changed since the last search; one mailbox may grow while another drains
	next     time.Time
}

// dropDeadSegments drops the kept segments whose messages have all gone since they were weighed. It relocates nothing,
// so a backlog that is consumed in order is still written only once. A node without an old backlog keeps no segments.
func (s *relocator) dropDeadSegments() error {
	search, began, live := &s.deadSearch, time.Now(), s.LiveBytes()
	search.wanted = len(s.kept) > 0 && (search.wanted || live != search.lastLive)
	search.lastLive = live
	if !search.wanted || began.Before(search.next) {
		return nil
	}
	first := s.firstIndexes()
	kept := slices.DeleteFunc(s.journal.Closed(), func(segment journal.Segment) bool {
		return s.kept[segment.Number] == 0 || isReferenced(&segment, first)
	})
	weighed, err := s.weighSegments(kept)
	if err != nil {
		return err
	}
	search.wanted, search.next = false, began.Add(max(deadEvery, deadPart*time.Since(began)))
	var dead []journal.Segment
	for _, w := range weighed {
		if w.live == 0 {
			dead = append(dead, w.Segment)
		}
	}
	return s.dropSegments(dead)
}
