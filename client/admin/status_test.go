package admin

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/wire"
)

// The node that sees the least trouble must not speak for the cluster.
func TestHealthOfNodesThatAllAnswer(t *testing.T) {
	for name, test := range map[string]struct {
		change  func(*Status)
		health  string
		canLose int
	}{
		"healthy":             {func(*Status) {}, HealthOK, 1},
		"a little behind":     {func(s *Status) { s.Groups[0].Applied["n3"] -= 100 }, HealthOK, 1},
		"far behind":          {func(s *Status) { s.Groups[0].Applied["n3"] = 5 }, HealthDegraded, 0},
		"followers are apart": {func(s *Status) { s.Nodes[1].Info.Peers[2].Connected = false }, HealthDegraded, 0},
		"certificate is due": {
			func(s *Status) { s.Nodes[1].CertificateEnds = time.Now().Add(time.Hour) }, HealthOK, 1,
		},
		"certificate expired": {
			func(s *Status) { s.Nodes[1].CertificateEnds = time.Now().Add(-time.Hour) }, HealthDegraded, 1,
		},
	} {
		s := &Status{Health: HealthOK, CanLose: 1, Groups: []GroupStatus{
			{Leader: "n1", Commit: 1e6, Applied: map[string]uint64{"n1": 1e6, "n2": 1e6, "n3": 1e6},
				Voters: []string{"n1", "n2", "n3"}, CanLose: 1},
		}}
		for _, node := range []string{"n1", "n2", "n3"} {
			s.Nodes = append(s.Nodes, NodeStatus{Node: node, State: "ok", Info: &wire.NodeInfo{Peers: []wire.PeerInfo{
				{Node: "n1", Connected: true}, {Node: "n2", Connected: true}, {Node: "n3", Connected: true},
			}}})
		}
		test.change(s)
		s.judgeStorage([]*wire.ClusterStatusReply{{Node: "n1", Groups: []wire.GroupStatus{{Leader: "n1"}}}})
		if s.Health != test.health || s.CanLose != test.canLose {
			t.Errorf("%s: %s, can lose %d", name, s.Health, s.CanLose)
		}
	}
}

// A node may not have heard the level of another.
func TestLevelsOfMixedNodes(t *testing.T) {
	// says is the level that each node knows, as far as the answering node has heard.
	answer := func(node string, says map[string]uint8, group uint8) *wire.ClusterStatusReply {
		r := &wire.ClusterStatusReply{Node: node, Health: wire.HealthOK}
		for _, name := range []string{"n1", "n2", "n3"} {
			n := wire.NodeStatus{Node: name, State: wire.NodeOK}
			if says[name] > 0 {
				n.SetLevel(says[name])
			}
			r.Nodes = append(r.Nodes, n)
		}
		g := wire.GroupStatus{Group: 1, Leader: "n1"}
		g.SetLevel(group)
		r.Groups = []wire.GroupStatus{g}
		return r
	}
	all, two := map[string]uint8{"n1": 8, "n2": 8, "n3": 8}, map[string]uint8{"n1": 8, "n2": 8}
	old := map[string]uint8{"n3": 7}
	type answers []*wire.ClusterStatusReply
	for name, test := range map[string]struct {
		answers
		levels   [3]int
		upgraded bool
	}{
		"one old":            {answers{answer("n1", two, 7), answer("n3", old, 7)}, [3]int{8, 8, 7}, false},
		"all new":            {answers{answer("n1", all, 7)}, [3]int{8, 8, 8}, false},
		"finished, one away": {answers{answer("n1", two, 8)}, [3]int{8, 8, 0}, true},
	} {
		s := mergeStatus(test.answers)
		for i, n := range s.Nodes {
			if n.Level != test.levels[i] {
				t.Errorf("%s: %s knows level %d, want %d", name, n.Node, n.Level, test.levels[i])
			}
		}
		if s.Upgraded() != test.upgraded {
			t.Errorf("%s: upgraded is %v", name, s.Upgraded())
		}
	}
}
