package server

import (
	"errors"
	"testing"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/wire"
)

// What a principal has leased goes back once when it is blocked, also if another node leads by then. Later leases are
// those of a newer certificate, and stay.
func TestLeasesOfTheBlockedGoBack(t *testing.T) {
	n := newFakeNode(t)
	box := n.newBox(t, "ada", "a.box")
	leased := func() uint64 {
		t.Helper()
		mb, err := n.mail.Lookup(box)
		if err != nil || n.mail.WriteOut() != nil {
			t.Fatal(err)
		}
		state, err := n.mail.Rows().MailboxState(mb.Number)
		if err != nil {
			t.Fatal(err)
		}
		return state.Leased
	}
	lease := func(who string) {
		t.Helper()
		n.mail.apply(t, &machine.Lease{
			Principal: who, Mailbox: box, Lease: [8]byte{4}, Receiver: [16]byte{5}, MaxMessages: 1, MaxBytes: 1 << 20,
			LeaseMillis: machine.MaxLeaseMillis,
		})
	}
	first := n.server().mail[0]
	look := func(g *mailGroup, want uint64) {
		t.Helper()
		if err := g.releaseBlockedLeases(); err != nil {
			t.Fatal(err)
		}
		if got := leased(); got != want {
			t.Errorf("%d messages are leased, want %d", got, want)
		}
	}
	lease("ada")
	look(first, 1)
	n.control.apply(t, &machine.Block{Principal: "operator/eve", Subject: "bob", BeforeMillis: n.NowMillis() + 1000})
	look(first, 1)
	n.control.apply(t, &machine.Block{Principal: "operator/eve", Subject: "ada", BeforeMillis: n.NowMillis() + 1000})
	n.mail.lost.Store(true)
	look(first, 1) // another node leads
	n.mail.lost.Store(false)
	look(first, 0)
	lease("ada")
	look(first, 1)
	look(n.server().mail[0], 0) // a new leader does not know that it was done
	lease("ada")
	n.millis.Add(blockFreshMillis)
	look(n.server().mail[0], 1)
}

// A node that has not heard of new blocks for too long serves operators no more than a look.
func TestOperatorsOnlyLookOnAStaleNode(t *testing.T) {
	n := newFakeNode(t)
	c := &caller{server: n.server(), principal: "operator/eve"}
	for _, stale := range []bool{false, true} {
		n.stale.Store(stale)
		for _, actions := range []wire.Actions{wire.ActionStat, wire.ActionAdmin, wire.ActionManage | wire.ActionStat} {
			err := c.mayOnPattern(actions, ">")
			if want := stale && actions != wire.ActionStat; errors.Is(err, errStale) != want || err != nil != want {
				t.Errorf("stale: %v, %v: %v", stale, actions, err)
			}
		}
	}
}
