package clustertest

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// quotaLag is longer than the nodes need to notice a change of an owner's usage.
const quotaLag = 2 * time.Second

func (s *site) usage(owner string) admin.Usage {
	s.t.Helper()
	return try(first(admin.New(s.admin).Quotas(s.t.Context(), owner))).in(s.t)[0]
}

// connectSender returns a client that may send to all mailboxes. Unlike their owner, it has no reserve.
func (s *site) connectSender() *client.Client {
	addGrant(s.t.Context(), s.admin, "sender", "send", ">").in(s.t)
	return s.connect("sender", local.Service)
}

func sendOnce(t *testing.T, c *client.Client, mailbox string, size int) got[client.Sent] {
	return try(c.Send(t.Context(), mailbox, make([]byte, size), client.FailFast()))
}

func TestQuotaCoversAllMailboxesOfAnOwner(t *testing.T) {
	simulate(t, testQuotaCoversAllMailboxesOfAnOwner)
}

func testQuotaCoversAllMailboxesOfAnOwner(t *testing.T) {
	testkit.NotInShortRace(t)
	s, ctx := newSite(t, 3, 3, withSmallPieces), t.Context()
	operator, names := admin.New(s.admin), oneInEachGroup("box", 3)
	var boxes []largeBox
	for _, name := range names {
		boxes = append(boxes, s.largeBox(t, name))
	}
	addGrant(ctx, s.admin, "other", "manage", "other").in(t)
	try(s.connect("other", local.Service).CreateMailbox(ctx, "other")).in(t)
	s.send(names[2], 0, 1, 10)
	export := boxes[2].export()
	boxes[2].remove()

	check(t, operator.SetQuota(ctx, siteOwner, 30_000))
	s.send(names[0], 0, 10, 2000)
	time.Sleep(quotaLag)
	s.send(names[1], 0, 5, 2000) // Neither group has reached the quota by itself.
	time.Sleep(quotaLag)
	want := boxes[0].show().Bytes + boxes[1].show().Bytes
	if u := s.usage(siteOwner); u.Bytes != want || u.Quota != 30_000 {
		t.Errorf("the usage is %+v, and the mailboxes have %d bytes", u, want)
	}

	sender := s.connectSender()
	refusesAll := func() {
		t.Helper()
		for _, name := range names[:2] {
			sendOnce(t, sender, name, 8).fails(t, client.CodeFull)
		}
		largeBox{t, sender, names[0]}.send(sealed(3*smallPiece), io.EOF, client.FailFast()).fails(t, client.CodeFull)
		results, _ := sender.Fanout(ctx, []string{names[0], "other"}, sealed(2000), client.FailFast())
		if len(results) != 2 || !errors.Is(results[0].Err, client.CodeFull) || results[1].Err != nil {
			t.Errorf("a fan-out has the results %+v", results)
		}
	}
	refusesAll()
	boxes[2].load(export).fails(t, client.CodeFull)
	s.kill(s.leaderOf(t, s.groupOf(names[0])))
	time.Sleep(5 * quotaLag)
	refusesAll()

	// Everything else works, including a restore.
	s.rekey()
	s.backUp()
	next, _ := s.lose()
	time.Sleep(quotaLag)
	sender = next.connectSender()
	sendOnce(t, sender, names[1], 8).fails(t, client.CodeFull)
	dead := next.lease(names[1], 1)[0]
	check(t, dead.Nack(ctx, client.Final()))
	try(next.owner.RequeueDead(ctx, names[1], dead.Seq)).in(t)
	next.consume(names[0], 10)
	time.Sleep(quotaLag)
	sendOnce(t, sender, names[1], 8).in(t)
}

func TestDefaultQuota(t *testing.T) { simulate(t, testDefaultQuota) }

