package clustertest

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/manage/ca"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestWithdrawalBeforeTheUpgradeLasts(t *testing.T) {
	Simulate(t, testWithdrawalBeforeTheUpgradeLasts)
}

func testWithdrawalBeforeTheUpgradeLasts(t *testing.T) {
	s, ctx := NewSite(t, 1, 1), t.Context()
	o := Try(ca.CreateOrganisation(TempDir(t))).In(t)
	one, two := Try(o.SignTitle(SiteOwner, "one", 0)).In(t), Try(o.SignTitle(SiteOwner, "two", 0)).In(t)
	back := s.GivesTitle(o, "back")
	time.Sleep(time.Second)
	// Below level 5, a withdrawal left only this event. The third title was stored again afterwards.
	Try(s.Node("n1").Control().Commit(ctx, &machine.Audit{Act: audit.Act{
		Principal: "operator/admin", Kind: audit.TitleWithdraw, Subject: SiteOwner, Detail: "resource=one titles=3",
	}})).In(t)

	s.RefusesTitle(one)
	s.RefusesTitle(two)
	if !s.ShowsTitle(back) {
		t.Error("a title that was stored again is gone")
	}
	s.GivesTitle(o, "back")
	s.GivesTitle(o, "one")
}
