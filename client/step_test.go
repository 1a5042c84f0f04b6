package client

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// deliverTwice sends a job to bob, and returns two deliveries of it. The second one is leased.
func deliverTwice(t *testing.T, alice, bob *Client) (first, second *Message) {
	t.Helper()
	mustSend(t, alice, "box", "job")
	first = receiveBody(t, bob, "job")
	if err := first.Nack(t.Context()); err != nil {
		t.Fatal(err)
	}
	return first, receiveBody(t, bob, "job")
}

func TestFirstOutputOfAStepWins(t *testing.T) {
	for name, send := range map[string]func(context.Context, *Client, string, SendOption) (Sent, error){
		"Send": func(ctx context.Context, c *Client, body string, step SendOption) (Sent, error) {
			return c.Send(ctx, "box", []byte(body), step)
		},
		"Fanout": func(ctx context.Context, c *Client, body string, step SendOption) (Sent, error) {
			results, err := c.Fanout(ctx, []string{"box"}, []byte(body), step)
			return results[0].Sent, err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				alice, bob := pair(t, newFake(t, 1))
				first, second := deliverTwice(t, alice, bob)
				if sent, err := send(ctx, bob, "at 10:00", StepOf(first, "bill")); err != nil || sent.Duplicate {
					t.Fatalf("the first attempt: %+v, %v", sent, err)
				}
				for _, step := range []SendOption{
					StepOf(second, "bill"), StepOf(second, "bill"), StepFrom(second.StepOrigin(), "bill"),
				} {
					if sent, err := send(ctx, bob, "at 10:01", step); err != nil || !sent.Duplicate || !sent.Differs {
						t.Errorf("a later attempt: %+v, %v", sent, err)
					}
				}
				if _, err := send(ctx, bob, "another item", StepOf(first, "bill")); !errs.Is(err, CodeIDConflict) {
					t.Errorf("a second message under one name: %v", err)
				}
				if sent, err := send(ctx, bob, "mail", StepOf(second, "notify")); err != nil || sent.Duplicate {
					t.Errorf("another step: %+v, %v", sent, err)
				}
				outputs, err := bob.Receive(ctx, "box", Max(10))
				if err != nil || len(outputs) != 2 || string(outputs[0].Body) != "at 10:00" ||
					outputs[0].InboxKey() == outputs[1].InboxKey() {
					t.Errorf("%d outputs, %v", len(outputs), err)
				}
			})
		})
	}
}

func TestStepIsStoredOnlyInTheIncarnationOfItsInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, ctx := newFake(t, 1), t.Context()
		_, bob := pair(t, f)
		idle := f.restarted(t, bob)
		mustSend(t, idle, "box", "job")
		backup := f.backup()
		held := receiveBody(t, bob, "job")
		f.onRequest(func(r *fakeRequest) fault { return fault{mute: r.t == wire.TypeSend} })
		inFlight := bob.Sender("box").Send(ctx, []byte("out"), StepOf(held, "bill"))
		synctest.Wait()
		f.onRequest(nil)
		f.restore(backup)
		_, resealed := inFlight.Wait(ctx)
		_, sent := bob.Send(ctx, "box", []byte("out"), StepOf(held, "bill"))
		_, fannedOut := bob.Fanout(ctx, []string{"box"}, []byte("out"), StepFrom(held.StepOrigin(), "bill"))
		for _, err := range []error{resealed, sent, fannedOut} {
			if !errs.Is(err, CodeLeaseLost) {
				t.Errorf("a step from before the restore: %v", err)
			}
		}
		again := receiveBody(t, bob, "job")
		stored, err := idle.Send(ctx, "box", []byte("out"), StepFrom(again.StepOrigin(), "bill"))
		if err != nil || stored.Duplicate || again.InboxKey() != held.InboxKey() {
			t.Errorf("a client that has not heard of the restore: %+v, %v", stored, err)
		}
	})
}

func TestInboxKeyFollowsTheTokenAndOnceDoesNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		alice, bob := pair(t, newFake(t, 1))
		for _, from := range []*Client{alice, bob} {
			if _, err := from.Send(ctx, "box", []byte("row"), InboxToken([16]byte{15: 7})); err != nil {
				t.Fatal(err)
			}
			m := receiveBody(t, bob, "row")
			if want := "box " + from.Principal() + " t-" + strings.Repeat("0", 31) + "7"; m.InboxKey() != want {
				t.Errorf("the inbox key is %q, not %q", m.InboxKey(), want)
			}
			store := MemoryOnce(time.Hour).(*memoryOnce)
			Once(store)(func(context.Context, *Message) error { return nil })(ctx, m)
			if key := store.recorded[0].key; key != "box "+from.Principal()+" "+m.ID.String() {
				t.Errorf("Once records %q", key)
			}
		}
		mustSend(t, alice, "box", "plain")
		if m := receiveBody(t, bob, "plain"); m.InboxKey() != "box alice "+m.ID.String() {
			t.Errorf("without a token, the inbox key is %q", m.InboxKey())
		}
	})
}

func TestInvalidStepsAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		alice, bob := pair(t, newFake(t, 1))
		_, m := deliverTwice(t, alice, bob)
		step := StepOf(m, "bill")
		for name, options := range map[string][]SendOption{
			"a key before":  {Key("k"), step},
			"a key after":   {step, Key("k")},
			"a dedup ID":    {step, DedupID("k")},
			"two steps":     {step, StepOf(m, "other")},
			"no name":       {StepOf(m, "")},
			"a long name":   {StepOf(m, strings.Repeat("n", 256))},
			"no input":      {StepOf(nil, "bill")},
			"no lease":      {StepOf(&Message{}, "bill")},
			"a handle":      {StepFrom(m.Handle(), "bill")},
			"a cut origin":  {StepFrom(m.StepOrigin()[:20], "bill")},
			"a token of 0s": {InboxToken([16]byte{})},
		} {
			if _, err := bob.Send(ctx, "box", nil, options...); !errs.Is(err, CodeBadRequest) {
				t.Errorf("%s: %v", name, err)
			}
		}
		large := bytes.NewReader(make([]byte, wire.BodyBytes+1))
		if _, err := bob.SendReader(ctx, "box", large, step); !errs.Is(err, CodeBadRequest) {
			t.Errorf("a large body: %v", err)
		}
	})
}

func TestBoundSendFollowsNoChange(t *testing.T) {
	for name, change := range map[string]func(*testing.T, *fakeCluster, *Client){
		"a restore": func(_ *testing.T, f *fakeCluster, _ *Client) { f.restore(f.backup()) },
		"a new mailbox": func(t *testing.T, _ *fakeCluster, owner *Client) {
			if err := owner.DeleteMailbox(t.Context(), "box"); err != nil {
				t.Fatal(err)
			}
			if _, err := owner.CreateMailbox(t.Context(), "box"); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, ctx := newFake(t, 1), t.Context()
				alice, bob := pair(t, f)
				before, err := alice.Bind(ctx, "box")
				if err == nil {
					_, err = alice.Send(ctx, "box", nil, BoundTo(before))
				}
				if err != nil {
					t.Fatal(err)
				}
				change(t, f, bob)
				if _, err := alice.Send(ctx, "box", nil, BoundTo(before)); !errs.Is(err, CodePreconditionFailed) {
					t.Errorf("with the old binding: %v", err)
				}
				after, err := alice.Bind(ctx, "box")
				if err == nil {
					_, err = alice.Send(ctx, "box", nil, BoundTo(after))
				}
				if err != nil || after.CheckHeirOf(ctx, before.Owner) != nil {
					t.Errorf("with a new binding: %v", err)
				}
			})
		})
	}
}
