package raftlog

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sealmq/sealmq/test/testkit"
)

// history is what clients know about their proposals.
type history struct {
	mu      sync.Mutex
	acked   map[string]uint64 // text to index
	refused map[string]bool   // certainly not in the log
}

// TestRandomFaults cuts off, freezes, crashes and stalls nodes at random, while clients propose to every node. In the
// end all nodes have the same entries: each acknowledged one once and at its index, and none that was certainly
// refused.
func TestRandomFaults(t *testing.T) {
	minutes := testkit.Size(t, 1, 3, 120)
	inBubble(t, func(t *testing.T) {
		c := newTestNet(t, 0, 1)
		c.start(testNodes...)
		h := &history{acked: make(map[string]uint64), refused: make(map[string]bool)}
		stop := make(chan struct{})
		replacing := make(map[string]chan struct{}) // each holds a token while the node is used or replaced
		var clients sync.WaitGroup
		for _, name := range testNodes {
			replacing[name] = make(chan struct{}, 1)
		}
		for _, name := range testNodes {
			for g := range uint16(2) {
				clients.Go(func() { h.client(c.nodes[name], g, replacing[name], stop) })
			}
		}
		for end := time.Now().Add(time.Duration(minutes) * time.Minute); time.Now().Before(end); {
			c.fault(replacing)
			time.Sleep(time.Duration(rand.IntN(3000)) * time.Millisecond)
		}
		close(stop)
		clients.Wait()
		c.net.heal()
		texts := append(c.agree(0), c.agree(1)...)
		h.check(t, c, texts)
		c.stop(testNodes...)
	})
}

// clients runs a client for every group of every node, on the nodes as they are now, until stop is closed.
func (h *history) clients(c *testNet, round string, stop <-chan struct{}) {
	var clients sync.WaitGroup
	for _, name := range testNodes {
		for g := range uint16(2) {
			now := &testNode{name: name + "/" + round, groups: c.nodes[name].groups}
			clients.Go(func() { h.client(now, g, make(chan struct{}, 1), stop) })
		}
	}
	clients.Wait()
}

func (h *history) client(n *testNode, g uint16, replacing chan struct{}, stop <-chan struct{}) {
	for i := 0; ; i++ {
		select {
		case <-stop:
			return
		case <-time.After(time.Duration(rand.IntN(100)) * time.Millisecond):
		}
		under := make(map[string]*Proposal) // several at once, so that the leader sends AppendEntries without waiting
		replacing <- struct{}{}
		for j := range 1 + rand.IntN(6) {
			text := fmt.Sprintf("%d %s %d.%d %s", g, n.name, i, j, strings.Repeat("x", rand.IntN(2000)))
			under[text] = n.groups[g].Propose([]byte(text))
			if rand.IntN(2) == 0 {
				time.Sleep(time.Duration(rand.IntN(1000)) * time.Microsecond)
			}
		}
		<-replacing
		for text, p := range under {
			h.note(text, p)
		}
	}
}

func (h *history) note(text string, p *Proposal) {
	_, index, _, err := p.Wait(context.Background())
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case err == nil:
		h.acked[text] = index
	case errors.Is(err, ErrNotLeader), errors.Is(err, ErrShutdown), errors.Is(err, ErrUnavailable):
		h.refused[text] = true
	}
}

// fault does something to a random node, and undoes it after a while.
func (c *testNet) fault(replacing map[string]chan struct{}) {
	victim := testNodes[rand.IntN(3)]
	n := c.nodes[victim]
	pause := time.Duration(rand.IntN(5000)) * time.Millisecond
	switch rand.IntN(8) {
	case 0:
		c.net.cut(victim, c.others(victim)...)
	case 1:
		c.net.freeze(victim, c.others(victim)...)
	case 2:
		c.net.cut(victim, c.others(victim)[rand.IntN(2)])
	case 3:
		release := n.logs[0].stall()
		defer release()
	case 4:
		n.machines[uint16(rand.IntN(2))].flush()
		replacing[victim] <- struct{}{}
		c.crash(victim)
		c.start(victim)
		<-replacing[victim]
		return
	case 5:
		releases := []func(){n.logs[0].stall(), n.logs[1].stall()}
		time.Sleep(pause / 4)
		replacing[victim] <- struct{}{}
		release := func() { releases[0](); releases[1]() }
		if n.handed() > 1 {
			release()
			<-replacing[victim]
			return
		}
		c.powerCut(victim, release)
		c.start(victim)
		<-replacing[victim]
		return
	case 6:
		n.groups[uint16(rand.IntN(2))].TransferLeadership("")
		return
	case 7: // as if all had agreed that a leader is gone, though it is well
		if g := n.groups[uint16(rand.IntN(2))]; g.raft.State() == raft.Follower {
			g.transport.campaignNow()
		}
		return
	}
	time.Sleep(pause)
	c.net.heal()
}

// handed returns the largest number of proposals that Raft has in one group. If Raft is stopped while its machine waits
// for the disk, it never answers the second one, and the goroutine that waits for it would outlive the test (see
// pipeline.await).
func (n *testNode) handed() int {
	most := 0
	for _, g := range n.groups {
		g.proposals.mu.Lock()
		most = max(most, len(g.proposals.submitted))
		g.proposals.mu.Unlock()
	}
	return most
}

func (h *history) check(t *testing.T, c *testNet, texts []string) {
	seen := make(map[string]int)
	for _, text := range texts {
		seen[text]++
		if h.refused[text] {
			t.Errorf("applied although refused: %.20s", text)
		}
	}
	for text, index := range h.acked {
		if seen[text] != 1 {
			t.Errorf("acknowledged and applied %d times: %.20s", seen[text], text)
		}
		var g uint16
		if text[0] == '1' {
			g = 1
		}
		for _, n := range c.nodes {
			if e, err := n.log(g).Entry(index); err != nil || string(e.Data) != text {
				t.Errorf("%s has another entry at %d, acknowledged for %.20s", n.name, index, text)
			}
		}
	}
	if len(h.acked) < 100 {
		t.Errorf("only %d entries were acknowledged", len(h.acked))
	}
	t.Logf("%d acknowledged, %d refused, %d applied", len(h.acked), len(h.refused), len(texts))
}