func testDefaultQuota(t *testing.T) {
	s, ctx := newSite(t, 1, 1), t.Context()
	operator := admin.New(s.admin)
	b := s.largeBox(t, "box", client.KeepSetting(time.Hour))
	s.send("box", 0, 2, 1000)
	s.largeBox(t, "other")
	sender := s.connectSender()
	try(sender.Send(ctx, "box", nil, client.Key("stored"))).in(t)
	for _, step := range []struct {
		owner string
		bytes uint64
		full  bool
	}{
		{admin.EveryOwner, 2000, true}, {siteOwner, 1 << 20, false}, {siteOwner, 0, true},
		{admin.EveryOwner, 0, false}, {siteOwner, 2000, true},
	} {
		check(t, operator.SetQuota(ctx, step.owner, step.bytes))
		time.Sleep(quotaLag)
		if err := sendOnce(t, sender, "box", 8).err; errors.Is(err, client.CodeFull) != step.full {
			t.Errorf("after %+v: %v", step, err)
		}
	}
	try(sender.Send(ctx, "box", nil, client.Key("stored"), client.FailFast())).in(t) // A repeat stores nothing.
	try(sender.Send(ctx, "box", nil, client.Key("new"), client.FailFast())).fails(t, client.CodeFull)
	if n := s.node("n1").Metric("sealmq_owners_over_quota", ""); n != 1 {
		t.Errorf("the metric counts %v owners", n)
	}

	// Retained messages take space, so they count until they are deleted.
	s.consume("box", 5)
	time.Sleep(quotaLag)
	sendOnce(t, sender, "other", 8).fails(t, client.CodeFull)
	b.remove()
	if all := try(first(admin.New(s.owner).Quotas(ctx, siteOwner))).in(t); !slices.Equal(all,
		[]admin.Usage{{Owner: siteOwner, Quota: 2000}}) {
		t.Errorf("after the deletion, the usage is %+v", all)
	}
	for _, owner := range []string{"a.>", "*", "operator/admin", "Shop"} {
		try(0, operator.SetQuota(ctx, owner, 1)).fails(t, client.CodeBadRequest)
	}
	try(0, operator.SetQuota(ctx, "nobody", 0)).fails(t, client.CodeNotFound)
}

func TestRetainedMessagesGiveWayUnderAQuota(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s, ctx := newSite(t, 1, 2), t.Context()
		log, sender := s.largeBox(t, "log", client.KeepSetting(time.Hour)), s.connectSender()
		s.largeBox(t, "other")
		s.send("log", 0, 4, 10_000)
		s.consume("log", 4)
		check(t, admin.New(s.admin).SetQuota(ctx, siteOwner, 40_000))
		time.Sleep(quotaLag)
		found := try(s.admin.SurveyMailboxes(ctx, client.SurveyOptions{Troubles: wire.TroubleFull, Limit: 9})).in(t)
		if len(found.First) != 1 || found.First[0].Name != "log" || found.First[0].QuotaReached() != 40_000 {
			t.Errorf("the survey has found %+v", found)
		}
		sendOnce(t, sender, "other", 8).fails(t, client.CodeFull)
		sendOnce(t, sender, "log", 50_000).fails(t, client.CodeFull)
		try(sender.Fanout(ctx, []string{"log"}, sealed(2000), client.FailFast())).in(t)
		for range 5 {
			sendOnce(t, sender, "log", 8).in(t)
		}
		if shown := log.show(); shown.Retained != 3 || shown.Ready != 6 {
			t.Errorf("one retained message has room for all sends, but the mailbox is %+v", shown)
		}
	})
}

func TestOwnerAtItsQuotaCanDrain(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSite(t, 1, 2)
		s.largeBox(t, "scans")
		s.largeBox(t, "results")
		s.send("scans", 0, 8, 300<<10) // This exceeds the quota by more than the reserve.
		check(t, admin.New(s.admin).SetQuota(t.Context(), siteOwner, 1<<20))
		time.Sleep(quotaLag)
		s.send("scans", 8, 10, 300<<10, client.FailFast())
		time.Sleep(quotaLag)
		sendOnce(t, s.owner, "scans", 8).fails(t, client.CodeFull)
		for _, m := range s.lease("scans", 10) { // Together, the results need more than their share of the reserve.
			sendOnce(t, s.owner, "results", 100<<10).in(t)
			check(t, m.Ack(t.Context()))
			time.Sleep(quotaLag)
		}
	})
}

