package server

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// connOf returns an admitted connection that nobody reads or writes.
func connOf(t *testing.T, s *Server, principal string) *conn {
	t.Helper()
	ours, _ := net.Pipe()
	c := newConn(s, ours, &tls.Config{})
	account, disconnect, err := s.shares.connect(principal)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(disconnect)
	c.principal, c.account = principal, account
	return c
}

func grantTo(subject string, actions machine.Actions, resource string) *machine.GrantAdd {
	id := storage.Hash16(subject + " " + resource)
	return &machine.GrantAdd{
		Principal: "operator/root", ID: [8]byte(id[:]), Subject: subject, Actions: actions, Resource: resource,
	}
}

func boxesOf(owner string, names ...string) *machine.MailboxCreate {
	c := &machine.MailboxCreate{Principal: owner}
	for _, name := range names {
		c.Items = append(c.Items, machine.MailboxCreateItem{Name: name, ID: storage.Hash16(name)})
	}
	return c
}

func numberedNames(prefix string, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint(prefix, i))
	}
	return names
}

func TestListingsLookOnlyWhereTheyMaySee(t *testing.T) {
	n := newFakeNode(t)
	n.mail.apply(t, boxesOf("big", numberedNames("m.", 1000)...), boxesOf("big", "m", "z.a", "z.b", "z.b.c"),
		boxesOf("few", "a", "m.5x", "z.c"))
	n.control.apply(t, grantTo("few", machine.ActionStat, "m"), grantTo("few", machine.ActionStat, "z.*"),
		grantTo("few", machine.ActionStat, "z.a"), grantTo("few", machine.ActionSend, "m.7"),
		grantTo("wide.*", machine.ActionAdmin, "*.b"))
	s := n.server()
	for _, tt := range []struct {
		principal string
		q         query
		want      string
		steps     int
	}{
		{"nobody", query{in: storage.AllNames()}, "", 1},
		{"few", query{in: storage.AllNames()}, "a m m.5x z.a z.b z.c", 20},
		{"few", query{in: storage.AllNames(), prefix: "m"}, "m m.5x", 20},
		{"few", query{in: storage.OwnedBy("big"), use: wire.ActionSend}, "m m.7 z.a z.b", 20},
		{"big", query{in: storage.OwnedBy("few"), use: wire.ActionSend}, "", 3},
		{"wide.x", query{in: storage.AllNames()}, "z.b", 1007},
		{"operator/root", query{in: storage.AllNames(), prefix: "z.b"}, "z.b z.b.c", 2},
	} {
		c, q, steps := connOf(t, s, tt.principal), tt.q, 0
		q.limit, q.step = 2, func() error { steps++; return nil }
		var got []string
		for {
			q.groups = c.server.mail
			page, more, err := c.listVisibleMailboxes(q)
			if err != nil || more && len(page) != q.limit {
				t.Fatalf("a page of %d, %v", len(page), err)
			}
			for _, mb := range page {
				got, q.after = append(got, mb.Name), mb.Name
			}
			if !more {
				break
			}
		}
		if strings.Join(got, " ") != tt.want || steps > tt.steps {
			t.Errorf("%s sees %v in %d steps, want %s in %d", tt.principal, got, steps, tt.want, tt.steps)
		}
	}
}

// While the listings of a principal wait, its connection is served, and so are the listings of others.
func TestListingsHoldNobodyUp(t *testing.T) {
	s, dial := serve(t, newFakeNode(t))
	place, held := connOf(t, s, "busy").account.listings, 0
	for place.acquire(closedChannel, time.Time{}) {
		held++
	}
	if held != listings/4 {
		t.Errorf("one principal gets %d places", held)
	}
	busy, list := dial("busy"), &wire.MailboxList{Limit: 1}
	for range jobsPerPrincipal {
		busy.last++
		busy.tls.Write(wire.AppendFrame(nil, busy.last, list))
	}
	answer[*wire.Pong](busy, &wire.Ping{})
	if f := answer[*wire.Failure](busy, list); f.Code != wire.CodeOverloaded {
		t.Errorf("one too many: %+v", f)
	}
	answer[*wire.MailboxListReply](dial("other"), list)
	place.release()
	for range jobsPerPrincipal {
		if m, _, err := busy.read(); err != nil || m.Type() != wire.TypeMailboxListReply {
			t.Fatalf("then came %+v, %v", m, err)
		}
	}
}

