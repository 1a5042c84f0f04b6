package raftlog

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sealmq/sealmq/raftlog/journal"
)

func (n *testNode) hasEnded() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.fatal) > 0
}

// rottingLog has one entry that cannot be read.
type rottingLog struct {
	Log
	damaged *atomic.Uint64
}

func (l rottingLog) Entry(index uint64) (journal.Entry, error) {
	if index == l.damaged.Load() {
		return journal.Entry{}, errors.New("damaged")
	}
	return l.Log.Entry(index)
}

// rotting returns a running cluster with some entries, and the index of the entry that all its logs cannot read.
func rotting(t *testing.T) (*testNet, *atomic.Uint64) {
	c, damaged := newTestNet(t, 0), new(atomic.Uint64)
	c.tune = func(o *Options) {
		whole := o.Log
		o.Log = func(g uint16) Log { return rottingLog{whole(g), damaged} }
	}
	c.start(testNodes...)
	for _, text := range []string{"a", "b", "c", "d"} {
		c.propose(0, text)
	}
	c.agree(0)
	return c, damaged
}

func TestDiskFailsInAnElection(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, _ := rotting(t)
		defer c.stop(testNodes...)
		old := c.leader(0).name
		failing := c.nodes[c.others(old)[0]]
		failing.logs[0].mu.Lock()
		failing.logs[0].fail = errors.New("input/output error")
		failing.logs[0].mu.Unlock()
		c.crash(old)
		c.until("the end", failing.hasEnded)
	})
}

func TestDamagedEntryIsCommitted(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, damaged := rotting(t)
		defer c.stop(testNodes...)
		n := c.nodes[c.others(c.leader(0).name)[0]]
		c.crash(n.name)
		c.net.cut(n.name, testNodes...)
		c.start(n.name)
		damaged.Store(3)
		n.host.cache.drop(0, 3, 3)
		c.net.heal()
		c.until("the end", n.hasEnded)
		if got := n.machines[0].texts(); len(got) > 0 {
			t.Errorf("applied %q", got)
		}
	})
}

func TestDamagedEntryAtTheStart(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, damaged := rotting(t)
		defer c.stop(testNodes...)
		c.crash("n1")
		damaged.Store(3)
		go c.start("n1")
		c.until("the end", c.nodes["n1"].hasEnded)
	})
}

// Raft would read a leader's oldest entry every ten seconds, for a gauge.
func TestTelemetryDoesNotEndALeader(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, damaged := rotting(t)
		defer c.stop(testNodes...)
		lead := c.leader(0)
		damaged.Store(1)
		lead.host.cache.drop(0, 1, 1)
		time.Sleep(11 * time.Second)
		if lead.hasEnded() {
			t.Error("the leader has ended for an entry that nobody needs")
		}
	})
}

// When Raft stops, it drops what waits for a busy machine, or does not, by chance.
func TestStopWhileAReplicaIsAdmitted(t *testing.T) {
	for range 12 {
		inBubble(t, func(t *testing.T) {
			c, _ := rotting(t)
			lead := c.leader(0)
			g, release := lead.groups[0], lead.machines[0].stall()
			g.Propose([]byte("busy"))
			time.Sleep(testTimeout)
			var returned atomic.Bool
			go func() {
				next := change{changeAdd, raft.ServerID(Replica(c.others(lead.name)[0], 7))}
				g.applyChange(next, g.raft.GetConfiguration().Configuration().Servers, 0)
				returned.Store(true)
			}()
			go func() {
				<-g.stop
				release()
			}()
			time.Sleep(testTimeout)
			c.stop(testNodes...)
			c.until("an answer", returned.Load)
		})
	}
}
