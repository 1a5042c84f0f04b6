package clienttest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

func (s *service) peek() []*client.StoredMessage {
	return sure(client.Collect(s.Peek(s.t.Context(), client.PeekFilter{Mailbox: "box"})))
}

func (s *service) replay() []*client.StoredMessage {
	return sure(client.Collect(s.Replay(s.t.Context(), "box", client.ReplayOptions{})))
}

// Work stores what a handler returns. The owner can read that and the body in later key epochs, under a new identity
// key, and when the message's TTL is over.
func TestLastErrorsOutlastKeys(t *testing.T) {
	ann, sam := annAndSam(t, client.FailuresSetting(1))
	results := []struct {
		err  error
		want string
	}{
		{errors.New("plain"), "0 plain"},
		{client.NackWith(errors.New("card declined"), client.Fail(402)), "402 card declined"},
		{fmt.Errorf("wrapped: %w", client.NeverAgain(errors.New("bad"))), "0 wrapped: bad"},
		{client.NackWith(errors.New("local"), client.Cause(errors.New("stored"))), "0 stored"},
		{client.NackWith(nil, client.Fail(7)), "7 "},
		{client.NackWith(nil, client.Final()), ""},
	}
	for i := range results {
		sam.send(fmt.Sprint(i), client.TTL(oneDay))
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() {
		done <- ann.Work(ctx, "box", func(_ context.Context, m *client.Message) error { return results[m.Seq-1].err })
	}()
	ann.cluster.WaitIdle("box")
	stop()
	<-done
	ann.cluster.Advance(13 * oneDay)
	ann.gets() // renews the keys
	ann.rekey()
	all := ann.peek()
	for i, m := range all {
		got := ""
		if m.LastError != nil {
			got = fmt.Sprint(m.LastError.Code, " ", m.LastError.Text)
		}
		if m.Err != nil || string(m.Message.Body) != fmt.Sprint(i) || got != results[i].want {
			t.Errorf("message %d has the last error %q, want %q: %v", i, got, results[i].want, m.Err)
		}
	}
	if len(all) != len(results) {
		t.Fatalf("%d messages", len(all))
	}
	wantCode(t, ann.replay()[0].Err, client.CodeExpired)
	wantCode(t, ann.Handles("h1.x").Nack(t.Context(), client.Cause(context.Canceled))[0], client.CodeConfig)
}

// A replay pins a sender at its first message, and refuses a namesake on the same page. A peek pins nobody.
func TestReplayPinsSenders(t *testing.T) {
	ann, sam := annAndSam(t)
	namesake, _ := unsignedService(t, sam.cluster, "sam")
	senders := []*client.Client{sam.Client, namesake}
	const each = 100 // enough to be opened in parallel
	for _, c := range senders {
		sender := c.Sender("box")
		for range each {
			sender.Send(t.Context(), []byte("job"))
		}
		sure(0, sender.Flush(t.Context()))
	}
	for _, m := range ann.peek()[:each] {
		if m.Err != nil || m.Message.Trust != client.TrustNew {
			t.Fatalf("a peek shows %+v", m)
		}
	}
	all := ann.replay()
	if len(all) != 2*each || all[0].Message.Trust != client.TrustNew || all[1].Message.Trust != client.TrustPinned {
		t.Fatalf("%d messages, beginning with %+v", len(all), all[0])
	}
	for _, m := range append(all[each:], ann.peek()[each]) {
		if wantCode(t, m.Err, client.CodeKeyChanged); m.Message != nil {
			t.Fatal("the message of a namesake is shown")
		}
	}
}

// Pages end at the limits of items and bytes, and compressed messages are opened beyond what is opened ahead.
func TestReplayOfManyPages(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		b := newBox(t, cluster, "box", client.OpensSetting(client.OpensAll), client.KeepSetting(time.Hour))
		body := func(n int) []byte { return bytes.Repeat([]byte{byte(n)}, 1+n%50/49*400_000) }
		sender := b.sender.Sender("box")
		const count = 1100
		for n := range count {
			if n < 1000 {
				sender.Send(t.Context(), body(n), client.Compress())
			} else {
				sender.Send(t.Context(), append(body(n), make([]byte, 12_000)...))
			}
		}
		sure(0, sender.Flush(t.Context()))
		n := 0
		for m, err := range b.owner.Replay(t.Context(), "box", client.ReplayOptions{}) {
			if err != nil || m.Err != nil || m.Seq != uint64(n+1) || !bytes.HasPrefix(m.Message.Body, body(n)) {
				t.Fatalf("message %d: %v, %+v", n, err, m)
			}
			if n++; n == 1 {
				b.send() // a replay without Follow does not chase senders
			}
		}
		if n != count {
			t.Errorf("%d messages, want %d", n, count)
		}
	})
}