func TestUploadsDoNotHoldAQuota(t *testing.T) {
	testkit.NotInShortRace(t)
	simulate(t, func(t *testing.T) {
		s := newSite(t, 1, 2, withSmallPieces)
		names, sender := oneInEachGroup("box", 2), s.connectSender()
		files, uploads := s.largeBox(t, names[0]), largeBox{t, sender, names[0]}
		s.largeBox(t, names[1])
		check(t, admin.New(s.admin).SetQuota(t.Context(), siteOwner, 40*smallPiece))
		huge := uploads.send(sealed(60*smallPiece), io.EOF, client.Key("huge"))
		huge.fails(t, client.CodeTooLarge)
		if e := new(client.Error); !errors.As(huge.err, &e) || !strings.Contains(e.Hint, "quota") {
			t.Errorf("the advice for %v does not name the quota", huge.err)
		}
		if left := files.show().Bytes; left != 0 {
			t.Fatalf("an upload that cannot be finished has left %d bytes", left)
		}

		time.Sleep(quotaLag)
		uploads.send(sealed(30*smallPiece), io.ErrClosedPipe, client.Key("abandoned"))
		check(t, admin.New(s.admin).SetQuota(t.Context(), siteOwner, 2*smallPiece))
		time.Sleep(4 * time.Minute)
		sendOnce(t, sender, names[1], 8).fails(t, client.CodeFull)
		time.Sleep(70 * time.Second)
		sendOnce(t, sender, names[1], 8).in(t)
	})
}

func TestRestartsStopRenewingTheReserve(t *testing.T) {
	testkit.NotInShortRace(t)
	simulate(t, func(t *testing.T) {
		s := newSite(t, 1, 1)
		s.largeBox(t, "scans")
		s.largeBox(t, "results")
		s.send("scans", 0, 21, 500<<10) // This is more than ten reserves.
		check(t, admin.New(s.admin).SetQuota(t.Context(), siteOwner, 1000))
		time.Sleep(quotaLag)
		s.send("scans", 21, 24, 8, client.FailFast())
		check(t, s.stop("n1"))
		check(t, s.start("n1"))
		time.Sleep(5 * quotaLag)

		// What is left is the one request with which the owner can begin to drain.
		sendOnce(t, s.owner, "results", 8).in(t)
		sendOnce(t, s.owner, "results", 8).fails(t, client.CodeFull)
		s.consume("scans", 1)
		time.Sleep(quotaLag)
		for range 3 {
			sendOnce(t, s.owner, "results", 8).in(t)
		}
	})
}

func TestLeadersEvictNoMoreUploadsThanNeeded(t *testing.T) {
	simulate(t, func(t *testing.T) {
		testkit.NotInShortRace(t)
		s := newSite(t, 3, 3, withSmallPieces)
		var boxes []largeBox
		for _, name := range oneInEachGroup("box", 3) {
			b := s.largeBox(t, name)
			b.send(sealed(30*smallPiece), io.ErrClosedPipe, client.Key("abandoned"))
			boxes = append(boxes, b)
		}
		time.Sleep(6 * time.Minute)
		last := boxes[2].show().Bytes
		check(t, admin.New(s.admin).SetQuota(t.Context(), siteOwner, last+1))
		time.Sleep(10 * quotaLag)
		if left := s.usage(siteOwner).Bytes; left != last || last == 0 {
			t.Errorf("%d bytes are left, but an upload of %d bytes fits", left, last)
		}
	})
}
