package bodies

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/raftlog/journal"
)

// Segments beyond the journal's size are old. So are those that were begun too long ago, however small the journal is.
func TestWhichSegmentsAreOld(t *testing.T) {
	s := &relocator{journalLimit: 25, Service: New(nil, Options{})}
	for _, test := range []struct {
		ages []time.Duration // ages of segments that have 10 bytes each
		old  int
	}{
		{nil, 0}, {[]time.Duration{3, 2}, 0}, {[]time.Duration{5, 4, 3, 2}, 2},
		{[]time.Duration{segmentAge + 1, 2}, 1}, {[]time.Duration{segmentAge + 2, segmentAge + 1}, 2},
	} {
		var closed []journal.Segment
		for i, age := range test.ages {
			closed = append(closed, journal.Segment{Number: uint64(i + 1), Bytes: 10, Made: time.Now().Add(-age)})
		}
		if old := s.oldSegments(closed); len(old) != test.old {
			t.Errorf("of ages %v: %d are old, want %d", test.ages, len(old), test.old)
		}
	}
}

func TestOnlySparseSegmentsAreRelocated(t *testing.T) {
	for name, test := range map[string]struct {
		keepEvery int
		outdated  bool
		relocates bool
	}{
		"a backlog stays in the journal":          {keepEvery: 1},
		"a few live messages are relocated":       {keepEvery: 8, relocates: true},
		"a backlog with an old data key is moved": {keepEvery: 1, outdated: true, relocates: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := startFakeNode(t)
				n.send(96, test.keepEvery)
				before := n.journal.Closed()
				if test.outdated {
					n.outdated = before[0].Number
				}
				n.must(n.service.ReclaimSpace(t.Context()))
				synctest.Wait() // The journal releases dropped segments in the background.
				dropped := n.journal.Closed()[0].Number != before[0].Number
				if relocated := n.group.relocatedBytes > 0; dropped != test.relocates || relocated != test.relocates {
					t.Errorf("the oldest segment is dropped: %v; bodies are relocated: %v", dropped, relocated)
				}
				if found := n.checkDisk(); found.Missing > 0 || found.Messages != int64(96/test.keepEvery) {
					t.Errorf("%d of %d bodies are missing", found.Missing, found.Messages)
				}
			})
		})
	}
}
