package clustertest

import (
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/local"
	"github.com/sealmq/sealmq/internal/testkit"
)

// quotaLag is longer than the nodes need to notice a change of an owner's usage.
const quotaLag = 2 * time.Second

func (s *site) usage(owner string) admin.Usage {
	s.t.Helper()
	return try(first(admin.New(s.admin).Quotas(s.t.Context(), owner))).in(s.t)[0]
}

func (s *site) trySend(mailbox string) got[client.Sent] {
	return try(s.owner.Send(s.t.Context(), mailbox, []byte("one more"), client.FailFast()))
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

	refusesAll := func() {
		t.Helper()
		for _, name := range names[:2] {
			s.trySend(name).fails(t, client.CodeFull)
		}
		boxes[0].send(sealed(3*smallPiece), io.EOF, client.FailFast()).fails(t, client.CodeFull)
		results, _ := s.owner.Fanout(ctx, []string{names[0], "other"}, sealed(2000), client.FailFast())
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
	next.trySend(names[1]).fails(t, client.CodeFull)
	dead := next.lease(names[1], 1)[0]
	check(t, dead.Nack(ctx, client.Final()))
	try(next.owner.RequeueDead(ctx, names[1], dead.Seq)).in(t)
	next.consume(names[0], 10)
	time.Sleep(quotaLag)
	next.trySend(names[1]).in(t)
}

func TestDefaultQuota(t *testing.T) { simulate(t, testDefaultQuota) }

func testDefaultQuota(t *testing.T) {
	s, ctx := newSite(t, 1, 1), t.Context()
	operator := admin.New(s.admin)
	b := s.largeBox(t, "box", client.KeepSetting(time.Hour))
	s.send("box", 0, 2, 1000)
	s.send("box", 2, 3, 1000, client.Key("stored"))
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
		if err := s.trySend("box").err; errors.Is(err, client.CodeFull) != step.full {
			t.Errorf("after %+v: %v", step, err)
		}
	}
	s.send("box", 2, 3, 1000, client.Key("stored"), client.FailFast()) // A repeat stores nothing.
	try(s.owner.Send(ctx, "box", nil, client.Key("new"), client.FailFast())).fails(t, client.CodeFull)
	if n := s.node("n1").Metric("sealmq_owners_over_quota", ""); n != 1 {
		t.Errorf("the metric counts %v owners", n)
	}

	// Retained messages take space, so they count until they are deleted.
	s.consume("box", 5)
	time.Sleep(quotaLag)
	s.trySend("box").fails(t, client.CodeFull)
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
