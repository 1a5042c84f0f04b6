package restore

import (
	"testing"

	"github.com/sealmq/sealmq/internal/backup"
)

func TestNodesOfARestore(t *testing.T) {
	shaped := func(members ...backup.Member) *backup.Setup {
		return &backup.Setup{Shape: &backup.Shape{Members: members}}
	}
	at := func(node, host string) backup.Member {
		return backup.Member{Node: node, Peer: host + ":9", Client: host + ":1"}
	}
	for name, c := range map[string]struct {
		setup *backup.Setup
		nodes int // 0 if they are refused
		warns bool
	}{
		"level 3":        {nil, 1, false},
		"level 4":        {&backup.Setup{Nodes: []backup.NodeSetup{{Node: "n1"}}}, 1, false},
		"level 4, grown": {&backup.Setup{Silent: []string{"n1", "n2"}}, 1, true},
		"same":           {shaped(at("n1", "a")), 1, false},
		"moved":          {shaped(at("n1", "b")), 1, true},
		"grown":          {shaped(at("n1", "a"), at("n2", "b")), 2, true},
		"none":           {shaped(), 0, false},
		"twice":          {shaped(at("n1", "a"), at("n1", "b")), 0, false},
		"path":           {shaped(at("../n1", "a")), 0, false},
		"path after =":   {shaped(at("n1=../x", "a")), 0, false},
		"quote":          {shaped(at("n1", "a\"\n")), 0, false},
	} {
		members, warning, err := chooseNodes(&backup.Kit{Members: []string{"n1=a:1"}}, &backup.Summary{Setup: c.setup})
		if len(members) != c.nodes || (err != nil) != (c.nodes == 0) || (warning != "") != c.warns {
			t.Errorf("%s: %v, %q, %v", name, members, warning, err)
		}
	}
}
