package raftlog

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// reseeding is a cluster with one group, whose nodes can come back as later replicas.
type reseeding struct {
	*testNet
	names    []string
	replicas map[string]string
	want     []string    // what was committed
	lacking  atomic.Bool // a node was told that it needs a seed
}

func newReseeding(t *testing.T, nodes int) *reseeding {
	c := &reseeding{testNet: newTestNet(t, 0), names: slices.Clone(testNodes), replicas: map[string]string{}}
	for len(c.names) < nodes {
		name := fmt.Sprint("n", len(c.names)+1)
		c.names, c.members = append(c.names, name), append(c.members, Member{name, name + ":1", true})
		c.nodes[name] = &testNode{name: name, logs: map[uint16]*memLog{0: {}}, machines: map[uint16]*memMachine{0: {}}}
	}
	c.prefer = map[uint16]string{0: "n1"}
	c.tune = func(o *Options) {
		o.Replica, o.Lacking = c.replicas[o.Node], func(uint16) { c.lacking.Store(true) }
	}
	c.start(c.names...)
	t.Cleanup(func() { c.stop(c.names...) })
	c.commit(c.names...)
	return c
}

// commit commits an entry among some nodes, and checks that they have all that was ever committed.
func (c *reseeding) commit(names ...string) {
	c.t.Helper()
	c.want = append(c.want, fmt.Sprint(len(c.want)))
	c.propose(0, c.want[len(c.want)-1], names...)
	if got := c.agree(0, names...); !slices.Equal(got, c.want) {
		c.t.Fatalf("%v have applied %q, want %q", names, got, c.want)
	}
}

// lose stops nodes, and waits until a leader that they have handed over to has stepped down.
func (c *reseeding) lose(names ...string) {
	c.stop(names...)
	time.Sleep(10 * testTimeout)
}

// seed gives a stopped node the state of a donor.
func (c *reseeding) seed(name, donor string) {
	n, from := c.nodes[name], c.nodes[donor].machines[0]
	at := from.Applied()
	n.machines[0] = &memMachine{applied: at, durable: at, entries: slices.Clone(from.entries)}
	must(c.t, GoOnBehind(n.logs[0], at.Index, at.Term))
}

// reseed is seed for a node that has lost its log, and becomes a later replica.
func (c *reseeding) reseed(name, donor string) {
	c.nodes[name].logs[0] = &memLog{}
	c.seed(name, donor)
	c.replicas[name] = Replica(name, uint64(time.Now().UnixMilli())+1)
}

// promote starts a reseeded node and waits until it has a vote.
func (c *reseeding) promote(name string) {
	c.t.Helper()
	c.start(name)
	c.until("a vote for "+name, c.nodes[name].groups[0].HasVote)
}

// promoteUnseenBy is promote with a node that stops when it knows the new replica as a non-voter.
func (c *reseeding) promoteUnseenBy(name, away string) {
	c.t.Helper()
	c.propose(0, "for the new replica to catch up with", "n1")
	c.want = append(c.want, "for the new replica to catch up with")
	release := c.nodes[name].machines[0].stall()
	c.start(name)
	c.until("a non-voter", func() bool {
		return slices.ContainsFunc(c.nodes[away].groups[0].raft.GetConfiguration().Configuration().Servers,
			func(s raft.Server) bool { return string(s.ID) == c.replicas[name] })
	})
	time.Sleep(testTimeout)
	c.stop(away)
	release()
	c.until("a vote for "+name, c.nodes[name].groups[0].HasVote)
}

// A bare majority runs, and one of it has missed that the only replicas that can win have become voters.
func TestElectionAfterMissedPromotion(t *testing.T) {
	for name, run := range map[string]func(*testing.T){
		"known as a non-voter": func(t *testing.T) {
			c := newReseeding(t, 3)
			c.stop("n3")
			c.reseed("n3", "n1")
			c.promoteUnseenBy("n3", "n2")
			c.commit("n1", "n3")
			c.lose("n1")
			c.start("n2")
			c.commit("n2", "n3")
		},
		"unknown": func(t *testing.T) {
			c := newReseeding(t, 5)
			c.stop("n2", "n5")
			c.reseed("n5", "n1")
			c.promote("n5")
			c.stop("n4")
			c.commit("n1", "n3", "n5")
			c.lose("n1", "n3")
			c.start("n2", "n4")
			c.commit("n2", "n4", "n5")
		},
		"two reseeds": func(t *testing.T) {
			c := newReseeding(t, 5)
			c.stop("n2")
			c.commit("n1", "n3", "n4", "n5")
			for _, name := range []string{"n4", "n5"} {
				c.stop(name)
				c.reseed(name, "n1")
				c.promote(name)
				c.commit("n1", "n3", "n4", "n5")
			}
			c.lose("n1", "n3")
			// The new replicas' logs begin after the end of n2's. So the leader that n2 elects tells it to take a seed.
			c.start("n2")
			c.until("a leader that n2 cannot follow", c.lacking.Load)
			c.stop("n2")
			c.seed("n2", "n5")
			c.start("n2")
			c.commit("n2", "n4", "n5")
		},
		"after a recover": func(t *testing.T) {
			c := newReseeding(t, 3)
			c.stop(c.names...)
			must(t, Recover(c.nodes["n1"].logs[0], "n1", c.members))
			c.start("n1")
			c.commit("n1")
			c.reseed("n2", "n1")
			c.promote("n2")
			c.reseed("n3", "n1")
			c.promoteUnseenBy("n3", "n2")
			c.commit("n1", "n3")
			c.lose("n1")
			c.start("n2")
			c.commit("n2", "n3")
		},
	} {
		t.Run(name, func(t *testing.T) { inBubble(t, run) })
	}
}

