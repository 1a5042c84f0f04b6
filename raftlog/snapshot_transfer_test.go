package raftlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/raftlog/journal"
)

// A member that nobody waited for learns that it needs a seed. It goes on from the state that it gets, and from nothing
// else. Until then, the others keep the entries that come after that state.
func TestSeedOfWhatWasCut(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestNet(t, 0)
		var lacking atomic.Int32
		c.tune = func(o *Options) { o.CacheBytes, o.Lacking = 1, func(uint16) { lacking.Add(1) } }
		c.start(testNodes...)
		defer func() { c.stop(testNodes...) }()
		var want []string
		proposeTo := func(names ...string) {
			for range 10 {
				want = append(want, fmt.Sprint(len(want)))
				c.propose(0, want[len(want)-1], names...)
			}
		}
		proposeTo()
		c.agree(0)
		away := c.nodes[c.others(c.leader(0).name)[0]]
		left := c.others(away.name)
		c.crash(away.name)
		cut := func(waitFor func(string) bool) {
			for _, name := range left {
				n := c.nodes[name]
				n.machines[0].flush()
				first, _ := n.groups[0].Needed(context.Background(), waitFor)
				must(t, n.groups[0].Cut(first))
			}
		}
		proposeTo(left...)
		c.agree(0, left...)
		cut(func(node string) bool { return node != away.name })
		if lacking.Load() > 0 {
			t.Fatal("somebody lacks something already")
		}
		// The leader may still try to send entries that it read before the cut.
		time.Sleep(linkConnectTimeout + time.Second)
		c.start(away.name)
		c.until("the member knows what it lacks", func() bool { return lacking.Load() > 0 })
		if got := len(away.machines[0].texts()); got > 10 {
			t.Fatalf("it has %d entries without a seed", got)
		}

		// This is what the broker does: no group runs, the state comes from another node, and the log begins after it.
		c.crash(away.name)
		donor := c.nodes[left[0]].machines[0]
		state := &memMachine{applied: donor.Applied(), durable: donor.Applied(), entries: slices.Clone(donor.entries)}
		h, err := NewHost(c.options(away))
		must(t, err)
		h.Stand(map[uint16]uint64{0: state.durable.Index})
		proposeTo(left...)
		c.agree(0, left...)
		cut(everybody)
		must(t, h.Close())
		away.machines[0] = state
		must(t, GoOnBehind(away.logs[0], state.durable.Index, state.durable.Term))
		start := time.Now()
		c.start(away.name)
		if got := c.agree(0); !slices.Equal(got, want) {
			t.Errorf("with a seed it has %d entries, want %d", len(got), len(want))
		}
		if took := time.Since(start); took > 5*time.Second {
			t.Errorf("its leader went on after %v", took)
		}
	})
}

func TestSeedQuestions(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestNet(t, 0)
		c.tune = func(o *Options) {
			if o.Node == "n1" {
				o.ServePeer = func(node string, question []byte) ([]byte, error) {
					if len(question) == 0 {
						return nil, errors.New("no question")
					}
					return append([]byte(node+" asks "), question...), nil
				}
			}
		}
		c.start(testNodes...)
		defer c.stop(testNodes...)
		h := c.nodes["n2"].host
		b, err := h.CallPeer(t.Context(), "n1", []byte("this"))
		if string(b) != "n2 asks this" {
			t.Errorf("the answer is %q, %v", b, err)
		}
		for node, q := range map[string][]byte{"n1": nil, "n3": []byte("this")} {
			if b, err := h.CallPeer(t.Context(), node, q); !errors.Is(err, ErrNotFound) {
				t.Errorf("%s answers %q with %q, %v", node, q, b, err)
			}
		}
		if _, err := h.CallPeer(t.Context(), "n9", []byte("this")); err == nil || errors.Is(err, ErrNotFound) {
			t.Errorf("nobody answers with %v", err)
		}
	})
}

// takesSeed gives a node that does not run the state of another one.
func (n *testNode) takesSeed(t *testing.T, of *testNode) {
	t.Helper()
	applied := of.machines[0].Applied()
	n.machines[0] = &memMachine{applied: applied, durable: applied, entries: slices.Clone(of.machines[0].entries)}
	must(t, GoOnBehind(n.logs[0], applied.Index, applied.Term))
}

// The first entry that a node gets after a seed comes from a leader that crashes before any other node has it. The next
// leader has another entry at that index.
func TestFirstEntryBehindASeedIsNotCommitted(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestNet(t, 0)
		c.start(testNodes...)
		defer func() { c.stop(testNodes...) }()
		c.propose(0, "before")
		c.agree(0)
		lead := c.leader(0)
		rest := c.others(lead.name)
		has, lacks := c.nodes[rest[0]], c.nodes[rest[1]]
		c.crash(has.name)
		c.propose(0, "meanwhile", lead.name, lacks.name)
		c.agree(0, lead.name, lacks.name)
		has.takesSeed(t, lead)
		c.start(has.name)
		c.until("a leader of the node with the seed", func() bool { return has.groups[0].State().Leader != "" })

		c.net.cut(lacks.name, testNodes...)
		release := lead.logs[0].stall()
		lead.groups[0].Propose([]byte("lost"))
		c.until("the entry on a follower's disk", func() bool { return has.logs[0].has("lost") })
		time.Sleep(testTimeout)
		c.powerCut(lead.name, release)
		c.net.cut(has.name, testNodes...)
		c.start(lead.name)
		c.propose(0, "after", lead.name, lacks.name)
		c.net.heal()
		if got := c.agree(0); !slices.Equal(got, []string{"before", "meanwhile", "after"}) {
			t.Errorf("applied %q", got)
		}
	})
}

