package clustertest

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/ca"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

func TestWithdrawalLasts(t *testing.T) { Simulate(t, testWithdrawalLasts) }

func testWithdrawalLasts(t *testing.T) {
	s, ctx, dir := NewSite(t, 1, 1), t.Context(), TempDir(t)
	o := Try(ca.CreateOrganisation(dir)).In(t)
	title, other := s.GivesTitle(o, "news"), s.GivesTitle(o, "other")
	fast := *title // A clock was ahead.
	fast.Resource, fast.Since = "fast", title.Since.AddDate(0, 6, 0)
	fast.Issued = fast.Since
	Check(t, fast.Sign(Try(pki.ReadSigningKey(dir+"/org.key")).In(t)))
	Check(t, admin.New(s.Admin).PutStatements(ctx, ca.Encode(&fast)))
	s.BackUp()
	Check(t, admin.New(s.Admin).WithdrawTitles(ctx, ca.Encode(title, &fast)))
	s.RefusesTitle(title)

	Eventually(t, "the ledger", func() bool { return Try(admin.New(s.Admin).Backups(ctx)).In(t).LedgerShipped == 2 })
	s, _ = s.Lose()
	s.RefusesTitle(title)
	lookup := &wire.StatementList{Name: SiteOwner, Mailbox: "news"}
	shown := Retry[*wire.StatementListReply](t, s.Leader(t, "operator/admin", 0), lookup).Statements
	isPastTitle := func(b []byte) bool { return org.IsPast(b) && bytes.HasSuffix(b, title.Marshal()) }
	if !slices.ContainsFunc(shown, isPastTitle) {
		t.Error("the restored receipts have lost their title")
	}
	if !s.ShowsTitle(other) {
		t.Error("the restore has lost another title")
	}
	s.GivesTitle(o, "fast")
	s.RefusesTitle(&fast)
	Check(t, admin.New(s.Admin).ForgetCertificates(ctx, SiteOwner))
	s.RefusesTitle(title)

	// The register still has the title, like one from an old kit, and renews it under three keys.
	for range 3 {
		s.RefusesTitle(Try(o.SignTitle(SiteOwner, "news", 0)).In(t))
		o = Try(ca.ReplaceOrganisationKey(dir, false, true)).In(t)
	}
	if admin.New(s.Admin).PutStatements(ctx, ca.Encode(title, other)) == nil || !s.ShowsTitle(other) {
		t.Error("a withdrawn title passes with another, or holds that up")
	}
	anew := s.GivesTitle(o, "news")
	Check(t, admin.New(s.Admin).WithdrawTitles(ctx, ca.Encode(anew)))
	Check(t, o.Remove(anew))
	s.GivesTitle(o, "news")
	s.RefusesTitle(anew)
}

func TestOwnWithdrawalsAreLimited(t *testing.T) { Simulate(t, testOwnWithdrawalsAreLimited) }

func testOwnWithdrawalsAreLimited(t *testing.T) {
	s, ctx := NewSite(t, 1, 1), t.Context()
	var titles [][]byte
	for i := range 1025 {
		titles = append(titles, SignedTitle(SiteOwner, fmt.Sprint("box", i)))
	}
	Check(t, admin.New(s.Owner).WithdrawTitles(ctx, titles[1:]))
	Try(0, admin.New(s.Owner).WithdrawTitles(ctx, titles[:1])).Fails(t, client.CodeFull)
	Check(t, admin.New(s.Admin).WithdrawTitles(ctx, titles[:1]))
}
