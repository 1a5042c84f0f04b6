package clienttest_test

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/wire"
)

func mailboxWith(t *testing.T, c *client.Client, name string, settings ...client.Setting) {
	t.Helper()
	results, err := c.EnsureMailboxes(t.Context(), client.MailboxSpec{Name: name, Settings: settings})
	if err != nil || results[0].Err != nil {
		t.Fatal(results, err)
	}
}

func timeSetting(which wire.Setting, d time.Duration) client.Setting {
	return client.Setting{Setting: which, Value: uint64(d.Milliseconds())}
}

// mustReceive receives one message, checks its body, and returns it.
func mustReceive(t *testing.T, c *client.Client, body []byte, options ...client.ReceiveOption) *client.Message {
	t.Helper()
	options = append(options, client.Max(1), client.Large(), client.Wait(time.Minute), client.Lease(time.Hour))
	all, err := c.Receive(t.Context(), "box", options...)
	if err != nil || len(all) != 1 {
		t.Fatalf("%d messages: %v", len(all), err)
	}
	r := all[0].Open(t.Context())
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, body) {
		t.Fatalf("a body of %d bytes, want %d: %v", len(got), len(body), err)
	}
	return all[0]
}

// Requeued messages still have their pieces, shared bodies, session headers and keys long after dead-keep.
func TestRequeuedMessagesOutliveDeadKeep(t *testing.T) {
	ctx, cluster := t.Context(), clienttest.Start(t)
	sam, ann := cluster.Client("sam"), cluster.Client("ann")
	opens := client.OpensSetting(client.OpensAll)
	mailboxWith(t, ann, "box", opens, timeSetting(wire.SettingLife, 90*oneDay),
		timeSetting(wire.SettingDeadKeep, oneDay))
	mailboxWith(t, ann, "other", opens)
	bodies := [][]byte{bytes.Repeat([]byte("large"), 300_000), bytes.Repeat([]byte("shared"), 10_000)}
	if _, err := sam.SendReader(ctx, "box", bytes.NewReader(bodies[0])); err != nil {
		t.Fatal(err)
	}
	if _, err := sam.Fanout(ctx, []string{"box", "other"}, bodies[1]); err != nil {
		t.Fatal(err)
	}
	var seqs []uint64
	for _, body := range bodies {
		m := mustReceive(t, ann, body)
		if seqs = append(seqs, m.Seq); m.Nack(ctx, client.Final()) != nil {
			t.Fatal("the nack has failed")
		}
	}
	if r, err := ann.Requeue(ctx, "box", seqs...); err != nil || r != (client.Requeued{Messages: 2}) {
		t.Fatalf("%+v, %v", r, err)
	}
	for range 4 {
		cluster.Advance(20 * oneDay)
		if err := mustReceive(t, ann, bodies[0]).Nack(ctx, client.Release()); err != nil {
			t.Fatal(err)
		}
	}
	cluster.Restart()
	for _, body := range bodies {
		mustReceive(t, ann, body)
	}
}

// A receiver that has forgotten the option Large loses nothing, and does not go unnoticed.
func TestUnopenedMessageIsSeenAndKept(t *testing.T) {
	ctx, cluster := t.Context(), clienttest.Start(t)
	sam, ann := cluster.Client("sam"), cluster.Client("ann")
	mailboxWith(t, ann, "box", client.OpensSetting(client.OpensAll))
	body := make([]byte, 1<<20+1)
	if _, err := sam.SendReader(ctx, "box", bytes.NewReader(body)); err != nil {
		t.Fatal(err)
	}
	refuse := func(age time.Duration) {
		t.Helper()
		if got, _ := ann.Receive(ctx, "box"); len(got) > 0 {
			t.Fatal("the message was shown")
		}
		cluster.WaitIdle("box")
		c, err := ann.ExplainMailbox(ctx, "box")
		if err != nil || int64(c.WaitedMillis) < age.Milliseconds() ||
			c.Troubles&wire.TroubleHandedBack == 0 && age > 0 {
			t.Fatalf("%+v, %v", c, err)
		}
	}
	refuse(0)
	cluster.Advance(time.Hour)
	refuse(time.Hour)
	cluster.Advance(15 * oneDay)
	ann.Receive(ctx, "box")
	dead, err := client.Collect(ann.DeadMessages(ctx, client.DeadFilter{Mailbox: "box"}))
	if err != nil || len(dead) != 1 || dead[0].Reason != "expired" {
		t.Fatalf("%+v, %v", dead, err)
	}
	if r, err := ann.Requeue(ctx, "box", dead[0].Seq); err != nil || r != (client.Requeued{Messages: 1}) {
		t.Fatalf("%+v, %v", r, err)
	}
	noError(t, mustReceive(t, ann, body).Nack(ctx, client.Final()))
	cluster.Advance(13*oneDay + 12*time.Hour)
	if r, err := ann.Requeue(ctx, "box", dead[0].Seq); err != nil || r != (client.Requeued{Messages: 1, Expired: 1}) {
		t.Fatalf("%+v, %v", r, err)
	}
	if got, _ := ann.Receive(ctx, "box", client.Large()); len(got) > 0 {
		t.Fatal("a receiver has taken the node's word for the expiry time")
	}
	cluster.WaitIdle("box")
	cluster.Advance(2 * time.Minute)
	mustReceive(t, ann, body, client.Expired())
}

