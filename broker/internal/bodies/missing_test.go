package bodies

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/raftlog"
)

func TestOthersGoFirst(t *testing.T) {
	// Members in their order: whole, lacking bodies, full, away, and this node.
	for members, want := range map[string]bool{
		"w*l": false, "wl*": true, "ww*": false, "wa*": false, "wf*": false, "*wl": false,
		"wl*ll": false, "wll*l": true, "wwll*": true, "wal*l": false, "wall*": true, "wwlw*": false,
	} {
		var all []membership.MemberStatus
		for _, c := range members {
			m := membership.MemberStatus{Reachable: c != 'a', Full: c == 'f'}
			m.Node = string(c)
			if c != 'w' {
				m.Lacks = membership.LacksBodies
			}
			all = append(all, m)
		}
		if got := mustYieldToOthers("*", all); got != want {
			t.Errorf("%s: got %v", members, got)
		}
	}
}

func TestBodiesThatACheckMissesAreFetched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startFakeNode(t)
		n.send(32, 1)
		n.loseSegments()
		if found := n.checkDisk(); found.Missing == 0 || int64(len(found.Places)) != found.Missing {
			t.Fatalf("the check misses %d bodies, and lists %d", found.Missing, len(found.Places))
		}
		n.must(n.group.fetchMissingRound(t.Context()))
		if found := n.checkDisk(); found.Missing > 0 || n.group.MayLackBodies() || n.openGroup().MayLackBodies() {
			t.Errorf("after a round: %+v", found)
		}
	})
}

// A move may go on without a body only if every holder has denied having it, and has done so twice.
func TestABodyIsLostAfterTwoDenials(t *testing.T) {
	for name, test := range map[string]struct {
		replies []error // in one pass after the other
		lost    bool
	}{
		"one denial":          {[]error{raftlog.ErrDenied}, false},
		"two denials":         {[]error{raftlog.ErrDenied, raftlog.ErrDenied}, true},
		"no reply":            {[]error{context.DeadlineExceeded, context.DeadlineExceeded}, false},
		"no reply in between": {[]error{raftlog.ErrDenied, context.DeadlineExceeded, raftlog.ErrDenied}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := startFakeNode(t)
				n.send(32, 1)
				n.loseSegments()
				n.checkDisk()
				for _, n.fetchErr = range test.replies {
					n.must(n.group.fetchMissingRound(t.Context()))
					time.Sleep(n.group.missing.retryDelay)
				}
				if lost := n.group.HasObtainableBodies(); lost != test.lost {
					t.Errorf("the missing bodies count as lost: %v", lost)
				}
				if !n.openGroup().MayLackBodies() {
					t.Error("a restart would forget the missing bodies")
				}
			})
		})
	}
}
