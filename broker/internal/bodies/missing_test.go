package bodies

import (
	"testing"

	"github.com/sealmq/sealmq/broker/internal/membership"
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
		if got := othersGoFirst("*", all); got != want {
			t.Errorf("%s: got %v", members, got)
		}
	}
}