// Two nodes take their seeds at the same time, and the first to be admitted becomes the leader. The other one knows it
// only as the replica that it was before.
func TestAdmissionByLeaderThatTheSeedLacks(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newReseeding(t, 5)
		c.stop("n4", "n5")
		c.reseed("n4", "n1")
		c.reseed("n5", "n1")
		c.promote("n4")
		c.commit("n1", "n2", "n3", "n4")
		leader := c.leader(0, "n1", "n2", "n3").groups[0].raft
		must(t, leader.LeadershipTransferToServer(raft.ServerID(c.replicas["n4"]), "n4:1").Error())
		c.leader(0, "n4")
		c.promote("n5")
		c.commit(c.names...)
	})
}

// A voter refuses a candidate that it does not know unless the candidate's log is ahead, and one that was replaced
// whatever its log is. A refused candidate does not change the voter's term.
func TestCandidatesThatAreRefused(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newReseeding(t, 3)
		c.stop("n3")
		c.reseed("n3", "n1")
		c.promote("n3")
		c.commit(c.names...)
		c.stop(c.names...)
		c.start("n2")
		g := c.nodes["n2"].groups[0]
		index, term, _ := g.lastEntry()
		for _, tt := range []struct {
			name, candidate string
			index, term     uint64
			granted         bool
		}{
			{"replaced, ahead", "n3", index + 9, term + 1, false},
			{"unknown, equal", "n1#5", index, term, false},
			{"unknown, longer in an older term", "n1#5", index + 9, term - 1, false},
			{"unknown, shorter in a later term", "n1#5", index - 1, term + 1, true},
		} {
			before := g.raft.CurrentTerm()
			pre, err := g.answerPreVote(tt.candidate,
				&raft.RequestPreVoteRequest{Term: before + 2, LastLogIndex: tt.index, LastLogTerm: tt.term}, nil)
			must(t, err)
			vote, err := g.answerVote(tt.candidate,
				&raft.RequestVoteRequest{Term: before + 2, LastLogIndex: tt.index, LastLogTerm: tt.term}, nil)
			must(t, err)
			got := [3]bool{
				pre.(*raft.RequestPreVoteResponse).Granted, vote.(*raft.RequestVoteResponse).Granted,
				g.raft.CurrentTerm() != before,
			}
			if got != [3]bool{tt.granted, tt.granted, tt.granted} {
				t.Errorf("%s: pre-vote, vote and new term: %v", tt.name, got)
			}
		}
		// The vote was cast for that candidate, so no other gets one in the term.
		other, err := g.answerVote("n1#6",
			&raft.RequestVoteRequest{Term: g.raft.CurrentTerm(), LastLogIndex: index + 9, LastLogTerm: term + 1}, nil)
		if err != nil || other.(*raft.RequestVoteResponse).Granted {
			t.Errorf("a second candidate of the term gets %+v, %v", other, err)
		}
	})
}

// Lost nodes come back with a leader of a later term, and connect to a recovered node before its group has started and
// can tell that they were replaced. They must not overwrite its log.
func TestReplacedLeaderThatConnectsEarly(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newReseeding(t, 3)
		n1 := c.nodes["n1"]
		c.stop(c.names...)
		must(t, Recover(n1.logs[0], "n1", c.members))
		c.start("n1")
		c.commit("n1")
		c.stop("n1")
		for range 4 {
			c.start("n2", "n3")
			c.propose(0, "given up", "n2", "n3")
			c.stop("n2", "n3")
		}
		c.start("n2", "n3")
		lost := c.leader(0, "n2", "n3")

		var err error
		n1.host, err = NewHost(c.options(n1))
		must(t, err)
		time.Sleep(10 * testTimeout)
		n1.groups[0], err = n1.host.Start(0, n1.machines[0], nil)
		must(t, err)
		time.Sleep(time.Minute)
		lost.mu.Lock()
		if len(lost.fatal) == 0 || !errors.Is(lost.fatal[0], ErrReplaced) {
			t.Errorf("the replaced leader is told %v", lost.fatal)
		}
		lost.mu.Unlock()
		c.commit("n1")
	})
}
