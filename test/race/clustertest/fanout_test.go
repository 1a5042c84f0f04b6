package clustertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

func fanoutCodes(results []client.FanoutResult) (all []client.Code) {
	for _, r := range results {
		code := client.Code("stored")
		if e, failed := errors.AsType[*client.Error](r.Err); failed {
			code = e.Code
		} else if r.Duplicate {
			code = "duplicate"
		}
		all = append(all, code)
	}
	return all
}

func TestFanoutHasAResultForEachAndCompletes(t *testing.T) {
	Simulate(t, testFanoutHasAResultForEachAndCompletes)
}

func testFanoutHasAResultForEachAndCompletes(t *testing.T) {
	s, ctx := NewSite(t, 1, 2), t.Context()
	opens := client.OpensSetting(client.OpensShared)
	s.Sharing("to.new", "to.again", "private")
	s.Create("to.old")
	Try(s.Owner.CreateMailbox(ctx, "to.signed", client.Signed(), client.With(opens))).In(t)
	Try(s.Owner.CreateMailbox(ctx, "to.small", client.With(opens, client.MaxBytesSetting(5000)))).In(t)
	s.Grant(t, "shop", wire.ActionSend, "to.>")
	shop, body := s.Connect("shop", pki.Service), Sealed(10_000)
	Try(shop.Send(ctx, "to.again", nil)).In(t)
	Check(t, s.Owner.DeleteMailbox(ctx, "to.again"))
	s.Sharing("to.again")

	names := []string{"to.new", "to.old", "to.signed", "to.again", "to.small", "to.late", "private", "No!", "to.new"}
	send := func(names []string, body []byte, want string) []client.FanoutResult {
		t.Helper()
		results, err := shop.Fanout(ctx, names, body, client.Key("k"), client.ContentType("a/b"))
		failed := slices.ContainsFunc(results, func(r client.FanoutResult) bool { return r.Err != nil })
		if got := fmt.Sprint(fanoutCodes(results)); got != want || (err != nil) != failed {
			t.Fatalf("%s, want %s: %v", got, want, err)
		}
		return results
	}
	r := send(names, body, "[stored stored stored stored too_large not_found permission_denied bad_request stored]")
	if !r[0].Shared || r[1].Shared || !r[2].Shared || r[0].Seq != 0 || r[0].ID == r[2].ID {
		t.Errorf("%+v", r[:3])
	}

	// Another process completes it, though a mailbox takes another form by now.
	s.Sharing("to.late")
	Try(s.Owner.SetMailbox(ctx, "to.old", opens)).In(t)
	Try(s.Owner.SetMailbox(ctx, "to.small", client.MaxBytesSetting(15_000))).In(t)
	shop = s.Connect("shop", pki.Service)
	send(names[:6], body, "[duplicate duplicate duplicate duplicate stored stored]")
	send(names[:1], []byte("other"), "[id_conflict]")

	// A full mailbox holds up no other, and gets the message once it has room.
	next, ended := Sealed(10_000), make(chan error)
	go func() { ended <- Try(shop.Fanout(ctx, names[:6], next)).Err }()
	for _, name := range []string{"to.new", "to.old", "to.signed", "to.again", "to.late"} {
		s.Takes(name, body, next)
	}
	m := s.Lease("to.small", 1)[0]
	if Check(t, m.Ack(ctx)); m.Sender != "shop" || m.ContentType != "a/b" {
		t.Errorf("from %s, of type %s", m.Sender, m.ContentType)
	}
	Check(t, <-ended)
	s.Takes("to.small", next)

	later := Try(shop.Fanout(ctx, names[:3], body, client.After(100*time.Millisecond), client.TTL(time.Hour))).In(t)
	if s.Takes("to.signed", body); later[2].Due.IsZero() {
		t.Error("the message had no delay")
	}
	Try(s.Owner.CreateMailbox(ctx, "to.packed", client.With(client.OpensSetting(client.OpensAll)))).In(t)
	text := bytes.Repeat(body[:1000], 10)
	r, _ = shop.Fanout(ctx, []string{"to.packed", "to.signed"}, text, client.Compress())
	s.Takes("to.signed", text)
	if s.Takes("to.packed", text); !r[0].Shared || r[0].SealedBytes > 2000 || r[1].SealedBytes < len(text) {
		t.Errorf("compressed: %+v", r)
	}
	over, cancel := context.WithCancel(ctx)
	cancel()
	for want, wrong := range map[client.Code]Got[[]client.FanoutResult]{
		client.CodeKeyChanged: Try(shop.Fanout(ctx, names[2:3], body, client.Owner("another"))),
		client.CodeTooLarge:   Try(shop.Fanout(ctx, slices.Repeat(names[2:3], 1001), body)),
		client.CodeBadRequest: Try(shop.Fanout(ctx, names[2:3], body, client.Key(""))),
		client.CodeClosed:     Try(new(client.Client).Fanout(ctx, names[2:3], body)),
		client.CodeTimeout:    Try(shop.Fanout(over, names[2:3], body)),
	} {
		if fanoutCodes(wrong.Value)[0] != want {
			t.Errorf("%v, want %s", wrong.Err, want)
		}
	}
	s.Takes("to.signed")
}

