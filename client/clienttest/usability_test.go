package clienttest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

func wantHint(t *testing.T, err error, code client.Code, hint string) {
	t.Helper()
	wantCode(t, err, code)
	e, _ := errors.AsType[*client.Error](err)
	if !strings.Contains(e.Hint, hint) || strings.Contains(e.Hint, "keyring") {
		t.Errorf("the hint is %q, want one with %q", e.Hint, hint)
	}
}

func TestHintsLeadSomewhere(t *testing.T) {
	cluster, ctx := clienttest.StartWith(t, clienttest.Options{NoGrants: true}), t.Context()
	cluster.Grant("billing", "manage", ">")
	cluster.Grant("shop", "send", ">")
	b := newBox(t, cluster, "jobs")
	b.send(client.ReplyTo("answers"))
	nothing := func(context.Context, *client.Message) error { return nil }
	t.Run("another's mailbox", func(t *testing.T) {
		_, err := b.sender.Receive(ctx, "jobs")
		wantHint(t, err, client.CodePermissionDenied, `identity "billing"`)
		wantHint(t, b.sender.Work(ctx, "jobs", nothing), client.CodePermissionDenied, `identity "billing"`)
		cluster.Grant("shop", "receive", "jobs")
		_, err = b.sender.Receive(ctx, "jobs")
		wantHint(t, err, client.CodeNoKey, `identity "billing"`)
	})
	t.Run("a large answer", func(t *testing.T) {
		_, err := b.receive(1)[0].Reply(ctx, make([]byte, 3<<20))
		wantHint(t, err, client.CodeTooLarge, "does not accept a large message as a reply")
	})
	t.Run("a wrong name", func(t *testing.T) {
		_, err := b.sender.Send(ctx, "Patient.A", nil)
		wantHint(t, err, client.CodeBadRequest, `"Patient.A". A name consists of dot-separated parts of a-z`)
	})
	t.Run("settings", func(t *testing.T) {
		_, err := b.owner.SetMailbox(ctx, "jobs", client.TTLSetting(time.Second))
		shown, _ := b.owner.ShowMailbox(ctx, "jobs")
		if text := fmt.Sprint(err, shown.Settings); !strings.Contains(text, "1m to 400d") ||
			!strings.Contains(text, "[ttl=14d lease=30s failures=20 max-messages=none") {
			t.Error(text)
		}
	})
}

func TestReplyFallsBackToTheID(t *testing.T) {
	cluster, ctx := clienttest.Start(t), t.Context()
	b := newBox(t, cluster, "jobs")
	if _, err := b.sender.CreateMailbox(ctx, "receipts"); err != nil {
		t.Fatal(err)
	}
	sent := b.send(client.ReplyTo("receipts"))
	b.send(client.ReplyTo("receipts"), client.Correlation([]byte("own")))
	for i, m := range b.receive(2) {
		if _, err := m.Reply(ctx, nil); err != nil {
			t.Fatal(err)
		}
		got, err := b.sender.Receive(ctx, "receipts")
		if want := [][]byte{sent.ID[:], []byte("own")}[i]; len(got) != 1 || !bytes.Equal(got[0].Correlation, want) {
			t.Errorf("answer %d lacks the correlation %x: %v", i, want, err)
		}
	}
}

func TestCompressFallsBackToTheBodyAsItIs(t *testing.T) {
	cluster, ctx := clienttest.Start(t), t.Context()
	b := newBox(t, cluster, "plain", client.OpensSetting(client.OpensLarge|client.OpensShared))
	newBox(t, cluster, "all", client.OpensSetting(client.OpensAll))
	body := make([]byte, 1<<20+1)
	small, err1 := b.sender.Send(ctx, "plain", body[:9000], client.Compress())
	many, err2 := b.sender.Fanout(ctx, []string{"plain", "all"}, body[:9000], client.Compress())
	large, err3 := b.sender.SendReader(ctx, "plain", bytes.NewReader(body), client.Compress())
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	if small.SealedBytes < 9000 || many[0].SealedBytes < 9000 || many[1].SealedBytes > 2000 ||
		large.SealedBytes < 1<<20 {
		t.Errorf("%+v, %+v, %+v", small, many, large)
	}
	for i, m := range b.receive(3, client.Large()) {
		r := m.Open(ctx)
		if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, body[:[]int{9000, 9000, len(body)}[i]]) {
			t.Errorf("message %d has %d bytes: %v", i, len(got), err)
		}
		r.Close()
	}
}

