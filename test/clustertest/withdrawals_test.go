package clustertest

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// showsTitle reports whether the cluster shows a title, which a lookup and the list must agree on.
func (s *site) showsTitle(title *org.Statement) bool {
	s.t.Helper()
	is := func(b []byte) bool { return bytes.Equal(b, title.Marshal()) }
	listed := slices.ContainsFunc(try(admin.New(s.admin).Statements(s.t.Context())).in(s.t), is)
	lookup := &wire.StatementList{Name: title.Subject, Mailbox: title.Resource}
	reply := retry[*wire.StatementListReply](s.t, s.leader(s.t, "operator/admin", 0), lookup)
	if slices.ContainsFunc(reply.Statements, is) != listed {
		s.t.Errorf("the list has the title: %t, and a lookup differs", listed)
	}
	return listed
}

// refusesTitle requires that the holder of a title cannot store it in any form, and that an operator cannot either.
func (s *site) refusesTitle(title *org.Statement) {
	s.t.Helper()
	t, ctx := s.t, s.t.Context()
	for _, c := range []*client.Client{s.admin, s.owner} {
		err := admin.New(c).PutStatements(ctx, local.Encode(title))
		if !errors.As(err, new(*admin.WithdrawnError)) || !errors.Is(err, client.CodeBadRequest) {
			t.Errorf("%s uploads the title: %v", c.Principal(), err)
		}
	}
	time.Sleep(time.Second)
	lookAlike := signedTitle(title.Subject, title.Resource)
	check(t, admin.New(s.owner).PutStatements(ctx, [][]byte{lookAlike}))
	check(t, admin.New(s.owner).PutStatements(ctx, [][]byte{title.MarshalPast(title.Until)}))
	released := s.leader(t, "operator/admin", 0).call(&wire.StatementPut{Statements: local.Encode(title)})
	if s.showsTitle(title) || released.Type() != wire.TypeFailure {
		t.Errorf("the title is back, or a released client gets %+v", released)
	}
}

// givesTitle does what "sealmq org title" does, and requires that it works.
func (s *site) givesTitle(o *local.Organisation, resource string) *org.Statement {
	s.t.Helper()
	title := try(o.SignTitle(siteOwner, resource, 0)).in(s.t)
	check(s.t, renewal.GiveStatements(s.t.Context(), s.admin, o, local.Encode(title)))
	if title = try(o.Registered(title)).in(s.t); !s.showsTitle(title) {
		s.t.Errorf("the title for %s is not shown", resource)
	}
	return title
}

func belowWithdrawals(o *broker.Options) { o.Testing.Level = machine.LevelWithdrawals - 1 }

func TestWithdrawalLasts(t *testing.T) { simulate(t, testWithdrawalLasts) }

func testWithdrawalLasts(t *testing.T) {
	testkit.NotInShortRace(t)
	s, ctx, dir := newSite(t, 1, 1, belowWithdrawals), t.Context(), tempDir(t)
	o := try(local.CreateOrganisation(dir)).in(t)
	title, other := s.givesTitle(o, "news"), s.givesTitle(o, "other")
	fast := *title // A clock was ahead.
	fast.Resource, fast.Since = "fast", title.Since.AddDate(0, 6, 0)
	fast.Issued = fast.Since
	check(t, fast.Sign(try(pki.ReadPrivateKey(dir+"/org.key")).in(t).(ed25519.PrivateKey)))
	check(t, admin.New(s.admin).PutStatements(ctx, local.Encode(&fast)))
	s.backUp()
	check(t, s.admin.FinishUpgrade(ctx))
	check(t, admin.New(s.admin).WithdrawTitles(ctx, local.Encode(title, &fast)))
	s.refusesTitle(title)

	eventually(t, "the ledger", func() bool { return try(s.admin.Backups(ctx)).in(t).LedgerShipped == 2 })
	s, _ = s.lose()
	s.refusesTitle(title)
	if !s.showsTitle(other) {
		t.Error("the restore has lost another title")
	}
	s.givesTitle(o, "fast")
	s.refusesTitle(&fast)
	check(t, admin.New(s.admin).ForgetCertificates(ctx, siteOwner))
	s.refusesTitle(title)

	// The register still has the title, like one from an old kit, and renews it under three keys.
	for range 3 {
		s.refusesTitle(try(o.SignTitle(siteOwner, "news", 0)).in(t))
		o = try(local.ReplaceOrganisationKey(dir, false, true)).in(t)
	}
	if admin.New(s.admin).PutStatements(ctx, local.Encode(title, other)) == nil || !s.showsTitle(other) {
		t.Error("a withdrawn title passes with another, or holds that up")
	}
	anew := s.givesTitle(o, "news")
	check(t, admin.New(s.admin).WithdrawTitles(ctx, local.Encode(anew)))
	check(t, o.Remove(anew))
	s.givesTitle(o, "news")
	s.refusesTitle(anew)
}

func TestWithdrawalBeforeTheUpgradeLasts(t *testing.T) {
	simulate(t, testWithdrawalBeforeTheUpgradeLasts)
}

func testWithdrawalBeforeTheUpgradeLasts(t *testing.T) {
	s, ctx := newSite(t, 1, 1, belowWithdrawals), t.Context()
	o := try(local.CreateOrganisation(tempDir(t))).in(t)
	one, two, back := s.givesTitle(o, "one"), s.givesTitle(o, "two"), s.givesTitle(o, "back")
	time.Sleep(time.Second)
	check(t, admin.New(s.admin).WithdrawTitles(ctx, local.Encode(one, two, back)))
	check(t, admin.New(s.admin).PutStatements(ctx, local.Encode(back)))
	isOther := func(act string) bool { return act != audit.StatementPut }
	events := func() int {
		return len(slices.DeleteFunc(s.actsOf("operator/admin"), isOther))
	}
	if !s.showsTitle(back) || events() > 0 {
		t.Error("the released level has changed")
	}

	check(t, s.admin.FinishUpgrade(ctx))
	s.refusesTitle(one)
	s.refusesTitle(two)
	s.givesTitle(o, "back")
	s.givesTitle(o, "one")
	if n := events(); n != 1 {
		t.Errorf("a renewal and a new title have %d events", n)
	}
}

func TestOwnWithdrawalsAreLimited(t *testing.T) { simulate(t, testOwnWithdrawalsAreLimited) }

func testOwnWithdrawalsAreLimited(t *testing.T) {
	testkit.NotUnderRace(t)
	s, ctx := newSite(t, 1, 1), t.Context()
	var titles [][]byte
	for i := range 1025 {
		titles = append(titles, signedTitle(siteOwner, fmt.Sprint("box", i)))
	}
	check(t, admin.New(s.owner).WithdrawTitles(ctx, titles[1:]))
	try(0, admin.New(s.owner).WithdrawTitles(ctx, titles[:1])).fails(t, client.CodeFull)
	check(t, admin.New(s.admin).WithdrawTitles(ctx, titles[:1]))
}