func TestListingsRestBesideMessages(t *testing.T) {
	s := newFakeNode(t).server()
	synctest.Test(t, func(t *testing.T) {
		const work = 400 * stretch
		list := func() time.Duration {
			began, p := time.Now(), connOf(t, s, "ada").listingPace()
			for range work / stretch {
				time.Sleep(stretch)
				p.pauseIfDue()
			}
			return time.Since(began)
		}
		s.traffic.markActive()
		if took := list(); took != listingPart*work-paceBurst {
			t.Errorf("beside messages, %v of work take %v", work, took)
		}
		time.Sleep(quietAfter)
		if took := list(); took != work {
			t.Errorf("on a quiet node, %v of work take %v", work, took)
		}
	})
}

func TestBatchesGoInPiecesBesideMessages(t *testing.T) {
	n := newFakeNode(t)
	n.control.apply(t, grantTo("ada", machine.ActionManage, "a.>"))
	s, dial := serve(t, n)
	c := dial("ada")
	for _, entries := range []uint64{1, 7} {
		m := &wire.MailboxCreate{}
		for _, name := range append(numberedNames(fmt.Sprint("a.", entries, "."), 100), "denied") {
			m.Items = append(m.Items, wire.MailboxNew{Name: name, ID: storage.Hash16(name)})
		}
		before := n.mail.Status().Applied
		items := answer[*wire.MailboxCreateReply](c, m).Items
		failed := slices.IndexFunc(items, func(i wire.MailboxCreated) bool { return i.Code != wire.CodeOK })
		if got := n.mail.Status().Applied - before; got != entries || failed != 100 {
			t.Errorf("%d entries, want %d; item %d has failed", got, entries, failed)
		}
		answer[*wire.Failure](c, &wire.Send{LowestUnanswered: 1})
	}
	if s.mail[0].Mailboxes() != 200 {
		t.Errorf("%d mailboxes", s.mail[0].Mailboxes())
	}
}

func TestHalfFramesKeepNobodyWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, whole := newShares(&Options{LargeFrames: 28}), someBytes(500_000)
		ended := make(chan error, 200)
		send := func(a *account, b []byte) error {
			r := newReading(a.largeFrames)
			defer r.peer.Close()
			defer r.releaseLargeSlot()
			go r.peer.Write(b)
			return r.next()
		}
		stall := func(principal string, frames int) {
			a := s.newAccount(principal)
			for range frames {
				go func() { ended <- send(a, whole[:200_000]) }()
			}
			synctest.Wait()
		}
		waits := func(principal string) time.Duration {
			began := time.Now()
			if err := send(s.newAccount(principal), whole); err != nil {
				t.Error(err)
			}
			return time.Since(began)
		}
		if stall("a", 40); waits("ada") != 0 {
			t.Error("one principal keeps another waiting")
		}
		for _, principal := range []string{"b", "c", "d"} {
			stall(principal, 7)
		}
		if waits("operator/root") != 0 {
			t.Error("services keep an operator waiting")
		}
		if took := waits("ada"); took != 2*stallTime || !errors.Is(<-ended, errStalled) {
			t.Errorf("four principals keep another waiting for %v", took)
		}
		if time.Sleep(frameTimeout); len(ended) != 60 || len(s.services.largeFrames.taken) != 0 {
			t.Errorf("%d more have ended", len(ended))
		}
	})
}

func TestGrantsOfOneAreBounded(t *testing.T) {
	n := newFakeNode(t)
	n.control.apply(t, grantTo("*", machine.ActionAdmin, ">"))
	for _, name := range numberedNames("s", machine.MaxGrants/100-1) {
		add := grantTo(name, machine.ActionSend, "box")
		add.Principal = "ada"
		n.control.apply(t, add)
	}
	n.share = 1
	_, dial := serve(t, n)
	to := func(subject string) *wire.GrantAdd {
		return &wire.GrantAdd{Subject: subject, Actions: wire.ActionSend, Resource: "box"}
	}
	ada := dial("ada")
	last := answer[*wire.GrantAddReply](ada, to("last"))
	if f := answer[*wire.Failure](ada, to("more")); f.Code != wire.CodeFull {
		t.Errorf("one too many: %+v", f)
	}
	answer[*wire.GrantAddReply](ada, to("last"))
	answer[*wire.GrantAddReply](dial("bob"), to("other"))
	answer[*wire.GrantRemoveReply](ada, &wire.GrantRemove{ID: last.ID})
	answer[*wire.GrantAddReply](ada, to("more"))
}

