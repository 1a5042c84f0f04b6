package node

import (
	"testing"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/raftlog"
)

func TestQuorumReadNeedsAMajorityInTheLeadersTerm(t *testing.T) {
	at := func(group uint16, replica string, term, index uint64, voters ...string) peerrpc.Witness {
		w := raftlog.Witness{Replica: replica, Term: term, Voters: voters}
		return peerrpc.Witness{Witness: w, Group: group, MailboxesIndex: index}
	}
	leader := at(1, "a", 5, 70, "a", "b", "c")
	for name, c := range map[string]struct {
		heard witnesses
		want  uint64 // 0 if no leader is confirmed
	}{
		"one follower":          {witnesses{at(1, "b", 5, 60), leader}, 70},
		"the only voter":        {witnesses{at(1, "a", 5, 70, "a")}, 70},
		"the leader alone":      {witnesses{leader}, 0},
		"no leader":             {witnesses{at(1, "b", 5, 60), at(1, "c", 5, 60)}, 0},
		"a later term":          {witnesses{leader, at(1, "b", 6, 60)}, 0},
		"another group":         {witnesses{leader, at(2, "b", 5, 60)}, 0},
		"a replica that is new": {witnesses{leader, at(1, "b#2", 5, 60)}, 0},
		"a learner":             {witnesses{leader, at(1, "d", 5, 60)}, 0},
		"half of four voters":   {witnesses{at(1, "a", 5, 70, "a", "b", "c", "d"), at(1, "b", 5, 60)}, 0},
		"a deposed leader":      {witnesses{leader, at(1, "b", 6, 80, "a", "b", "c"), at(1, "c", 6, 60)}, 80},
	} {
		if index, ok := c.heard.findConfirmedIndex(1); index != c.want || ok != (c.want != 0) {
			t.Errorf("%s: index %d, confirmed %t", name, index, ok)
		}
	}
}
