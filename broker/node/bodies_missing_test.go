package node

import "testing"

func TestOthersGoFirst(t *testing.T) {
	// Members in their order: whole, lacking bodies, full, away, and this node.
	for members, want := range map[string]bool{
		"w*l": false, "wl*": true, "ww*": false, "wa*": false, "wf*": false, "*wl": false,
		"wl*ll": false, "wll*l": true, "wwll*": true, "wal*l": false, "wall*": true, "wwlw*": false,
	} {
		var all []MemberStatus
		for _, c := range members {
			m := MemberStatus{Member: Member{Node: string(c)}, Reachable: c != 'a', Full: c == 'f'}
			if c != 'w' {
				m.Lacks = LacksBodies
			}
			all = append(all, m)
		}
		if got := othersGoFirst("*", all); got != want {
			t.Errorf("%s: got %v", members, got)
		}
	}
}
