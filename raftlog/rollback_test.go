package raftlog

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// A reminder of another process is compared with what the log had at the start, one of this process with what it has
// now.
func TestRecall(t *testing.T) {
	now := [16]byte{1}
	for _, test := range []struct {
		name        string
		process     [16]byte
		reach       uint64
		began, then uint64
		has         bool
	}{
		{"nothing", [16]byte{}, 0, 10, 20, true},
		{"what it said before it ended", [16]byte{2}, 10, 10, 20, true},
		{"more than it had when it began", [16]byte{2}, 11, 10, 20, false},
		{"what it said in this process", now, 20, 10, 20, true},
		{"more than it has said", now, 21, 10, 20, false},
	} {
		var told error
		h := &Host{process: now, o: Options{
			Reach: func() (uint64, uint64) { return test.began, test.then }, Fatal: func(err error) { told = err },
		}}
		at, err := h.answerReminder(reminder{test.process, test.reach})
		ended := errors.Is(err, ErrForgotten) && errors.Is(told, ErrForgotten)
		if test.has && (err != nil || at != 20) || !test.has && !ended {
			t.Errorf("%s: %d, %v, told %v", test.name, at, err, told)
		}
	}
}

// A node comes back with less than it has told the others. It ends, and nobody follows it or counts its vote.
func TestOlderCopyIsFoundOut(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestNet(t, 0)
		began, now := map[string]*atomic.Uint64{}, map[string]*atomic.Uint64{}
		for _, n := range testNodes {
			began[n], now[n] = new(atomic.Uint64), new(atomic.Uint64)
			now[n].Store(100)
		}
		c.tune = func(o *Options) {
			b, n := began[o.Node], now[o.Node]
			o.Reach = func() (uint64, uint64) { return b.Load(), n.Load() }
			o.Report = func() []byte { return nil }
		}
		c.start(testNodes...)
		c.propose(0, "one")
		c.agree(0)
		lead := c.leader(0).name
		now[lead].Store(200)
		time.Sleep(3 * time.Second)
		c.crash(lead)
		began[lead].Store(200)
		c.start(lead)
		c.propose(0, "two")
		c.agree(0)
		if fatal := c.nodes[lead].fatal; len(fatal) > 0 {
			t.Fatalf("after a restart it is told %v", fatal)
		}
		time.Sleep(3 * time.Second)
		c.crash(lead)
		began[lead].Store(150) // an older copy
		c.start(lead)
		c.until("it is told", func() bool {
			n := c.nodes[lead]
			n.mu.Lock()
			defer n.mu.Unlock()
			return len(n.fatal) > 0 && errors.Is(n.fatal[0], ErrForgotten)
		})
		c.stop(testNodes...)
	})
}

// A node that has just come back gets no vote before it was reminded of how far its log was durable.
func TestVoteWaitsForTheReminder(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		_, n1, n2 := barePair(t)
		defer n1.host.Close()
		defer n2.host.Close()
		go n2.reply(func(any) (any, error) { return &raft.RequestVoteResponse{Term: 8, Granted: true}, nil })
		ask := func() bool {
			var resp raft.RequestVoteResponse
			must(t, n1.RequestVote("n2", "n2:1", &raft.RequestVoteRequest{Term: 8}, &resp))
			return resp.Granted
		}
		time.Sleep(time.Second) // until the nodes are connected
		p := n2.host.findPeer("n1")
		p.remember(remembered{"n1", [16]byte{1}, 7}) // from an earlier process
		if ask() {
			t.Error("a vote before the reminder")
		}
		p.remember(remembered{"n1", n1.host.process, 7})
		if !ask() {
			t.Error("no vote after it")
		}
	})
}