// A mailbox keeps only its last key records, and while a disk is nearly full its owner can renew them, but not often.
func TestKeyRecordsFillNoDisk(t *testing.T) {
	n := newFakeNode(t)
	n.mail.apply(t, boxesOf("ada", "box"))
	id, version := storage.Hash16("box"), uint64(0)
	publish := func(records int) (kept int) {
		for range records {
			version++
			n.mail.apply(t, &machine.KeyRecordPublish{Principal: "ada", Mailbox: id, Version: version, Record: id[:]})
		}
		for v := range version {
			if _, err := n.mail.Rows().KeyRecord(1, v+1); err == nil {
				kept++
			}
		}
		return kept
	}
	if kept := publish(40); kept != 8 {
		t.Errorf("%d records are kept", kept)
	}
	n.full.Store(true)
	c, renewed := connOf(t, n.server(), "ada"), 0
	for renewed < 100 && c.mayStoreKeys(c.server.mail[0], &storage.Mailbox{KeyVersion: 1}, wire.KeyRecordBytes) == nil {
		renewed++
	}
	if renewed != 16 {
		t.Errorf("a full disk takes %d of the largest records", renewed)
	}
}

func TestGrantLimits(t *testing.T) {
	n := newFakeNode(t)
	n.control.apply(t, grantTo("ada", machine.ActionSend, ">"),
		&machine.GrantLimited{GrantAdd: *grantTo("*", machine.ActionSend, "slow.*"), Limits: storage.GrantLimits{
			Messages: storage.Rate{Count: 10, PerSeconds: 1}, Bytes: storage.Rate{Count: 6000, PerSeconds: 60},
		}})
	s, slow := n.server(), &storage.Mailbox{Name: "slow.box"}
	batch := func(first, messages, bytes int) *wire.Send {
		m := &wire.Send{Items: make([]wire.SendItem, messages)}
		for i := range m.Items {
			m.Items[i].Header.ID[0], m.Items[i].Sealed = byte(first+i), make([]byte, bytes)
		}
		return m
	}
	synctest.Test(t, func(t *testing.T) {
		check := func(what string, c *conn, m *wire.Send, want int, wantWait time.Duration) {
			t.Helper()
			got, _, wait, err := c.admitUnderRateLimits(m, slow)
			if no, ok := errors.AsType[*requestError](err); ok {
				wait = no.wait
			}
			if got != want || max(wait, 0) != wantWait {
				t.Errorf("%s: %d go, the next in %v; want %d and %v", what, got, wait, want, wantWait)
			}
		}
		ada, bob := connOf(t, s, "ada"), connOf(t, s, "bob")
		check("at once", ada, batch(0, 15, 1), 10, 100*time.Millisecond)
		s.shares.pruneAccounts(time.Now())
		check("another connection", connOf(t, s, "ada"), batch(20, 1, 1), 0, 100*time.Millisecond)
		time.Sleep(300 * time.Millisecond)
		check("a batch that would overtake", ada, batch(15, 1, 1), 0, 0)
		check("the refused ones", ada, batch(10, 5, 1), 3, 100*time.Millisecond)
		check("another principal, by bytes", bob, batch(0, 5, 2000), 3, 20*time.Second)
		if bob.chargeRateLimits(slow, [][]byte{make([]byte, 100)}, nil) == nil {
			t.Error("session headers do not count")
		}
		time.Sleep(time.Minute)
		check("after one was given up", ada, batch(15, 1, 1), 1, 0)
		check("larger than all of a period", bob, batch(3, 2, 12_000), 1, 2*time.Minute)
		time.Sleep(2 * time.Minute)
		if !bob.account.pruneBuckets(time.Now()) {
			t.Error("what is paid for is remembered")
		}
	})
	c, m, free := connOf(t, s, "cyd"), batch(0, 50, 1), &storage.Mailbox{Name: "free"}
	if got := testing.AllocsPerRun(10, func() { c.admitUnderRateLimits(m, free) }); got != 0 ||
		len(c.account.sent) > 0 {
		t.Errorf("where no limit holds: %v allocations, and %d counts", got, len(c.account.sent))
	}
}