func TestWarningsAboutTimes(t *testing.T) {
	ctx, cluster := t.Context(), clienttest.Start(t)
	ann := cluster.Client("ann")
	mailboxWith(t, ann, "box")
	mailboxWith(t, ann, "short", timeSetting(wire.SettingLife, oneDay))
	mailboxWith(t, ann, "fan")
	var said []string
	o := cluster.Identity("ann")
	o.OnEvent = func(e client.Event) {
		if e.Kind == client.EventWarning {
			said = append(said, e.Mailbox+": "+e.Err.Error())
		}
	}
	c := cluster.Connect(o)
	for i, send := range []struct {
		mailbox string
		options []client.SendOption
		soon    bool
	}{
		{"box", []client.SendOption{client.After(12 * oneDay)}, false},
		{"box", []client.SendOption{client.After(5 * time.Minute), client.TTL(10 * time.Minute)}, false},
		{"box", []client.SendOption{client.After(14*oneDay - time.Hour)}, true},
		{"box", []client.SendOption{client.After(55 * time.Minute), client.TTL(time.Hour)}, true},
		{"short", []client.SendOption{client.After(23*time.Hour + 30*time.Minute)}, true},
		{"short", []client.SendOption{client.TTL(2 * oneDay)}, false},
	} {
		sent, err := c.Send(ctx, send.mailbox, []byte("x"), send.options...)
		if err != nil || sent.ExpiresSoon != send.soon {
			t.Fatalf("send %d: %+v, %v", i, sent, err)
		}
	}
	if _, err := c.Fanout(ctx, []string{"fan"}, []byte("x"), client.After(14*oneDay-2*time.Hour)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Send(ctx, "box", []byte("x")); err != nil {
		t.Fatal(err)
	}
	if err := mustReceive(t, c, []byte("x")).Nack(ctx, client.Delay(72*time.Hour)); err != nil {
		t.Fatal(err)
	}
	c.Close() // waits for OnEvent
	for _, want := range []string{
		"box: the message expires 1h after it is due", "short: the message expires 30m after it is due",
		"short: the message expires after the mailbox's TTL of 1d, not after the requested 2d",
		"fan: the message expires 2h after it is due", ": the redelivery delay was reduced to 12h",
	} {
		if all := strings.Join(said, "\n"); strings.Count(all, want) != 1 {
			t.Errorf("%q is not once among the warnings:\n%s", want, all)
		}
	}
}

func TestReplayOpensNoMessageLate(t *testing.T) {
	ann, sam := annAndSam(t)
	sam.send("late")
	ann.cluster.Advance(5 * oneDay)
	noError(t, sure(ann.Receive(t.Context(), "box"))[0].Nack(t.Context(), client.Final()))
	ann.cluster.Advance(11 * oneDay)
	sure(ann.Requeue(t.Context(), "box", 1))
	wantCode(t, ann.replay()[0].Err, client.CodeExpired)
	if got := sure(ann.Receive(t.Context(), "box")); len(got) != 1 {
		t.Errorf("a receiver gets %d messages", len(got))
	}
}
