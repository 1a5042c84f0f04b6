package clustertest

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	. "github.com/sealmq/sealmq/test/fixture"
)

// padded returns a body of a size that begins with a word.
func padded(word string, size int) []byte { return fmt.Appendf(nil, "%-*s", size, word) }

func TestPeek(t *testing.T) { Simulate(t, testPeek) }

func testPeek(t *testing.T) {
	var spy MailSpy
	s := NewSite(t, 1, 1, WithSmallPieces, spy.Install)
	ctx, b := t.Context(), s.LargeBox(t, "jobs")
	say := func(word string, opts ...client.SendOption) { b.Send([]byte(word), io.EOF, opts...).In(t) }
	because := func(text string) client.NackOption { return client.Cause(errors.New(text)) }

	say("old")
	Check(t, b.Next().Nack(ctx, client.Final()))
	b.Set(client.KeepSetting(time.Hour))

	// Every state, and every form of body.
	b.Send(padded("large", 3*SmallPiece), io.EOF).In(t)
	Check(t, b.Next().Ack(ctx))
	say("declined", client.Header("order", "7"))
	Check(t, b.Next().Nack(ctx, client.Fail(1), client.Delay(0), because("first")))
	Check(t, b.Next().Nack(ctx, client.Final(), client.Fail(402), because("card declined")))
	say("held")
	held := b.Next(client.Lease(time.Hour))
	say("returned")
	Check(t, b.Next().Nack(ctx, because("busy")))
	say("later", client.After(time.Hour))
	b.Send(padded("compressed", 900), io.EOF, client.Compress()).In(t)
	s.LargeBox(t, "other")
	Try(s.Owner.Fanout(ctx, []string{"jobs", "other"}, padded("shared", 900))).In(t)
	const all = "dead old, retained large, dead declined (402 card declined), leased held, ready returned (0 busy), " +
		"delayed later, ready compressed, ready shared"
	before := b.Show()
	WantStored(t, b.Peek(), all)
	WantStored(t, b.Replay(client.ReplayOptions{From: 1}).In(t), all)
	WantStored(t, b.Peek(client.StateDelayed, client.StateRetained), "retained large, delayed later")
	if after := b.Show(); after.Ready != before.Ready || after.Leased != 1 {
		t.Errorf("reading has changed %+v to %+v", before, after)
	}
	stored := b.Peek()
	dead, leased, delayed := stored[2], stored[3], stored[5]
	if dead.Attempts != 2 || dead.DeadReason != "verdict" || dead.Message.Headers["order"] != "7" ||
		!dead.LastError.At.Equal(dead.LastFailed) || leased.ID != held.ID ||
		leased.Until.Sub(held.LeaseEnds()).Abs() > time.Second || time.Until(delayed.Until) < 59*time.Minute {
		t.Errorf("%+v\n%+v\n%+v", dead, leased, delayed)
	}
	Try(0, dead.Message.Ack(ctx)).Fails(t, client.CodeConfig)
	page := client.PeekFilter{Mailbox: "jobs", After: dead.Seq, Limit: 2, Metadata: true}
	WantStored(t, Try(client.Collect(s.Owner.Peek(ctx, page))).In(t), "leased, ready")
	page.States = []client.MessageState{"odd"}
	Try(client.Collect(s.Owner.Peek(ctx, page))).Fails(t, client.CodeBadRequest)

	// The lists have the same ids, and an operator sees those but nothing that is sealed.
	letters := Try(client.Collect(s.Admin.DeadMessages(ctx, client.DeadFilter{Mailbox: "jobs"}))).In(t)
	scheduled := Try(client.Collect(s.Admin.ScheduledMessages(ctx, client.ScheduledFilter{Mailbox: "jobs"}))).In(t)
	seen := LargeBox{T: t, C: s.Admin, Name: "jobs"}.Peek(client.StateDead)[1]
	if letters[1].ID != dead.ID || scheduled[0].ID != delayed.ID || seen.ID != dead.ID || seen.Err == nil ||
		seen.Message != nil || seen.LastError != nil {
		t.Errorf("%+v\n%+v\n%+v", letters, scheduled, seen)
	}
	stranger := s.Connect("stranger", pki.Service)
	Try(client.Collect(stranger.Peek(ctx, client.PeekFilter{Mailbox: "jobs"}))).Fails(t, client.CodePermissionDenied)

	// A body that no node can read is shown as such, and hides no other. A replay waits a little for it.
	spy.Lost.Store(uint32(delayed.Bytes))
	WantStored(t, b.Peek()[4:7], "ready returned (0 busy), delayed !unavailable, ready compressed")
	WantStored(t, b.Replay(client.ReplayOptions{From: delayed.Seq}).In(t)[:2], "delayed !unavailable, ready compressed")
	time.AfterFunc(2*time.Second, func() { spy.Lost.Store(0) })
	WantStored(t, b.Replay(client.ReplayOptions{From: delayed.Seq}).In(t)[:1], "delayed later")

	// The last error survives a requeue and an import. A large message that is removed meanwhile is not a forgery.
	Try(s.Owner.Requeue(ctx, "jobs", dead.Seq)).In(t)
	file := b.Export()
	b.Set(client.KeepSetting(0))
	ReadBody(ctx, stored[1].Message).Fails(t, client.CodePositionGone)
	b.Remove()
	b.Load(file).In(t)
	WantStored(t, b.Peek(), strings.NewReplacer("dead d", "ready d", "leased", "ready").Replace(all))

	// A message that waits behind its key has a state of its own. A receipt that the cluster wrote has no body.
	keyed := s.LargeBox(t, "keyed")
	Try(s.Owner.CreateMailbox(ctx, "receipts", client.With(client.OpensSetting(client.OpensReceipts)))).In(t)
	keyed.Send([]byte("pay"), io.EOF, client.OrderKey("7"), client.ReceiptTo("receipts")).In(t)
	keyed.Send([]byte("cancel"), io.EOF, client.OrderKey("7")).In(t)
	Check(t, keyed.Next().Nack(ctx, client.Final(), because("no funds")))
	WantStored(t, keyed.Peek(), "dead pay (0 no funds), waiting cancel")
	WantStored(t, keyed.Peek(client.StateWaiting), "waiting cancel")
	time.Sleep(time.Second)
	WantStored(t, LargeBox{T: t, C: s.Owner, Name: "receipts"}.Peek(), "ready !unsupported")

	if strings.Contains(s.Logs.String(), "card declined") {
		t.Error("a node has logged an error text")
	}
}