// A repetition is free, and storing a second message under the same id is not.
func TestRatesCountRepetitionsOnce(t *testing.T) {
	n := newFakeNode(t)
	n.control.apply(t,
		&machine.GrantLimited{GrantAdd: *grantTo("*", machine.ActionSend, "*"), Limits: storage.GrantLimits{
			Messages: storage.Rate{Count: 3, PerSeconds: 86400}, Bytes: storage.Rate{Count: 1000, PerSeconds: 86400},
		}})
	s, box, other := n.server(), &storage.Mailbox{Name: "box"}, &storage.Mailbox{Name: "other", ID: [16]byte{1}}
	stored, full := wire.SendRun{Count: 1}, wire.SendRun{Count: 1, Code: wire.CodeFull}
	duplicate := wire.SendRun{Count: 1, Duplicate: true}
	synctest.Test(t, func(t *testing.T) {
		// passes sends a message with a session header of 300 bytes so many times, and returns how often it was let in.
		passes := func(c *conn, mb *storage.Mailbox, id byte, bytes, times int, result wire.SendRun) (n int) {
			m := &wire.Send{Items: make([]wire.SendItem, 1), Sessions: []wire.SessionRef{{Init: make([]byte, 300)}}}
			m.Producer[0], m.Items[0].Header.ID[0], m.Items[0].Sealed = id, id, make([]byte, bytes)
			for range times {
				if _, bill, _, err := c.admitUnderRateLimits(m, mb); err == nil {
					c.account.settleBill(bill, &wire.SendReply{Runs: []wire.SendRun{result}}, time.Now())
					n++
				}
			}
			return n
		}
		want := func(what string, got, want int) {
			t.Helper()
			if got != want {
				t.Errorf("%s: %d are let in, want %d", what, got, want)
			}
		}
		ada := connOf(t, s, "ada")
		for range 30 {
			want("refused", passes(ada, box, 1, 10, 2, full), 2)
			time.Sleep(time.Minute)
		}
		want("stored at last, on another connection", passes(connOf(t, s, "ada"), box, 1, 10, 1, stored), 1)
		want("the rest of the allowance", passes(ada, box, 2, 10, 1, stored)+passes(ada, box, 3, 10, 1, stored), 2)
		want("beyond it", passes(ada, box, 4, 10, 1, stored), 0)
		want("after a lost answer", passes(ada, box, 3, 10, 50, duplicate), 50)
		want("the same id for another mailbox", passes(ada, other, 3, 10, 1, stored), 0)
		want("the same id with a larger body", passes(ada, box, 3, 900, 1, full), 0)
		time.Sleep(10 * time.Minute)
		want("when the mailbox may have forgotten the id", passes(ada, box, 3, 10, 1, stored), 0)

		want("an id that is stored again and again", passes(connOf(t, s, "bob"), box, 1, 10, 50, stored), 4)
		time.Sleep(9 * time.Hour)
		want("while the fourth is being paid for", passes(connOf(t, s, "bob"), box, 2, 10, 1, stored), 0)

		cyd, imported := connOf(t, s, "cyd"), []wire.StoredItem{{Seq: 1}, {Seq: 2}, {Seq: 3}, {Seq: 4}}
		for range 10 {
			if err := cyd.chargeRateLimits(box, [][]byte{make([]byte, 600)}, imported[:3]); err != nil {
				t.Fatalf("a repeated import: %v", err)
			}
		}
		if cyd.chargeRateLimits(box, nil, imported) == nil {
			t.Error("an import gets past the rate")
		}
	})
}

// Below the limit of the cluster, finding room for a mailbox does not go through all owners.
func TestRoomForAMailboxCostsTheSameBesideManyOwners(t *testing.T) {
	n := newFakeNode(t)
	const owners = 300
	for _, name := range numberedNames("s", owners) {
		n.mail.apply(t, boxesOf(name, name))
	}
	n.mail.apply(t, boxesOf("ada", "box"))
	n.share = 25
	n.mailboxes = 2 * owners
	s, _ := serve(t, n)
	if bytes := testkit.AllocatedBytes(func() {
		room, release, _ := s.mailboxQuotas.Reserve(t.Context(), "ada", owners/2)
		if release(); room != owners/2-1 {
			t.Errorf("room for %d", room)
		}
	}); bytes > 16*owners {
		t.Errorf("it takes %d bytes", bytes)
	}
}
