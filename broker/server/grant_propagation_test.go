package server

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/broker/node"
)

// TestPropagation checks that the answer to a change of grants waits for reachable nodes. The answer to a removal also
// waits for the others, until their grants are stale.
func TestPropagation(t *testing.T) {
	for _, x := range []struct {
		name    string
		reached func(passed time.Duration) []string
		away    func(passed time.Duration) []string
		stops   time.Duration // 0: never
		forAway bool
		from    time.Duration
		want    []string
		known   bool
	}{
		{"all know", nil, nil, 0, true, 0, nil, true},
		{"one is slow", until(time.Second, "n2"), nil, 0, false, time.Second, nil, true},
		{"one is too slow", until(time.Hour, "n2"), nil, 0, false, addWait, []string{"n2"}, true},
		{"one is away, and not waited for", nil, until(time.Hour, "n3"), 0, false, 0, []string{"n3"}, true},
		{"one is away", nil, until(time.Hour, "n3"), 0, true, removeWait, []string{"n3"}, true},
		{"one comes back", until(6*time.Second, "n2"), until(5*time.Second, "n3"), 0, true, 6 * time.Second, nil, true},
		{"the node stops", nil, until(time.Hour, "n3"), 3 * time.Second, true, 3 * time.Second, []string{"n3"}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			began, longest := time.Now(), addWait
			if x.forAway {
				longest = removeWait
			}
			s := propagation{
				behind: func() (reached, away []string) {
					if x.reached != nil {
						reached = x.reached(time.Since(began))
					}
					if x.away != nil {
						away = x.away(time.Since(began))
					}
					return reached, away
				},
				stops: func() bool { return x.stops > 0 && time.Since(began) >= x.stops },
			}
			late, known := s.wait(longest, x.forAway)
			took := time.Since(began)
			if removeWait <= node.FreshFor {
				t.Error("a removal is answered before nodes that are cut off know nothing")
			}
			if !slices.Equal(late, x.want) || known != x.known || took < x.from || took > x.from+maxPause {
				t.Errorf("%s: %v, %v after %v", x.name, late, known, took)
			}
		})
	}
}

func until(end time.Duration, node string) func(time.Duration) []string {
	return func(passed time.Duration) []string {
		if passed < end {
			return []string{node}
		}
		return nil
	}
}
