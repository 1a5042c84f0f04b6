package raftlog

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

// sketch reads a configuration such as "A B c": a capital is a voter. The nodes in silent are connected, but lag.
func sketch(config, silent string) (servers []raft.Server, seen map[string]replicaStatus) {
	seen = map[string]replicaStatus{}
	for word := range strings.FieldsSeq(config) {
		s := raft.Server{ID: raft.ServerID(strings.ToLower(word)), Suffrage: raft.Nonvoter}
		if string(s.ID) != word {
			s.Suffrage = raft.Voter
		}
		servers = append(servers, s)
		seen[nodeOf(s.ID)] = replicaStatus{string(s.ID), !strings.Contains(silent, nodeOf(s.ID))}
	}
	return servers, seen
}

func wantedOf(text string) (w Wanted) {
	for word := range strings.FieldsSeq(text) {
		if node := strings.ToLower(word); node != word {
			w.Voters = append(w.Voters, node)
		} else {
			w.Learners = append(w.Learners, node)
		}
	}
	return w
}

func TestNextChange(t *testing.T) {
	for _, c := range []struct {
		why, config, wanted, silent, connects string
		want                                  change
	}{
		{"nothing to do", "A B C d", "A B C d", "", "", change{}},
		{"a learner has left", "A B C d", "A B C", "", "", change{changeRemove, "d"}},
		{"a node that is not connected is not added", "A", "A B", "", "", change{}},
		{"a new node is a learner first", "A", "A B", "", "b#1", change{changeAdd, "b#1"}},
		{"a later replica replaces", "A B#1 C", "A B C", "", "b#2", change{changeAdd, "b#2"}},
		{"an earlier replica does not", "A B#2 C", "A B C", "", "b#1", change{}},
		{"a learner that lags gets no vote", "A b", "A B", "b", "", change{}},
		{"a learner that is current does", "A b c", "A B C", "b", "", change{changePromote, "c"}},
		{"a healthy voter stays until its successor votes", "A B C d", "A B c D", "", "", change{changePromote, "d"}},
		{"and then goes", "A B C D", "A B c D", "", "", change{changeDemote, "c"}},
		{"but not while a voter lags", "A B C D", "A B c D", "b", "", change{}},
		{"no fourth voter beside a dead one", "A B C d", "A B c D", "b", "", change{}},
		{"a silent voter goes before its successor votes", "A B C d", "A B c D", "c", "", change{changeDemote, "c"}},
		{"but only if the successor is current", "A B C d", "A B c D", "cd", "", change{}},
		{"or if none is wanted", "A B C", "A B c", "c", "", change{changeDemote, "c"}},
		{"silent voters go first", "A B C D E", "A B C d e", "e", "", change{changeDemote, "e"}},
		{"a voter is added beside a dead one", "A B C d E", "A B C D E", "b", "", change{changePromote, "d"}},
		{"the leader hands over", "A B C D", "a B C D", "", "", change{changeHandOver, "b"}},
		{"as the last one", "A B C D E", "a b C D E", "", "", change{changeDemote, "b"}},
	} {
		servers, seen := sketch(c.config, c.silent)
		if c.connects != "" {
			seen[nodeOf(c.connects)] = replicaStatus{replica: c.connects}
		}
		if got := nextChange(servers, "a", wantedOf(c.wanted), seen); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.why, got, c.want)
		}
	}
}

// Whatever is wanted and whichever nodes lag, no change costs the quorum. Once none lags, the goal is reached.
func TestChangesKeepTheQuorumAndEnd(t *testing.T) {
	nodes := strings.Split("abcdefg", "")
	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 0))
		servers, _ := sketch("A B C", "")
		leader, w := "a", Wanted{}
		for step := range 80 {
			seen := map[string]replicaStatus{}
			if step < 40 && step%8 == 0 {
				rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
				voters := 1 + rng.IntN(5)
				w = Wanted{slices.Clone(nodes[:voters]), slices.Clone(nodes[voters : voters+rng.IntN(3)])}
			}
			for _, node := range nodes {
				seen[node] = replicaStatus{node, node == leader || step >= 40 || rng.IntN(4) > 0}
			}
			quorum := func() bool {
				margin := 0
				for _, s := range servers {
					if s.Suffrage == raft.Voter && seen[string(s.ID)].current {
						margin++
					} else if s.Suffrage == raft.Voter {
						margin--
					}
				}
				return margin > 0
			}
			c := nextChange(servers, leader, w, seen)
			i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == c.replica })
			switch c.kind {
			case changeRemove:
				servers = slices.Delete(servers, i, i+1)
			case changeAdd:
				servers = append(servers, raft.Server{ID: c.replica, Suffrage: raft.Nonvoter})
			case changeDemote:
				servers[i].Suffrage = raft.Nonvoter
			case changePromote:
				servers[i].Suffrage = raft.Voter
			case changeHandOver:
				leader = string(c.replica)
			}
			if c.kind >= changeDemote && !quorum() || c.kind == changeDemote && string(c.replica) == leader {
				t.Fatalf("seed %d: %+v leaves %v with %v", seed, c, servers, seen)
			}
		}
		for _, s := range servers {
			if len(servers) != len(w.Voters)+len(w.Learners) || !w.has(string(s.ID)) ||
				(s.Suffrage == raft.Voter) != slices.Contains(w.Voters, string(s.ID)) {
				t.Fatalf("seed %d: %v instead of %+v", seed, servers, w)
			}
		}
	}
}
