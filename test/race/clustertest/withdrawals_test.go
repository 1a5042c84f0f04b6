package clustertest

import (
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/manage/ca"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestWithdrawalBeforeTheUpgradeLasts(t *testing.T) {
	Simulate(t, testWithdrawalBeforeTheUpgradeLasts)
}

func testWithdrawalBeforeTheUpgradeLasts(t *testing.T) {
	s, ctx := NewSite(t, 1, 1, BelowWithdrawals), t.Context()
	o := Try(ca.CreateOrganisation(TempDir(t))).In(t)
	one, two, back := s.GivesTitle(o, "one"), s.GivesTitle(o, "two"), s.GivesTitle(o, "back")
	time.Sleep(time.Second)
	Check(t, admin.New(s.Admin).WithdrawTitles(ctx, ca.Encode(one, two, back)))
	Check(t, admin.New(s.Admin).PutStatements(ctx, ca.Encode(back)))
	isOther := func(act string) bool { return act != audit.StatementPut }
	events := func() int {
		return len(slices.DeleteFunc(s.ActsOf("operator/admin"), isOther))
	}
	if !s.ShowsTitle(back) || events() > 0 {
		t.Error("the released level has changed")
	}

	Check(t, admin.New(s.Admin).FinishUpgrade(ctx))
	s.RefusesTitle(one)
	s.RefusesTitle(two)
	s.GivesTitle(o, "back")
	s.GivesTitle(o, "one")
	if n := events(); n != 1 {
		t.Errorf("a renewal and a new title have %d events", n)
	}
}
