package raftlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// appendAfter returns an AppendEntries of n entries that follow entry prev.
func appendAfter(prev uint64, n int) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{Term: 5, PrevLogEntry: prev, PrevLogTerm: 5,
		Entries: entriesOf(prev, make([]int, n)...)}
}

func begin(t *testing.T, f raft.AppendPipeline, args *raft.AppendEntriesRequest) {
	t.Helper()
	if _, err := f.AppendEntries(args, &raft.AppendEntriesResponse{}); err != nil {
		t.Fatal(err)
	}
}

// Raft gets AppendEntries in the order in which they were sent, with or without entries. The sender gets the answers in
// that order, whatever order they arrive in.
func TestFlowKeepsTheOrder(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		_, n1, n2 := barePair(t)
		defer n1.host.Close()
		defer n2.host.Close()
		f, err := n1.AppendEntriesPipeline("n2", "n2:1")
		must(t, err)
		defer f.Close()
		for range 20 {
			for i := range uint64(4) {
				begin(t, f, appendAfter(10+i, 1))
			}
			begin(t, f, appendAfter(14, 0))
			synctest.Wait()
			var rpcs []raft.RPC
			for i := range uint64(5) {
				rpc := <-n2.Consumer()
				if got := rpc.Command.(*raft.AppendEntriesRequest).PrevLogEntry; got != 10+i {
					t.Fatalf("entry %d came when it was the turn of %d", got+1, 11+i)
				}
				rpcs = append(rpcs, rpc)
			}
			for i := range rpcs {
				rpcs[4-i].Respond(&raft.AppendEntriesResponse{Success: true}, nil)
				synctest.Wait()
			}
			for i := range uint64(5) {
				if a := <-f.Consumer(); a.Request().PrevLogEntry != 10+i || !a.Response().Success || a.Error() != nil {
					t.Fatalf("answer %d is %+v", i, a.Response())
				}
			}
		}
	})
}

// The commit index of a request in a flow does not pass the request's entries.
func TestFlowCommitsWhatItCarries(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		_, n1, n2 := barePair(t)
		defer n1.host.Close()
		defer n2.host.Close()
		f, err := n1.AppendEntriesPipeline("n2", "n2:1")
		must(t, err)
		defer f.Close()
		args := appendAfter(10, 2)
		args.LeaderCommitIndex = 50
		begin(t, f, args)
		select {
		case rpc := <-n2.Consumer():
			if a := rpc.Command.(*raft.AppendEntriesRequest); a.LeaderCommitIndex != 12 {
				t.Errorf("entries up to 12 came with commit index %d", a.LeaderCommitIndex)
			}
		case <-time.After(testTimeout):
			t.Error("the request was not taken")
		}
	})
}

// A follower that refuses or is lost ends the flow, and also the wait for room in it. Raft then sends one request at a
// time.
func TestFlowEndsAtTheFirstFailure(t *testing.T) {
	for name, fail := range map[string]func(c *testNet, rpc raft.RPC){
		"refused": func(_ *testNet, rpc raft.RPC) {
			rpc.Respond(&raft.AppendEntriesResponse{Term: 5, LastLog: 3}, nil)
		},
		"lost": func(c *testNet, _ raft.RPC) { c.net.cut("n2", "n1") },
	} {
		inBubble(t, func(t *testing.T) {
			c, n1, n2 := barePair(t)
			defer n1.host.Close()
			defer n2.host.Close()
			f, err := n1.AppendEntriesPipeline("n2", "n2:1")
			must(t, err)
			for i := range uint64(appendSlots) {
				begin(t, f, appendAfter(10+i, 1))
			}
			blocked := make(chan error, 1)
			go func() {
				_, err := f.AppendEntries(appendAfter(50, 1), &raft.AppendEntriesResponse{})
				blocked <- err
			}()
			synctest.Wait()
			select {
			case err := <-blocked:
				t.Fatalf("%s: %d are under way and another was let in: %v", name, appendSlots, err)
			default:
			}
			fail(c, <-n2.Consumer())
			if name == "refused" {
				if a := <-f.Consumer(); a.Response().Success || a.Response().LastLog != 3 {
					t.Errorf("answer %+v", a.Response())
				}
			}
			if err := <-blocked; !errors.Is(err, errClosed) {
				t.Errorf("%s: who waited for room: %v", name, err)
			}
			if _, err := f.AppendEntries(appendAfter(10, 1), nil); !errors.Is(err, errClosed) {
				t.Errorf("%s: afterwards: %v", name, err)
			}
			select {
			case a := <-f.Consumer():
				// An answer would count as a sign of life.
				t.Errorf("%s: still came %+v", name, a.Response())
			case <-time.After(time.Minute):
			}
			must(t, f.Close())
			for _, l := range []*link{n1.host.peers["n2"].bulk, n1.host.peers["n2"].control} {
				if len(l.calls) != 0 {
					t.Errorf("%s: %d requests are still on the books", name, len(l.calls))
				}
			}
		})
	}
}

