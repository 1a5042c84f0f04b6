package clustertest

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

func TestDefaultQuota(t *testing.T) { Simulate(t, testDefaultQuota) }

func testDefaultQuota(t *testing.T) {
	s, ctx := NewSite(t, 1, 1), t.Context()
	operator := admin.New(s.Admin)
	b := s.LargeBox(t, "box", client.KeepSetting(time.Hour))
	s.Send("box", 0, 2, 1000)
	s.LargeBox(t, "other")
	sender := s.ConnectSender()
	Try(sender.Send(ctx, "box", nil, client.Key("stored"))).In(t)
	for _, step := range []struct {
		owner string
		bytes uint64
		full  bool
	}{
		{admin.EveryOwner, 2000, true}, {SiteOwner, 1 << 20, false}, {SiteOwner, 0, true},
		{admin.EveryOwner, 0, false}, {SiteOwner, 2000, true},
	} {
		Check(t, operator.SetQuota(ctx, step.owner, step.bytes))
		time.Sleep(QuotaLag)
		if err := SendOnce(t, sender, "box", 8).Err; errors.Is(err, client.CodeFull) != step.full {
			t.Errorf("after %+v: %v", step, err)
		}
	}
	Try(sender.Send(ctx, "box", nil, client.Key("stored"), client.FailFast())).In(t) // A repeat stores nothing.
	Try(sender.Send(ctx, "box", nil, client.Key("new"), client.FailFast())).Fails(t, client.CodeFull)
	if n := s.Node("n1").Metric("sealmq_owners_over_quota", ""); n != 1 {
		t.Errorf("the metric counts %v owners", n)
	}

	// Retained messages take space, so they count until they are deleted.
	s.Consume("box", 5)
	time.Sleep(QuotaLag)
	SendOnce(t, sender, "other", 8).Fails(t, client.CodeFull)
	b.Remove()
	if all := Try(First(admin.New(s.Owner).Quotas(ctx, SiteOwner))).In(t); !slices.Equal(all,
		[]admin.Usage{{Owner: SiteOwner, Quota: 2000}}) {
		t.Errorf("after the deletion, the usage is %+v", all)
	}
	for _, owner := range []string{"a.>", "*", "operator/admin", "Shop"} {
		Try(0, operator.SetQuota(ctx, owner, 1)).Fails(t, client.CodeBadRequest)
	}
	Try(0, operator.SetQuota(ctx, "nobody", 0)).Fails(t, client.CodeNotFound)
}

func TestRetainedMessagesGiveWayUnderAQuota(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s, ctx := NewSite(t, 1, 2), t.Context()
		log, sender := s.LargeBox(t, "log", client.KeepSetting(time.Hour)), s.ConnectSender()
		s.LargeBox(t, "other")
		s.Send("log", 0, 4, 10_000)
		s.Consume("log", 4)
		Check(t, admin.New(s.Admin).SetQuota(ctx, SiteOwner, 40_000))
		time.Sleep(QuotaLag)
		found := Try(s.Admin.SurveyMailboxes(ctx, client.SurveyOptions{Troubles: wire.TroubleFull, Limit: 9})).In(t)
		if len(found.First) != 1 || found.First[0].Name != "log" || found.First[0].QuotaReached() != 40_000 {
			t.Errorf("the survey has found %+v", found)
		}
		SendOnce(t, sender, "other", 8).Fails(t, client.CodeFull)
		SendOnce(t, sender, "log", 50_000).Fails(t, client.CodeFull)
		Try(sender.Fanout(ctx, []string{"log"}, Sealed(2000), client.FailFast())).In(t)
		for range 5 {
			SendOnce(t, sender, "log", 8).In(t)
		}
		if shown := log.Show(); shown.Retained != 3 || shown.Ready != 6 {
			t.Errorf("one retained message has room for all sends, but the mailbox is %+v", shown)
		}
	})
}

func TestOwnerAtItsQuotaCanDrain(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s := NewSite(t, 1, 2)
		s.LargeBox(t, "scans")
		s.LargeBox(t, "results")
		s.Send("scans", 0, 8, 300<<10) // This exceeds the quota by more than the reserve.
		Check(t, admin.New(s.Admin).SetQuota(t.Context(), SiteOwner, 1<<20))
		time.Sleep(QuotaLag)
		s.Send("scans", 8, 10, 300<<10, client.FailFast())
		time.Sleep(QuotaLag)
		SendOnce(t, s.Owner, "scans", 8).Fails(t, client.CodeFull)
		for _, m := range s.Lease("scans", 10) { // Together, the results need more than their share of the reserve.
			SendOnce(t, s.Owner, "results", 100<<10).In(t)
			Check(t, m.Ack(t.Context()))
			time.Sleep(QuotaLag)
		}
	})
}