// A member comes back with every entry up to where the log of a seeded leader begins. It needs no seed, because no
// entry was cut.
func TestSeededLeaderGoesOnBehindItsState(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestNet(t, 0)
		var lacking atomic.Int32
		c.tune = func(o *Options) { o.CacheBytes, o.Lacking = 1, func(uint16) { lacking.Add(1) } }
		c.start(testNodes...)
		defer func() { c.stop(testNodes...) }()
		c.propose(0, "before")
		c.agree(0)
		lead := c.leader(0)
		rest := c.others(lead.name)
		seeded, short := c.nodes[rest[0]], c.nodes[rest[1]]
		c.crash(seeded.name)
		c.propose(0, "meanwhile", lead.name, short.name)
		c.agree(0, lead.name, short.name)
		seeded.takesSeed(t, lead)
		c.start(seeded.name)
		c.until("a leader of the node with the seed", func() bool { return seeded.groups[0].State().Leader != "" })

		c.crash(short.name)
		c.propose(0, "while it is away", lead.name, seeded.name)
		c.agree(0, lead.name, seeded.name)
		seeded.machines[0].flush()
		c.stop(seeded.name)
		c.start(seeded.name)
		c.propose(0, "more", lead.name, seeded.name)
		c.agree(0, lead.name, seeded.name)
		c.crash(lead.name)
		c.start(short.name)
		if got := c.agree(0, seeded.name, short.name); len(got) != 4 || lacking.Load() > 0 {
			t.Errorf("applied %q, and %d times something is said to lack", got, lacking.Load())
		}
		c.start(lead.name)
		c.agree(0)
	})
}

// Entries after the new state that this node has acknowledged stay in its log. Entries that cannot belong to it are
// removed.
func TestGoOnBehind(t *testing.T) {
	log := func(first, last, term uint64) *memLog {
		l := &memLog{base: first}
		for i := first; i <= last; i++ {
			l.entries = append(l.entries, journal.Entry{Index: i, Term: term})
		}
		return l
	}
	for _, test := range []struct {
		name        string
		log         *memLog
		index, term uint64
		first, last uint64 // of the log afterwards; 0 and 0 if it is refused
	}{
		{"a log that ends before", log(3, 8, 2), 20, 5, 20, 20},
		{"no log", &memLog{}, 20, 5, 20, 20},
		{"a log that goes on", log(3, 30, 2), 20, 2, 3, 30},
		{"a log of another leader", log(3, 30, 2), 20, 5, 20, 20},
		{"a log that begins later", log(30, 40, 2), 20, 2, 0, 0},
		{"a log that begins right behind",
			&memLog{base: 21, baseTerm: 2, entries: log(21, 30, 2).entries}, 20, 2, 21, 30},
		{"a log after another seed that ended later", log(21, 30, 2), 20, 2, 0, 0},
	} {
		last := test.log.LastIndex()
		err := GoOnBehind(test.log, test.index, test.term)
		if test.first == 0 {
			if !errors.Is(err, ErrDamaged) || test.log.LastIndex() != last {
				t.Errorf("%s: it ends at %d and not at %d, %v", test.name, test.log.LastIndex(), last, err)
			}
			continue
		}
		if err != nil || test.log.FirstIndex() != test.first || test.log.LastIndex() != test.last {
			t.Errorf("%s: from %d to %d, %v", test.name, test.log.FirstIndex(), test.log.LastIndex(), err)
		}
		if term, err := test.log.TermOf(test.index); err != nil || term != test.term {
			t.Errorf("%s: the state's last entry has term %d, %v", test.name, term, err)
		}
	}
}

// An entry at the index where the leader's log begins is not the leader's entry if its term is another.
func TestFirstEntryOfAnotherTerm(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestNet(t, 0)
		c.start(testNodes...)
		defer c.stop(testNodes...)
		c.propose(0, "a")
		c.agree(0)
		lead := c.leader(0)
		follower := c.nodes[c.others(lead.name)[0]]
		defer follower.machines[0].stall()() // the entry is only in the log: what is applied is always the leader's
		c.propose(0, "b")
		at := lead.groups[0].Status()
		c.until("the entry at the follower", func() bool { return follower.logs[0].LastIndex() == at.Last })
		time.Sleep(testTimeout) // it learns of the commit
		for term, want := range map[uint64]hasEntry{at.Term: true, at.Term + 1: false} {
			if has, err := follower.groups[0].answerInstall(lead.name,
				installRequest{at.Last, term}); has != want || err != nil {
				t.Errorf("an entry of term %d for one of term %d: %v, %v", at.Term, term, has, err)
			}
		}
	})
}

// Raft ends the replication to a removed replica, and its heartbeats, only when InstallSnapshot has returned.
func TestLeaderStopsWaitingForAReplacedReplica(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestNet(t, 0)
		c.start(testNodes...)
		defer func() { c.stop(testNodes...) }()
		c.propose(0, "entry")
		c.agree(0)
		leader := c.leader(0).groups[0]
		lost := c.others(c.leader(0).name)[0]
		c.crash(lost)

		replica := leader.findVoter(lost)
		term, _ := leader.leader()
		var returned atomic.Bool
		go func() {
			defer returned.Store(true)
			if leader.transport.awaitFollowerEntry(replica.ID, replica.Address, term, installRequest{1, 1}) == nil {
				t.Error("a node that is down has the entry")
			}
		}()
		time.Sleep(20 * testTimeout)
		if returned.Load() {
			t.Fatal("the leader has stopped waiting for a member")
		}
		must(t, leader.raft.RemoveServer(replica.ID, 0, 0).Error())
		c.until("the leader stops waiting", returned.Load)
	})
}
