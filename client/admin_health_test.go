package client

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
			{Leader: "n1", Commit: 1e6, Applied: map[string]uint64{"n1": 1e6, "n2": 1e6, "n3": 1e6}},
		}}
		for _, node := range []string{"n1", "n2", "n3"} {
			s.Nodes = append(s.Nodes, NodeStatus{Node: node, State: "ok", Info: &wire.NodeInfo{Peers: []wire.PeerInfo{
				{Node: "n1", Connected: true}, {Node: "n2", Connected: true}, {Node: "n3", Connected: true},
			}}})
		}
		test.change(s)
		s.judge([]*wire.ClusterStatusReply{{Node: "n1", Groups: []wire.GroupStatus{{Leader: "n1"}}}})
		if s.Health != test.health || s.CanLose != test.canLose {
			t.Errorf("%s: %s, can lose %d", name, s.Health, s.CanLose)
		}
	}
}
