package client

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/wire"
)

// closeNow closes a client without waiting for its senders.
func closeNow(c *Client) error {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return c.CloseContext(ctx)
}

// printedBy returns what a client prints for a program without a logger. Read it after Close.
func printedBy(c *Client) *strings.Builder {
	printed := new(strings.Builder)
	c.opts.reporter = newReporter(new(Options))
	c.opts.reporter.to = printed
	return printed
}

func TestCloseStoresWhatASenderHasAccepted(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		s, ready := alice.Sender("box"), time.Now().Add(5*time.Second)
		f.onRequest(func(r *fakeRequest) fault {
			if r.t == wire.TypeSend && time.Now().Before(ready) {
				return fault{before: true} // The sender must connect again while Close waits.
			}
			return fault{}
		})
		for range 1000 {
			s.Send(t.Context(), []byte("x"))
		}
		succeeds(t, alice.Close())
		stored := 0
		for more := true; more; {
			messages := surely(bob.Receive(t.Context(), "box", Max(1024)))
			stored, more = stored+len(messages), len(messages) > 0
		}
		if stored != 1000 {
			t.Errorf("%d messages are stored", stored)
		}
	})
}

func TestCloseWaitsOnlyForSenders(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, _, bob *Client) {
		printed := printedBy(bob)
		mustCreate(t, bob, "empty")
		f.onRequest(func(r *fakeRequest) fault { return fault{mute: r.t == wire.TypeSend} })
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		s := bob.Sender("box")
		accepted, closes := s.Send(ctx, []byte("x")), time.Now().Add(time.Second)
		idle := func(context.Context, *Message) error { return nil }
		var calls sync.WaitGroup
		for name, call := range map[string]func() error{
			"Send":    func() error { return errorOf(bob.Send(ctx, "box", nil)) },
			"Fanout":  func() error { return errorOf(bob.Fanout(ctx, []string{"box"}, nil)) },
			"Receive": func() error { return errorOf(bob.Receive(ctx, "empty", Wait(time.Minute))) },
			"Work":    func() error { return bob.Work(ctx, "empty", idle) },
			"pattern": func() error { return bob.Work(ctx, "*", idle) },
			"a later Send of the sender": func() error {
				time.Sleep(1100 * time.Millisecond)
				return errorOf(s.Send(ctx, nil).Wait(ctx))
			},
			"a later request": func() error {
				time.Sleep(1100 * time.Millisecond)
				return errorOf(bob.ShowMailbox(ctx, "box"))
			},
		} {
			calls.Go(func() {
				if err := call(); !errs.Is(err, CodeClosed) || time.Since(closes) > time.Second {
					t.Errorf("%s has ended after %v with %v", name, time.Since(closes), err)
				}
			})
		}
		time.Sleep(time.Until(closes))
		err := bob.Close()
		calls.Wait()
		if took := time.Since(closes); took != pace.DefaultTimeout {
			t.Errorf("Close took %v", took)
		}
		for _, err := range []error{err, errorOf(accepted.Wait(ctx))} {
			if !errs.Is(err, CodeClosed) || errs.As(err).Outcome != Unknown {
				t.Errorf("the message that was under way: %v", err)
			}
		}
		if !strings.Contains(printed.String(), "2 message") {
			t.Errorf("printed: %s", printed)
		}
		succeeds(t, bob.Close())
	})
}

func errorOf[T any](_ T, err error) error { return err }

func TestCloseReturnsOnlyUnreportedFailures(t *testing.T) {
	for _, isFlushed := range []bool{false, true} {
		withPair(t, func(t *testing.T, _ *fakeCluster, alice, _ *Client) {
			s := alice.Sender("missing")
			s.Send(t.Context(), nil)
			if isFlushed {
				s.Flush(t.Context())
			}
			if err := alice.Close(); isFlushed != (err == nil) || !isFlushed && !errs.Is(err, CodeNotFound) {
				t.Errorf("flushed is %v, and Close returns %v", isFlushed, err)
			}
		})
	}
}

func TestASpanDoesNotReportAFailureToTheProgram(t *testing.T) {
	withPair(t, func(t *testing.T, _ *fakeCluster, alice, _ *Client) {
		printedBy(alice)
		alice.opts.Trace = func(ctx context.Context, _ Operation) (context.Context, func(OperationResult)) {
			return ctx, func(OperationResult) {}
		}
		ctx, tooLarge := t.Context(), make([]byte, 2<<20)
		s := alice.Sender("box")
		s.Send(ctx, tooLarge, OrderKey("told"), Then(func(Sent, error) {}))
		succeeds(t, errorOf(s.Send(ctx, nil, OrderKey("told")).Wait(ctx)))
		s.Send(ctx, tooLarge, OrderKey("unnoticed"))
		if _, err := s.Send(ctx, nil, OrderKey("unnoticed")).Wait(ctx); !errs.Is(err, CodePredecessorFailed) {
			t.Errorf("the next message of the key: %v", err)
		}
		s.Send(ctx, tooLarge)
		if err := alice.Close(); !errs.Is(err, CodeTooLarge) {
			t.Errorf("Close returns %v", err)
		}
	})
}

func TestFailedKeysAreLoggedAndBounded(t *testing.T) {
	withPair(t, func(t *testing.T, _ *fakeCluster, alice, _ *Client) {
		printed, s := printedBy(alice), alice.Sender("box")
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		const keys = maxFailedKeys + 10
		for i := range keys {
			s.Send(ended, nil, OrderKey(fmt.Sprint(i)))
		}
		for _, key := range []int{0, keys - 1} {
			_, err := s.Send(t.Context(), nil, OrderKey(fmt.Sprint(key))).Wait(t.Context())
			if !errs.Is(err, CodePredecessorFailed) {
				t.Errorf("key %d: %v", key, err)
			}
		}
		synctest.Wait()
		if len(s.gaps.byKey) != maxFailedKeys || strings.Count(printed.String(), "Flush") != 1 {
			t.Errorf("%d keys are remembered, and this is printed: %s", len(s.gaps.byKey), printed)
		}
		s.Flush(t.Context())
		succeeds(t, errorOf(s.Send(t.Context(), nil, OrderKey("0")).Wait(t.Context())))
	})
}
