package raftlog

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// acrossHosts starts nodes with the default timeout, and returns their names.
func acrossHosts(t *testing.T, nodes int) (*testNet, []string) {
	c, names := newTestNet(t, 0, 1), slices.Clone(testNodes)
	for len(names) < nodes {
		name := fmt.Sprint("n", len(names)+1)
		names, c.members = append(names, name), append(c.members, Member{name, name + ":1", true})
		c.nodes[name] = &testNode{
			name: name, logs: map[uint16]*memLog{0: {}, 1: {}}, machines: map[uint16]*memMachine{0: {}, 1: {}},
		}
	}
	c.tune = func(o *Options) { o.Timeout = defaultTimeout }
	c.start(names...)
	t.Cleanup(func() {
		c.net.heal()
		c.stop(names...)
	})
	return c, names
}

// Times are virtual. Each loss of a leader takes one election, whether the followers' logs are equal or not.
func TestLostLeaderIsReplacedAtOnce(t *testing.T) {
	for _, tt := range []struct {
		name   string
		nodes  int
		lose   func(*memNet, string, ...string)
		within time.Duration
	}{
		{"dead", 3, (*memNet).cut, defaultTimeout / 8},
		// Among five, a pre-vote can go to a node that does not get the others. Its pledge must then lapse first.
		{"dead, of five", 5, (*memNet).cut, defaultTimeout / 4},
		{"hung", 3, (*memNet).freeze, defaultTimeout},
	} {
		t.Run(tt.name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				c, names := acrossHosts(t, tt.nodes)
				for round := range 8 {
					time.Sleep(3*defaultTimeout + rand.N(time.Second))
					old := c.leader(0, names...)
					rest := slices.DeleteFunc(slices.Clone(names), func(n string) bool { return n == old.name })
					if round%2 == 1 {
						tt.lose(c.net, old.name, rest[round/2%2]) // this one lacks the next entry
					}
					c.propose(0, "before", old.name)
					term, began := old.groups[0].Status().Term, time.Now()
					tt.lose(c.net, old.name, rest...)
					c.propose(0, "after", rest...)
					took, terms := time.Since(began), c.leader(0, rest...).groups[0].Status().Term-term
					if took > tt.within || terms != 1 {
						t.Errorf("round %d took %v and %d elections", round, took, terms)
					}
					c.net.heal()
				}
				if texts := c.agree(0, names...); len(texts) != 16 {
					t.Errorf("applied %q", texts)
				}
			})
		})
	}
}

// A follower may still ask for a pre-vote when the other one stands already. If it got it, they would split the votes.
func TestCandidateGrantsNoPreVote(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, _ := acrossHosts(t, 3)
		c.propose(0, "before")
		c.agree(0)
		old := c.leader(0)
		rest, before := c.others(old.name), old.groups[0].Status()
		first, second := c.nodes[rest[0]].groups[0], c.nodes[rest[1]].groups[0]
		defer c.nodes[rest[1]].logs[0].stall()() // its vote does not come
		c.net.cut(old.name, rest...)
		c.until("a candidate", func() bool { return first.Status().Term > before.Term })
		granted := func() bool {
			v := vote{term: before.Term + 1, lastIndex: before.Last, lastTerm: before.Term}
			return second.transport.sendVoteRequest(raft.ServerID(rest[0]), "", framePreVote, v, time.Second).granted
		}
		if granted() {
			t.Error("a candidate agrees that another one stands in its term")
		}
		c.until("the end of the pledge", granted)
	})
}

func TestRestartedLeaderIsReplacedAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, _ := acrossHosts(t, 3)
		c.propose(0, "before")
		// The restart takes no virtual time, so it must not fall on the instant of a heartbeat: a follower could not
		// tell which came first.
		time.Sleep(3*defaultTimeout + 7*time.Millisecond)
		old := c.leader(0)
		c.net.cut(old.name, testNodes...)
		for _, g := range old.groups {
			g.raft.Shutdown() // so that it takes no time to hand over, and is back before anybody dials
		}
		c.crash(old.name)
		began := time.Now()
		c.start(old.name)
		if c.propose(0, "after"); time.Since(began) > defaultTimeout/8 {
			t.Errorf("it took %v", time.Since(began))
		}
	})
}

func TestNoNeedlessElection(t *testing.T) {
	slow := func(c *testNet, leader string, names ...string) {
		for range 5 {
			for _, name := range names {
				time.AfterFunc(defaultTimeout*19/10, c.nodes[name].logs[0].stall())
			}
			p := c.nodes[leader].groups[0].Propose([]byte("slowly"))
			time.Sleep(2 * defaultTimeout)
			_, _, _, err := p.Wait(context.Background())
			must(c.t, err)
		}
	}
	inBubble(t, func(t *testing.T) {
		c, _ := acrossHosts(t, 3)
		c.propose(0, "first")
		leader := c.leader(0).name
		rest, term := c.others(leader), c.nodes[leader].groups[0].Status().Term
		// With instant dials, broken connections would be back before a follower could act on their loss.
		c.net.dialTime.Store(int64(defaultTimeout / 40))
		for name, fault := range map[string]func(){
			"one follower cannot reach the leader": func() { c.net.cut(leader, rest[0]) },
			"the other one cannot":                 func() { c.net.cut(leader, rest[1]) },
			"one follower does not hear it":        func() { c.net.freeze(leader, rest[0]) },
			"the other one does not":               func() { c.net.freeze(leader, rest[1]) },
			"a follower is cut off from all":       func() { c.net.cut(rest[0], testNodes...) },
			"all connections break once":           func() { c.net.reset(leader, rest...) },
			"the leader's disk is slow":            func() { slow(c, leader, leader) },
			"all disks are slow":                   func() { slow(c, leader, testNodes...) },
		} {
			fault()
			time.Sleep(4 * defaultTimeout)
			c.net.heal()
			time.Sleep(3 * defaultTimeout)
			for _, n := range c.nodes {
				if s := n.groups[0].Status(); s.Term != term || s.Leader != leader {
					t.Fatalf("%s: %s follows %q in term %d, after %s in %d",
						name, n.name, s.Leader, s.Term, leader, term)
				}
			}
		}
	})
}
