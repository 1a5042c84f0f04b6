package clienttest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/simnet"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// keysEnding returns how many mailboxes have that trouble.
func keysEnding(t *testing.T, cluster *clienttest.Cluster) uint64 {
	o := client.SurveyOptions{Troubles: wire.TroubleKeysEnding}
	return sure(cluster.Admin().SurveyMailboxes(t.Context(), o)).Found
}

func (s *service) wantKeysFor(want time.Duration) {
	s.t.Helper()
	until, _, err := s.KeysUntil(s.t.Context(), "box")
	if left := until.Sub(s.cluster.Now()).Round(oneDay); err != nil || left != want {
		s.t.Fatalf("the keys last for %v, want %v: %v", left, want, err)
	}
}

func TestOwnerWhoComesTwiceAYear(t *testing.T) {
	const ttl = 200 * oneDay
	ann, sam := annAndSam(t, client.TTLSetting(ttl), client.KeysLastSetting(true))
	ctx, cluster := t.Context(), ann.cluster
	sure(ann.CreateMailbox(ctx, "usual", client.With(client.KeysLastSetting(false))))
	for range 2 {
		ann.Close()
		cluster.Advance(91 * oneDay)
		sam.send("spring")
		cluster.Advance(90 * oneDay)
		sam.forget()
		sam.send("summer")
		_, err := sam.Send(ctx, "usual", nil)
		wantCode(t, err, client.CodeNoKey)
		if n := keysEnding(t, cluster); n != 1 {
			t.Errorf("%d mailboxes have keys that end, want only the empty one", n)
		}
		ann.forget()
		ann.gets("spring", "summer")
		sam.wantKeysFor(ttl)
	}
}

// A call waits only three seconds for a renewal that it does not need, so this test runs in virtual time.
func TestEveryVisitKeepsAMailboxOpenForAYear(t *testing.T) {
	t.Parallel()
	bubble.Run(t, visitInEveryWay)
}

func visitInEveryWay(t *testing.T) {
	simnet.New(t, simnet.Options{})
	ann, sam := startAnnAndSam(t)
	ctx := t.Context()
	sure(sam.CreateMailbox(ctx, "jobs", client.With(client.SignedReceiptsSetting(true))))
	sam.wantKeysFor(365 * oneDay)
	for kind, visit := range map[string]func(){
		"send":    func() { sure(ann.Send(ctx, "box", nil)) },
		"reply":   func() { sure(ann.Send(ctx, "jobs", nil, client.ReplyTo("box"))) },
		"receipt": func() { sure(ann.Send(ctx, "jobs", nil, client.ReceiptTo("box"))) },
		"ensure":  func() { sure(ann.EnsureMailboxes(ctx, client.MailboxSpec{Name: "box"})) },
		"set":     func() { sure(ann.SetMailbox(ctx, "box", client.FailuresSetting(3))) },
		"pattern": func() { sure(ann.RenewKeys(ctx, ">")) },
	} {
		t.Log(kind)
		ann.Close()
		ann.cluster.Advance(8 * oneDay)
		ann.forget()
		sam.wantKeysFor(357 * oneDay)
		visit()
		sam.wantKeysFor(365 * oneDay)
	}
	ann.Close()
	ann.cluster.Advance(300 * oneDay) // The certificates end after a year in all.
	sam.send("late")
	ann.forget()
	ann.gets("late")
}

func TestImportChoosesNoYear(t *testing.T) {
	ann, _ := annAndSam(t, client.KeysLastSetting(false))
	moved := ann.in(startInMemory(t))
	sure(0, moved.imports(ann.export(), ann.id().Fingerprint()))
	moved.wantKeysFor(30 * oneDay)
}