func TestFailFast(t *testing.T) {
	cluster := clienttest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	fine, full := newBox(t, cluster, "fine"), newBox(t, cluster, "full", client.MaxMessagesSetting(1))
	newBox(t, cluster, "paused", client.PauseSetting(true, false), client.OpensSetting(client.OpensAll))
	full.send()
	shop := fine.sender
	results, _ := shop.Fanout(ctx, []string{"full", "fine", "paused", "fine"}, nil, client.FailFast())
	wantCode(t, results[0].Err, client.CodeFull)
	wantCode(t, results[2].Err, client.CodePaused)
	if results[1].Err != nil || results[1].Repeated || !results[3].Repeated {
		t.Errorf("%+v", results)
	}
	_, err := shop.Send(ctx, "full", nil, client.FailFast())
	wantCode(t, err, client.CodeFull)
	_, err = shop.SendReader(ctx, "paused", bytes.NewReader(make([]byte, 3<<20)), client.FailFast())
	if wantCode(t, err, client.CodePaused); ctx.Err() != nil {
		t.Fatal("a send has waited for its deadline")
	}

	// Only the result for the second mailbox makes room in the first.
	var order []string
	_, err = shop.Fanout(ctx, []string{"full", "fine", "fine"}, nil, client.OnResult(func(r client.FanoutResult) {
		if order = append(order, r.Mailbox); r.Mailbox == "fine" {
			full.owner.SetMailbox(ctx, "full", client.MaxMessagesSetting(2))
		}
	}))
	if err != nil || !slices.Equal(order, []string{"fine", "full"}) {
		t.Errorf("results came for %v: %v", order, err)
	}
}

func TestHandlerKnowsItsLastTry(t *testing.T) {
	cluster := clienttest.Start(t)
	b := newBox(t, cluster, "a.jobs",
		client.FailuresSetting(3), client.FirstBackOffSetting(time.Hour), client.MaxBackOffSetting(12*time.Hour))
	once := newBox(t, cluster, "a.once", client.FailuresSetting(1))
	newBox(t, cluster, "b.other").send()
	b.send()
	once.send()
	tries := make(chan string, 10)
	handle := func(_ context.Context, m *client.Message) error {
		if tries <- fmt.Sprint(m.Attempt, m.Failures, m.LastTry); m.Mailbox == "a.jobs" && m.Attempt == 1 {
			return client.NotNow(time.Minute)
		}
		return errors.New("declined")
	}
	once.subscribe(handle)
	cluster.WaitIdle("a.once")
	b.subscribe(handle)
	for _, delay := range []time.Duration{time.Minute, time.Hour, 2 * time.Hour} { // NotNow has not doubled them
		if m := cluster.WaitIdle("a.*"); m.Parked != 1 || m.Dead != 1 {
			t.Fatalf("%+v", m)
		}
		cluster.Advance(delay + time.Second)
	}
	if m := cluster.WaitIdle("a.*"); m.Dead != 2 {
		t.Fatalf("%+v", m)
	}
	for _, want := range []string{"1 0 true", "1 0 false", "2 0 false", "3 1 false", "4 2 true"} {
		if got := <-tries; got != want {
			t.Errorf("attempt, failures and last try are %s, want %s", got, want)
		}
	}
	for pattern, want := range map[string]string{"a.*": "a.jobs a.once", "*.once": "a.once", "b.>": ""} {
		var names []string
		for m, err := range b.owner.DeadMessages(t.Context(), client.DeadFilter{Mailbox: pattern}) {
			if names = append(names, m.Mailbox); err != nil {
				t.Fatal(err)
			}
		}
		if strings.Join(names, " ") != want {
			t.Errorf("%s has dead messages in %v", pattern, names)
		}
	}
}

func TestHandleMakesALargeMessage(t *testing.T) {
	m := &client.Message{Body: make([]byte, 3<<20)}
	for range 2 {
		r := clienttest.Handle(t.Context(), func(ctx context.Context, m *client.Message) error {
			n, err := io.Copy(io.Discard, m.Open(ctx))
			if !m.IsLarge() || m.Body != nil || m.Size() != 3<<20 || n != 3<<20 {
				return fmt.Errorf("large: %t, %d of %d bytes", m.IsLarge(), n, m.Size())
			}
			return err
		}, m)
		if r.Err != nil {
			t.Error(r.Err)
		}
	}
}