func TestFanoutOnTheWire(t *testing.T) { Simulate(t, testFanoutOnTheWire) }

func testFanoutOnTheWire(t *testing.T) {
	c := StartCluster(t, 1, 2, func(o *broker.Options) { o.BodyBytes = 4096 })
	c.Grant(t, "ada", wire.ActionManage, "ada.>")
	in := map[uint16][]wire.MailboxRef{}
	for i := 0; len(in[1]) < 2 || len(in[2]) == 0; i++ {
		name := fmt.Sprint("ada.", i)
		in[c.GroupOf(name)] = append(in[c.GroupOf(name)], c.Mailbox(t, "ada", name))
	}
	a, b := in[1][0], in[1][1]
	conn := c.Dial(t, "n1", "ada")
	want := func(m *wire.Fanout, codes ...wire.Code) {
		t.Helper()
		for i, r := range Retry[*wire.FanoutReply](t, conn, m).Results {
			if r.Code != codes[i] {
				t.Errorf("mailbox %d: %v, want %v", i, r.Code, codes[i])
			}
		}
	}
	Refused(t, conn.Call(FanoutTo(Sealed(50), a, a)), wire.CodeBadRequest)
	Refused(t, conn.Call(FanoutTo(Sealed(50), a, in[2][0])), wire.CodeBadRequest)
	want(FanoutTo(Sealed(200_000), a), wire.CodeTooLarge)
	m := FanoutTo(Sealed(3000), a, wire.MailboxRef{Slot: a.Slot, ID: Random16()}, b)
	m.Sends[0].Items[0].Header.NotAfterMinutes += 60
	want(m, wire.CodeClockSkew, wire.CodeMailboxGone, wire.CodeOK)
	m.Sends[0].Items[0].Header.NotAfterMinutes -= 60
	want(m, wire.CodeOK, wire.CodeMailboxGone, wire.CodeOK)

	d := Expect[*wire.Deliver](t, conn.Call(Pull(b)))
	if len(d.Items) != 1 || !bytes.Equal(d.Items[0].Sealed, slices.Concat(m.Sends[2].Items[0].Sealed, m.Shared)) {
		t.Errorf("%d messages, or not both parts", len(d.Items))
	}

	limit := &wire.GrantAdd{Subject: "ada", Actions: wire.ActionSend, Resource: "ada.>"}
	limit.SetLimits(wire.GrantLimits{Bytes: wire.Rate{Count: 5000, PerSeconds: 86400}})
	Retry[*wire.GrantAddReply](t, c.Leader(t, "operator/admin", 0), limit)
	want(FanoutTo(Sealed(3000), a, b), wire.CodeOK, wire.CodeRateLimited)
}
