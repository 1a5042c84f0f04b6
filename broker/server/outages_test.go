package server

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
)

func TestNewLeaderGivesLeasesAGrace(t *testing.T) {
	n := newFakeNode(t)
	box := n.newBox(t, "p", "b")
	n.mail.apply(t, &machine.Lease{Principal: "p", Mailbox: box, Lease: [8]byte{4}, MaxMessages: 1})
	n.millis.Add(60_000)
	g := n.server().mail[0]
	g.handleLeaderChange(true)
	g.search.work.Wait()
	for _, want := range []uint64{1, 0} {
		if err := g.expireMailbox(box, n.NowMillis()); err != nil || g.WriteOut() != nil {
			t.Fatal(err)
		}
		if s, err := g.Rows().MailboxState(1); err != nil || s.Leased != want {
			t.Errorf("%d are leased instead of %d: %v", s.Leased, want, err)
		}
		n.millis.Add(machine.GraceMillis)
	}
}

func TestLeaseOutlastsAHangingDisk(t *testing.T) {
	n := newFakeNode(t)
	checkLeaseOutlasts(t, n, &n.stalled)
}

// With more nodes than copies, a mail group can keep its leader while the control group has none.
func TestLeaseOutlastsAnOutageOfTheControlGroup(t *testing.T) {
	n := newFakeNode(t)
	checkLeaseOutlasts(t, n, &n.stale)
}

func checkLeaseOutlasts(t *testing.T, n *fakeNode, outage *atomic.Bool) {
	box := n.newBox(t, "p", "b")
	n.mail.apply(t, &machine.Lease{Principal: "p", Mailbox: box, Lease: [8]byte{4}, MaxMessages: 1})
	g := n.server().mail[0]
	g.handleLeaderChange(true)
	g.search.work.Wait()
	outage.Store(true)
	for range 2 {
		n.millis.Add(60_000)
		ctx, cancel := context.WithTimeout(t.Context(), 3*expireEvery)
		g.runExpiry(ctx)
		cancel()
	}
	outage.Store(false)
	if err := g.expireMailbox(box, n.NowMillis()); err != nil || g.WriteOut() != nil {
		t.Fatal(err)
	}
	if s, err := g.Rows().MailboxState(1); err != nil || s.Leased != 1 {
		t.Errorf("%d are leased: %v", s.Leased, err)
	}
}

func TestLeaderNoticesThatItStoodStill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var o outages
		expect := func(what string, want int64) {
			if got := o.findLastEnd(100); got != want {
				t.Errorf("%s: the last outage ended at %d instead of %d", what, got, want)
			}
		}
		o.noteLeading(true, 1)
		o.noteDeadlineCheck(true, 2)
		o.noteIdle(2)
		time.Sleep(time.Hour)
		o.noteDeadlineCheck(true, 3)
		expect("idle", 1)
		time.Sleep(outageFrom)
		o.noteDeadlineCheck(true, 4)
		expect("suspended", 4)
		o.noteProposal()
		o.noteIdle(5)
		time.Sleep(outageFrom)
		o.noteOutcome(6)
		expect("hanging log", 6)
	})
}
