package handlertest_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/handlertest"
)

// Handle tests a handler without a cluster.
func ExampleHandle() {
	greet := func(ctx context.Context, m *client.Message) error {
		_, err := m.Reply(ctx, fmt.Appendf(nil, "hello, %s", m.Body))
		return err
	}
	r := handlertest.Handle(context.Background(), greet, &client.Message{Body: []byte("Ada"), ReplyTo: "answers"})
	fmt.Printf("%s; %q to %s\n", r.Verdict, r.Replies[0].Body, r.Replies[0].Mailbox)
	// Output: done; "hello, Ada" to answers
}

func TestHandle(t *testing.T) {
	no, m := errors.New("no"), new(client.Message)
	for want, err := range map[client.Verdict]error{
		client.VerdictDone:       nil,
		client.VerdictNeverAgain: client.NeverAgain(no),
		client.VerdictFailed:     no,
		client.VerdictNotNow:     client.NotNow(time.Hour),
		client.VerdictReleased:   client.NackWith(no, client.Release()),
	} {
		r := handlertest.Handle(t.Context(), func(context.Context, *client.Message) error { return err }, m)
		if r.Verdict != want || r.Err != err {
			t.Errorf("got %+v, want %s", r, want)
		}
	}
	r := handlertest.Handle(t.Context(), func(ctx context.Context, m *client.Message) error {
		err := errors.Join(m.Extend(ctx, time.Hour), m.Nack(ctx, client.Delay(time.Minute), client.Fail(7)))
		if err := m.Ack(ctx); !errors.Is(err, client.CodeLeaseLost) {
			t.Errorf("an ack after the nack: %v", err)
		}
		if m.Handle() == "" || time.Until(m.LeaseEnds()) < time.Minute {
			t.Errorf("handle %q, until %v", m.Handle(), m.LeaseEnds())
		}
		return err
	}, m)
	if r.Verdict != client.VerdictFailed || r.Err != nil || r.Delay != time.Minute || r.Code != 7 ||
		len(r.Extensions) != 1 {
		t.Errorf("%+v", r)
	}
}

func TestHandleBatch(t *testing.T) {
	r := handlertest.HandleBatch(t.Context(), func(_ context.Context, all []*client.Message) error {
		return client.BatchError{all[1]: client.NotNow(time.Hour)}
	}, new(client.Message), new(client.Message))
	if r[0].Verdict != client.VerdictDone || r[1].Verdict != client.VerdictNotNow || r[1].Delay != time.Hour {
		t.Errorf("%+v", r)
	}
	r = handlertest.HandleBatch(t.Context(), func(ctx context.Context, all []*client.Message) error {
		var unconnected *client.Client
		if err := errors.Join(unconnected.AckAll(ctx, all[:1]...)...); err != nil {
			t.Error(err)
		}
		return errors.New("no")
	}, new(client.Message), new(client.Message))
	if r[0].Verdict != client.VerdictDone || r[1].Verdict != client.VerdictFailed {
		t.Errorf("after AckAll: %+v", r)
	}
}