// A follower accepts entries while earlier ones are being written to its disk. It acknowledges none before it is
// durable.
func TestFollowerTakesEntriesWhileItWrites(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestNet(t, 0)
		c.start(testNodes...)
		defer c.stop(testNodes...)
		c.propose(0, "before")
		c.agree(0)
		lead := c.leader(0)
		rest := c.others(lead.name)
		slow := c.nodes[rest[0]]
		c.net.cut(rest[1], testNodes...)
		defer c.net.heal()
		c.propose(0, "the follower is no longer spare")
		release := slow.logs[0].stall()
		defer release()
		var under []*Proposal
		for _, text := range []string{"a", "b", "c"} {
			under = append(under, lead.groups[0].Propose([]byte(text)))
			synctest.Wait()
		}
		if got, want := slow.groups[0].raft.LastIndex(), lead.groups[0].raft.LastIndex(); got != want {
			t.Errorf("the follower has taken entries up to %d of %d", got, want)
		}
		for i, p := range under {
			select {
			case <-p.Done():
				t.Errorf("entry %d was answered before a majority had it on disk", i)
			default:
			}
		}
		release()
		for _, p := range under {
			if _, _, _, err := p.Wait(t.Context()); err != nil {
				t.Error(err)
			}
		}
	})
}

// Raft keeps whole entries in memory, so a follower and its machine get what they lack a few entries at a time.
func TestFewEntriesGoTogether(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestNet(t, 0)
		c.start(testNodes...)
		defer func() { c.stop(testNodes...) }()
		c.propose(0, "before")
		c.agree(0)
		away := c.others(c.leader(0).name)[0]
		c.stop(away)
		for i := range 40 {
			c.propose(0, fmt.Sprint(i), c.others(away)...)
		}
		c.start(away)
		c.agree(0)
		if most := slices.Max(c.nodes[away].machines[0].runs); most > 8 {
			t.Errorf("%d entries came at once", most)
		}
	})
}

// Raft calls the flow once for everything that has come since the last call, but a request carries only a part of it.
// The flow sends the rest at once, and does not wait for the next call.
func TestFlowSendsAllThatThereIs(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestNet(t, 0)
		c.start(testNodes...)
		defer c.stop(testNodes...)
		defer c.net.heal()
		c.propose(0, "before")
		c.agree(0)
		time.Sleep(time.Second)
		lead := c.leader(0)
		start := time.Now()
		var under []*Proposal
		for i := range 10 * maxEntriesPerAppend {
			under = append(under, lead.groups[0].Propose([]byte{byte(i)}))
		}
		for _, p := range under {
			_, _, _, err := p.Wait(t.Context())
			must(t, err)
		}
		if took := time.Since(start); took > testTimeout/20 {
			t.Errorf("a burst took %v", took)
		}

		// A follower whose disk hung for a while soon has everything: the other follower may be lost next.
		rest := c.others(lead.name)
		release := c.nodes[rest[0]].logs[0].stall()
		for i := range 500 {
			_, _, _, err := lead.groups[0].Propose([]byte{byte(i)}).Wait(t.Context())
			must(t, err)
			time.Sleep(time.Millisecond)
		}
		release()
		time.Sleep(testTimeout / 5)
		c.net.cut(rest[1], testNodes...)
		start = time.Now()
		_, _, _, err := lead.groups[0].Propose([]byte("after")).Wait(t.Context())
		must(t, err)
		if took := time.Since(start); took > testTimeout/20 {
			t.Errorf("with a follower that had been behind, an entry took %v", took)
		}
	})
}

// A follower whose disk hangs does not answer, though its Raft does. A leader that has only such followers steps down,
// and its proposals are answered.
func TestLeaderOfHungFollowersStepsDown(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestNet(t, 0)
		c.start(testNodes...)
		defer c.stop(testNodes...)
		c.propose(0, "before")
		c.agree(0)
		lead := c.leader(0)
		for _, name := range c.others(lead.name) {
			defer c.nodes[name].logs[0].stall()()
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*testTimeout)
		defer cancel()
		if _, _, _, err := lead.groups[0].Propose([]byte("stuck")).Wait(ctx); !errors.Is(err, ErrLeadershipLost) {
			t.Error(err)
		}
	})
}

// Even if requests of all groups wait for one disk, their connection is still read. Otherwise it would be closed as
// silent.
func TestHungDiskKeepsItsConnection(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		groups := []uint16{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11}
		c := newTestNet(t, groups...)
		c.prefer = make(map[uint16]string)
		for _, g := range groups {
			c.prefer[g] = "n1"
		}
		c.start(testNodes...)
		defer c.stop(testNodes...)
		for _, g := range groups {
			c.propose(g, "before")
			c.agree(g)
			defer c.nodes["n3"].logs[g].stall()()
		}
		link := c.nodes["n1"].host.peers["n3"].bulk
		before, _ := link.currentConn()
		for range appendSlots + 1 {
			for _, g := range groups {
				c.propose(g, "x", "n1", "n2")
			}
		}
		time.Sleep(link.silence * 3 / 2)
		if now, _ := link.currentConn(); now != before {
			t.Errorf("it was closed: %v", before.cause)
		}
	})
}

// An idle leader tells a follower once what is committed, and once more if the connection is another one.
func TestFlowDoesNotRepeatItself(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestNet(t, 0)
		c.start(testNodes...)
		defer c.stop(testNodes...)
		c.propose(0, "a")
		c.agree(0)
		leader := c.leader(0)
		follower := c.others(leader.name)[0]
		requests := func() uint64 {
			time.Sleep(2 * testTimeout)
			l := leader.host.findPeer(follower).bulk
			l.mu.Lock()
			defer l.mu.Unlock()
			return l.id
		}
		if before, after := requests(), requests(); after != before {
			t.Errorf("%d requests in an idle group", after-before)
		}
		began := time.Now()
		if c.propose(0, "b"); time.Since(began) > 0 {
			t.Errorf("the first entry after a rest waited for %v", time.Since(began))
		}
		requests()
		c.crash(follower)
		c.start(follower)
		c.agree(0)
	})
}
