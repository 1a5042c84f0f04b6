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
	applied uint64 // the sum of the logs' applied indexes at the last search, or 0 to search again in any case
	next    time.Time
}

// dropDeadSegments drops the kept segments whose messages have all gone since they were weighed. It relocates nothing,
// so a backlog that is consumed in order is still written only once. A node without an old backlog keeps no segments.
func (s *relocator) dropDeadSegments() error {
	// The live bytes would not show that messages have gone, because one mailbox may grow while another drains.
	search, began, applied := &s.deadSearch, time.Now(), uint64(0)
	for log := range s.node.Logs() {
		applied += log.AppliedIndex()
	}
	if len(s.kept) == 0 || applied == search.applied || began.Before(search.next) {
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
	search.applied, search.next = applied, began.Add(max(deadEvery, deadPart*time.Since(began)))
	var dead []journal.Segment
	for _, w := range weighed {
		if w.live == 0 {
			dead = append(dead, w.Segment)
		}
	}
	return s.dropSegments(dead)
}