func TestKeysEndWithTheirExtension(t *testing.T) {
	ann, sam := annAndSam(t)
	ctx, cluster := t.Context(), ann.cluster
	_, err := ann.SetMailbox(ctx, "box", client.KeysLastSetting(true))
	wantCode(t, err, client.CodeBadRequest)
	_, err = ann.CreateMailbox(ctx, "short", client.With(client.KeysLastSetting(true)))
	wantCode(t, err, client.CodeBadRequest)
	sure(ann.SetMailbox(ctx, "box", client.TTLSetting(longTTL), client.KeysLastSetting(true)))
	sam.wantKeysFor(longTTL)
	for _, on := range []bool{true, false} {
		_, err = sam.SetMailbox(ctx, "box", client.KeysLastSetting(on))
		wantCode(t, err, client.CodePermissionDenied)
	}
	sure(ann.SetMailbox(ctx, "box", client.KeysLastSetting(false)))
	sam.wantKeysFor(30 * oneDay)
	sure(ann.SetMailbox(ctx, "box", client.KeysLastSetting(true)))
	sure(ann.SetMailbox(ctx, "box", client.TTLSetting(60*oneDay)))
	sam.wantKeysFor(60 * oneDay)
	ann.rekey()
	sam.wantKeysFor(60 * oneDay)

	moved := ann.in(startInMemory(t))
	sure(0, moved.imports(ann.export(), ann.id().Fingerprint()))
	moved.wantKeysFor(60 * oneDay)

	ann.Close()
	cluster.Advance(49 * oneDay)
	if sam.send("open"); keysEnding(t, cluster) != 0 {
		t.Error("keys with 11 days left are a trouble")
	}
	cluster.Advance(2 * oneDay)
	c := sure(sam.ExplainMailbox(ctx, "box"))
	if c.Troubles&wire.TroubleKeysEnding == 0 || keysEnding(t, cluster) != 1 {
		t.Errorf("keys with 9 days left have the troubles %v", c.Troubles.Names())
	}
	cluster.Advance(10 * oneDay)
	_, err = sam.Send(ctx, "box", nil)
	wantCode(t, err, client.CodeNoKey)
}

// A portal is one principal with a mailbox for each patient. Few patients ever read theirs.
func TestPortalThroughAYear(t *testing.T) {
	t.Parallel()
	patients := testkit.Size(t, 200, 2000, 100_000)
	cluster := clienttest.Start(t)
	ctx, portal, lab := t.Context(), cluster.Client("portal"), cluster.Client("lab")
	specs := make([]client.MailboxSpec, patients)
	for i := range specs {
		specs[i] = client.MailboxSpec{Name: fmt.Sprint("portal.p", i), Settings: []client.Setting{
			client.TTLSetting(400 * oneDay), client.KeysLastSetting(true),
		}}
	}
	sure(portal.EnsureMailboxes(ctx, specs...))
	const readers, months = 3, 12
	perMonth := patients / 100 * 4
	mailboxOf := func(month, i int) string { return specs[readers+month*perMonth+i].Name }
	for month := range months {
		for i := range perMonth {
			sure(lab.Send(ctx, mailboxOf(month, i), []byte("result")))
		}
		for _, spec := range specs[:readers] {
			sure(lab.Send(ctx, spec.Name, []byte("result")))
			sure(0, sure(portal.Receive(ctx, spec.Name))[0].Ack(ctx))
		}
		// Advance waits only for so long, so a large portal renews its keys in the foreground.
		portal.Close()
		cluster.Advance(30 * oneDay)
		portal = cluster.Client("portal")
		for _, r := range sure(portal.RenewKeys(ctx, "portal.>")) {
			sure(0, r.Err)
		}
		if n := keysEnding(t, cluster); n != 0 {
			t.Fatalf("after month %d, the keys of %d mailboxes end", month, n)
		}
	}
	for month := range months {
		if got := sure(portal.Receive(ctx, mailboxOf(month, 0))); len(got) != 1 || !got[0].Signed {
			t.Fatalf("%d messages of month %d", len(got), month)
		}
	}
	last := specs[patients-1].Name
	if sure(lab.Send(ctx, last, nil)); sure(portal.ShowMailbox(ctx, last)).RecordVersion != 2 {
		t.Error("the keys of a mailbox that nobody reads were not renewed exactly once")
	}
}
