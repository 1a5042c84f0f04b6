package backups

import (
	"testing"

	"github.com/sealmq/sealmq/internal/backup"
)

// Each backup of a day finds a few more bodies waiting.
func TestObjectsFollowTheBacklog(t *testing.T) {
	for name, arrivals := range map[string]func(run int64) int64{
		"steady":    func(int64) int64 { return 3000 },
		"shrinking": func(run int64) int64 { return 9000 - run },
		"uneven":    func(run int64) int64 { return 100 + run*run%7919 },
	} {
		var objects []stretch
		var backlog, written int64
		for run := range int64(8640) {
			backlog += arrivals(run)
			objects = mergeStretches(append(objects, stretch{uint64(run), uint64(run + 1), arrivals(run), nil}))
			end := uint64(0)
			for i := range objects {
				s := &objects[i]
				if s.kept == nil {
					written += s.liveBytes
					s.kept = new(backup.Object)
				}
				if s.from != end {
					t.Fatalf("%s: a stretch begins at %d instead of %d", name, s.from, end)
				}
				end = s.to
			}
			if int64(len(objects)) > backlog/smallStretch+16 {
				t.Fatalf("%s: backup %d has %d objects for %d bytes", name, run, len(objects), backlog)
			}
		}
		if written > 10*backlog {
			t.Errorf("%s: %d bytes were written for %d", name, written, backlog)
		}
	}
}
