package clustertest

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/node"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestGroupIsDeletedOnlyWithItsLeadersWord(t *testing.T) {
	Simulate(t, testGroupIsDeletedOnlyWithItsLeadersWord)
}

func testGroupIsDeletedOnlyWithItsLeadersWord(t *testing.T) {
	type drop struct {
		node  string
		group uint16
	}
	var first atomic.Bool
	stopped, goOn := make(chan drop, 1), make(chan struct{})
	f := newFleetOf(t, 3, spreadGroups, func(o *broker.Options) {
		name := o.Node
		o.Testing.Dropping = func(group uint16) {
			if !first.Swap(true) {
				stopped <- drop{name, group}
				<-goOn
			}
		}
	})
	f.stopLoad()
	// An erasure compacts the log of its group, so no log begins at its first entry.
	for _, name := range f.inEachGroup("erased") {
		f.Create(name)
		id := Try(f.ops.EraseMailbox(t.Context(), name)).In(t)
		Eventually(t, "the erasure", func() bool {
			return unerased(Try(f.ops.Erasure(t.Context(), name, id)).In(t)) == ""
		})
	}
	f.add("n4")

	// The group loses its quorum between the stop of the replica and the second question to the leader.
	d := <-stopped
	b, voters := f.Node(d.node), f.holders(d.group)
	for _, name := range voters[:2] {
		f.down(name)
	}
	close(goOn)
	time.Sleep(20 * time.Second)
	if !b.Holds(d.group) || !Try(b.Stores.Remains(d.group)).In(t) {
		t.Fatalf("%s has given group %d up without a confirmation", d.node, d.group)
	}

	for _, name := range voters[:2] {
		f.launch(name)
	}
	Eventually(t, "the deletion", func() bool { return !b.Holds(d.group) && !Try(b.Stores.Remains(d.group)).In(t) })
	log := b.Journal.Group(d.group)
	if first, _ := log.Base(); log.LastIndex() != 0 || log.Term() < 2 || first <= 1 {
		t.Errorf("the log begins at %d, ends at %d and has the term %d", first, log.LastIndex(), log.Term())
	}

	// The node starts without the group, although that has a compacted log, and can get it again.
	f.down(d.node)
	Check(t, f.Start(d.node))
	f.settle()
	f.remove("n4")
	f.settle()
	if !f.Node(d.node).Holds(d.group) {
		t.Errorf("%s has not got group %d again", d.node, d.group)
	}

	// A crash in the middle of a transfer leaves a voter with a compacted log and without rows.
	Check(t, f.Node(d.node).Stores.MarkAbsent(d.group))
	f.down(d.node)
	Check(t, f.Start(d.node))
	f.settle()
	f.finish()
}

func TestMoveKeepsToItsRate(t *testing.T) { Simulate(t, testMoveKeepsToItsRate) }

func testMoveKeepsToItsRate(t *testing.T) {
	const rate = 1 << 20
	f := newFleet(t, 3)
	f.Send("load.more", 0, 40, rate/4)
	Check(t, f.ops.SetMoveRate(t.Context(), rate))
	f.add("n4")
	Check(t, f.ops.RemoveNode(t.Context(), "n1"))
	group := f.GroupOf("load.more")
	Eventually(t, "the rows", func() bool { return f.Node("n4") != nil && f.Node("n4").Holds(uint16(group)) })
	began := time.Now()
	Eventually(t, "the bodies", func() bool {
		return slices.ContainsFunc(f.Node("n4").Node.Holdings("n4"), func(h node.Holding) bool {
			return h.Group == uint16(group) && !h.LacksBodies
		})
	})
	if took := time.Since(began); took < 8*time.Second || took > 20*time.Second {
		t.Errorf("10 MiB took %v of virtual time at 1 MiB per second", took)
	}
	f.isTold("n1")
	f.finish()
}

// In virtual time only timers and the network delay a send, so a long delay means that somebody waited for a timer.
func TestHandoverMakesNoSenderWait(t *testing.T) { Simulate(t, testHandoverMakesNoSenderWait) }

func testHandoverMakesNoSenderWait(t *testing.T) {
	f := newFleetOf(t, 3, 1)
	var stop atomic.Bool
	var senders sync.WaitGroup
	defer senders.Wait()
	defer stop.Store(true)
	for i := range 4 { // Each one meets the handover in another phase.
		name := fmt.Sprint("steady", i)
		f.Create(name)
		f.Send(name, 0, 1, 10)
		senders.Go(func() {
			for ; !stop.Load(); time.Sleep(time.Duration(3*i) * Latency) {
				began := time.Now()
				if _, err := f.Owner.Send(t.Context(), name, nil); err != nil || time.Since(began) >= 100*Latency {
					t.Errorf("the send at %v took %v: %v", began, time.Since(began), err)
				}
			}
		})
	}
	for range 8 {
		leader := f.layout().Groups[1].Leader
		f.Node(leader).Node.HandOver(t.Context())
		Eventually(t, "another leader", func() bool {
			now := f.layout().Groups[1].Leader
			return now != "" && now != leader
		})
		time.Sleep(200 * Latency)
	}
}

func TestMoveFetchesBatchesAndRests(t *testing.T) { Simulate(t, testMoveFetchesBatchesAndRests) }

func testMoveFetchesBatchesAndRests(t *testing.T) {
	const few, many = 8, 100
	const reading = 50 * time.Millisecond // The source of large bodies is too slow for the rate limit to matter.
	var lastSmall atomic.Uint64
	small, large := make(chan time.Time, 10*many), make(chan time.Time, 10*many)
	f := newFleetOf(t, 3, 1, func(o *broker.Options) {
		o.Testing.LosesBody = func(index uint64) bool {
			if index <= lastSmall.Load() {
				small <- time.Now()
			} else {
				large <- time.Now()
				time.Sleep(reading)
			}
			return false
		}
	})
	f.stopLoad()
	for i := range many {
		f.Send("load.more", i, i+1, 100)
	}
	lastSmall.Store(f.Node(f.layout().Groups[1].Leader).Node.Mail()[0].Status().Commit)
	for i := many; i < many+few; i++ {
		f.Send("load.more", i, i+1, 300<<10)
	}
	f.add("n4")
	f.remove("n1")
	f.finish()

	if len(small) < many || len(large) < few {
		t.Fatalf("only %d small and %d large bodies were fetched", len(small), len(large))
	}
	requests := map[time.Time]bool{}
	for len(small) > 0 {
		requests[<-small] = true
	}
	if len(requests) > many/4 {
		t.Errorf("the small bodies took %d requests", len(requests))
	}
	for last := <-large; len(large) > 0; {
		next := <-large
		if next.Sub(last) < 8*reading {
			t.Errorf("a request began %v after one that took %v", next.Sub(last), reading)
		}
		last = next
	}
}
