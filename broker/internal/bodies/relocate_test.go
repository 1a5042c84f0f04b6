package bodies

import (
	"testing"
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
