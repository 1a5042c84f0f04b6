package clustertest

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/harness"
)

func TestQuotaCoversAllMailboxesOfAnOwner(t *testing.T) {
	Simulate(t, testQuotaCoversAllMailboxesOfAnOwner)
}

func testQuotaCoversAllMailboxesOfAnOwner(t *testing.T) {
	s, ctx := NewSite(t, 3, 3, WithSmallPieces), t.Context()
	operator, names := admin.New(s.Admin), OneInEachGroup("box", 3)
	var boxes []LargeBox
	for _, name := range names {
		boxes = append(boxes, s.LargeBox(t, name))
	}
	Check(t, harness.Grant(ctx, s.Admin, s.Dir, "other", "manage", "other"))
	Try(s.Connect("other", pki.Service).CreateMailbox(ctx, "other")).In(t)
	s.Send(names[2], 0, 1, 10)
	export := boxes[2].Export()
	boxes[2].Remove()

	Check(t, operator.SetQuota(ctx, SiteOwner, 30_000))
	s.Send(names[0], 0, 10, 2000)
	time.Sleep(QuotaLag)
	s.Send(names[1], 0, 5, 2000) // Neither group has reached the quota by itself.
	time.Sleep(QuotaLag)
	want := boxes[0].Show().Bytes + boxes[1].Show().Bytes
	if u := s.Usage(SiteOwner); u.Bytes != want || u.Quota != 30_000 {
		t.Errorf("the usage is %+v, and the mailboxes have %d bytes", u, want)
	}

	sender := s.ConnectSender()
	refusesAll := func() {
		t.Helper()
		for _, name := range names[:2] {
			SendOnce(t, sender, name, 8).Fails(t, client.CodeFull)
		}
		LargeBox{T: t, C: sender, Name: names[0]}.Send(Sealed(3*SmallPiece), io.EOF, client.FailFast()).
			Fails(t, client.CodeFull)
		results, _ := sender.Fanout(ctx, []string{names[0], "other"}, Sealed(2000), client.FailFast())
		if len(results) != 2 || !errors.Is(results[0].Err, client.CodeFull) || results[1].Err != nil {
			t.Errorf("a fan-out has the results %+v", results)
		}
	}
	refusesAll()
	// An import is retried until its deadline, which can meet an attempt. The outcome is then unknown.
	if err := boxes[2].Load(export).Err; !errors.Is(err, client.CodeFull) || boxes[2].Show().Ready != 0 {
		t.Errorf("the import ends with %v, and leaves %+v", err, boxes[2].Show())
	}
	s.Kill(s.LeaderOf(t, s.GroupOf(names[0])))
	time.Sleep(5 * QuotaLag)
	refusesAll()

	// Everything else works, including a restore.
	s.Rekey()
	s.BackUp()
	next, _ := s.Lose()
	time.Sleep(QuotaLag)
	sender = next.ConnectSender()
	SendOnce(t, sender, names[1], 8).Fails(t, client.CodeFull)
	dead := next.Lease(names[1], 1)[0]
	Check(t, dead.Nack(ctx, client.Final()))
	Try(next.Owner.RequeueDead(ctx, names[1], dead.Seq)).In(t)
	next.Consume(names[0], 10)
	time.Sleep(QuotaLag)
	SendOnce(t, sender, names[1], 8).In(t)
}

func TestUploadsDoNotHoldAQuota(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s := NewSite(t, 1, 2, WithSmallPieces)
		names, sender := OneInEachGroup("box", 2), s.ConnectSender()
		files, uploads := s.LargeBox(t, names[0]), LargeBox{T: t, C: sender, Name: names[0]}
		s.LargeBox(t, names[1])
		Check(t, admin.New(s.Admin).SetQuota(t.Context(), SiteOwner, 40*SmallPiece))
		huge := uploads.Send(Sealed(60*SmallPiece), io.EOF, client.Key("huge"))
		huge.Fails(t, client.CodeTooLarge)
		if e := new(client.Error); !errors.As(huge.Err, &e) || !strings.Contains(e.Hint, "quota") {
			t.Errorf("the advice for %v does not name the quota", huge.Err)
		}
		if left := files.Show().Bytes; left != 0 {
			t.Fatalf("an upload that cannot be finished has left %d bytes", left)
		}

		time.Sleep(QuotaLag)
		uploads.Send(Sealed(30*SmallPiece), io.ErrClosedPipe, client.Key("abandoned"))
		Check(t, admin.New(s.Admin).SetQuota(t.Context(), SiteOwner, 2*SmallPiece))
		time.Sleep(4 * time.Minute)
		SendOnce(t, sender, names[1], 8).Fails(t, client.CodeFull)
		time.Sleep(70 * time.Second)
		SendOnce(t, sender, names[1], 8).In(t)
	})
}

func TestRestartsStopRenewingTheReserve(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s := NewSite(t, 1, 1)
		s.LargeBox(t, "scans")
		s.LargeBox(t, "results")
		s.Send("scans", 0, 21, 500<<10) // This is more than ten reserves.
		Check(t, admin.New(s.Admin).SetQuota(t.Context(), SiteOwner, 1000))
		time.Sleep(QuotaLag)
		s.Send("scans", 21, 24, 8, client.FailFast())
		Check(t, s.Stop("n1"))
		Check(t, s.Start("n1"))
		time.Sleep(5 * QuotaLag)

		// What is left is the one request with which the owner can begin to drain.
		SendOnce(t, s.Owner, "results", 8).In(t)
		SendOnce(t, s.Owner, "results", 8).Fails(t, client.CodeFull)
		s.Consume("scans", 1)
		time.Sleep(QuotaLag)
		for range 3 {
			SendOnce(t, s.Owner, "results", 8).In(t)
		}
	})
}

func TestLeadersEvictNoMoreUploadsThanNeeded(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s := NewSite(t, 3, 3, WithSmallPieces)
		var boxes []LargeBox
		for _, name := range OneInEachGroup("box", 3) {
			b := s.LargeBox(t, name)
			b.Send(Sealed(30*SmallPiece), io.ErrClosedPipe, client.Key("abandoned"))
			boxes = append(boxes, b)
		}
		time.Sleep(6 * time.Minute)
		last := boxes[2].Show().Bytes
		Check(t, admin.New(s.Admin).SetQuota(t.Context(), SiteOwner, last+1))
		time.Sleep(10 * QuotaLag)
		if left := s.Usage(SiteOwner).Bytes; left != last || last == 0 {
			t.Errorf("%d bytes are left, but an upload of %d bytes fits", left, last)
		}
	})
}
