package api

import (
	"strings"
	"testing"
)

func TestStatusExplainsItsSummary(t *testing.T) {
	nodes := []StatusNode{{Node: "n1", State: "ok", Zone: "a"}, {Node: "n2", State: "unreachable"}}
	led := func(leaders ...string) (groups []StatusGroup) {
		for id, leader := range leaders {
			groups = append(groups, StatusGroup{Group: id, Leader: leader})
		}
		return groups
	}
	for want, d := range map[string]Status{
		"NO_QUORUM   cannot store messages in group(s) 2,3\n": {Health: "no_quorum", Groups: led("n1", "n1", "", "n2")},
		"NO_QUORUM   cannot store messages\n":                 {Health: "no_quorum", Groups: led("", "n1", "")},
		"NO_LEADER   cannot store messages\n":                 {Health: "no_leader", Groups: led("n1", "", "")},
		"CLOSED   cannot store messages\n":                    {Health: "closed", Groups: led("n1", "n1", "")},
		"(n1)\nn3 has no zone": {
			Stores: true, Nodes: []StatusNode{{Node: "n3", State: "ok"}},
			Zones: []StatusZone{{Name: "a", Nodes: []string{"n1"}}},
		},
	} {
		d.Nodes = append(d.Nodes, nodes...)
		if got := Text(d); !strings.Contains(got, want) || strings.Contains(got, "n2 has no zone") {
			t.Errorf("want %q in:\n%s", want, got)
		}
	}
}

func TestTimeLeftOfAllMoves(t *testing.T) {
	copying := GroupItem{Waiting: Waiting{DoneBytes: 100, TotalBytes: 300, LeftSeconds: 20}}
	for want, groups := range map[string][]GroupItem{
		"4 move(s) with 1.2 kB to go":              {{}},
		"4 move(s) with 1.2 kB to go, about 110 s": {copying},
		"4 move(s) with 1.2 kB to go, about 50 s":  {copying, copying},
	} {
		if got := (NodeList{MovesLeft: 4, BytesLeft: 1200, Groups: groups}).Remaining(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
