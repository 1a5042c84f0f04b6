package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// pair connects a sender and a receiver with a mailbox called box.
func pair(t *testing.T, f *fakeCluster) (alice, bob *Client) {
	t.Helper()
	alice, bob = f.client(t, "alice"), f.client(t, "bob")
	mustCreate(t, bob, "box")
	return alice, bob
}

// localPair is like pair, with a mailbox that has keys=local.
func localPair(t *testing.T, f *fakeCluster) (alice, bob *Client) {
	t.Helper()
	alice, bob = f.client(t, "alice"), f.client(t, "bob")
	mustCreate(t, bob, "box", With(KeysSetting(false)))
	return alice, bob
}

// watchedPair is like pair, and also returns the errors that bob's events have reported so far.
func watchedPair(t *testing.T, f *fakeCluster) (alice, bob *Client, told func() []error) {
	t.Helper()
	o := f.options(t, "bob")
	told = collectErrors(&o)
	alice, bob = f.client(t, "alice"), connect(t, o)
	mustCreate(t, bob, "box")
	return alice, bob, told
}

func mustSend(t *testing.T, c *Client, mailbox string, bodies ...string) {
	t.Helper()
	for _, body := range bodies {
		if _, err := c.Send(context.Background(), mailbox, []byte(body)); err != nil {
			t.Fatalf("sending: %v", err)
		}
	}
}

// state returns the state of a message, and how often it was delivered and has failed.
func (f *fakeCluster) state(box string, seq uint64) (state int, deliveries uint32, failures int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	b := f.boxes[box]
	b.expire()
	x := b.messages[seq-1]
	return x.state, x.item.Attempts, x.failures
}

// If the answer to a verdict was lost, the verdict may have had an effect, whatever the answer to its repetition says.
func TestRepeatedVerdictIsUnknown(t *testing.T) {
	ack := func(ctx context.Context, m *Message) error { return m.Ack(ctx) }
	nack := func(ctx context.Context, m *Message) error { return m.Nack(ctx) }
	for name, tt := range map[string]struct {
		t      wire.Type
		settle func(context.Context, *Message) error
		lost   bool // the first answer is lost
		want   Outcome
	}{
		"ack":            {wire.TypeAck, ack, false, Definite},
		"ack, repeated":  {wire.TypeAck, ack, true, Unknown},
		"nack, repeated": {wire.TypeNack, nack, true, Unknown},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake(t, 1)
				alice, bob := pair(t, f)
				mustSend(t, alice, "box", "x")
				ms, err := bob.Receive(t.Context(), "box")
				if err != nil || len(ms) != 1 {
					t.Fatalf("%d messages, %v", len(ms), err)
				}
				var tries atomic.Int32
				f.onRequest(func(r *fakeRequest) fault {
					switch {
					case r.t != tt.t:
						return fault{}
					case tt.lost && tries.Add(1) == 1:
						return fault{after: true}
					}
					// Another receiver has the lease by now.
					f.mu.Lock()
					f.boxes["box"].messages[0].lease = [8]byte{1}
					f.mu.Unlock()
					return fault{}
				})
				err = tt.settle(t.Context(), ms[0])
				if e := asErrorOrNil(err); e == nil || e.Code != CodeLeaseLost || e.Outcome != tt.want {
					t.Errorf("%v", err)
				}
			})
		})
	}
}

func TestLongPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		alice, bob := pair(t, f)
		began := time.Now()
		if ms, err := bob.Receive(t.Context(), "box", Wait(150*time.Second)); err != nil || len(ms) != 0 {
			t.Errorf("%d messages, %v", len(ms), err)
		}
		if d := time.Since(began); d != 150*time.Second {
			t.Errorf("waited %v, longer than a node waits", d)
		}
		sent := make(chan struct{})
		time.AfterFunc(90*time.Second, func() {
			mustSend(t, alice, "box", "late")
			close(sent)
		})
		ms, err := bob.Receive(t.Context(), "box", Wait(100*time.Second))
		if err != nil || len(ms) != 1 {
			t.Errorf("%d messages, %v", len(ms), err)
		}
		<-sent
	})
}

// A change of leaders does not make Receive wait longer.
func TestLongPollThroughAChangeOfLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 2)
		_, bob := pair(t, f)
		for i := range 5 {
			time.AfterFunc(time.Duration(10*i+5)*time.Second, func() { f.lead(fmt.Sprintf("n%d", 1+i%2)) })
		}
		began := time.Now()
		if ms, err := bob.Receive(t.Context(), "box", Wait(50*time.Second)); err != nil || len(ms) != 0 {
			t.Errorf("%d messages, %v", len(ms), err)
		}
		if d := time.Since(began); d < 50*time.Second || d > 50*time.Second+10*time.Millisecond {
			t.Errorf("waited %v", d)
		}
	})
}

// If the answer to a pull is lost, its repetition gets the same messages, because it has the same attempt id.
func TestPullIsRepeated(t *testing.T) {
	for _, what := range []fault{{before: true}, {after: true}, {failure: refuseWith(wire.CodeNotLeader)}} {
		f := newFake(t, 1)
		alice, bob := pair(t, f)
		mustSend(t, alice, "box", "1", "2")
		f.onRequest(nth(wire.TypePull, 1, what))
		ms, err := bob.Receive(context.Background(), "box", Max(5))
		if err != nil || len(ms) != 2 || ms[0].Attempt != 1 {
			t.Fatalf("%d messages, %v", len(ms), err)
		}
		pulls := taken[*wire.Pull](f)
		for _, p := range pulls {
			if p.Attempt != pulls[0].Attempt || p.Receiver != bob.receiver {
				t.Error("the repeat is another attempt or receiver")
			}
		}
		for _, m := range ms {
			if err := m.Ack(context.Background()); err != nil {
				t.Error(err)
			}
		}
	}
}

// Messages that arrive after the caller stopped waiting go back at once.
func TestCancelledReceiveReleases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		alice, bob := pair(t, f)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		if _, err := bob.Receive(ctx, "box", Wait(20*time.Second)); !errors.Is(err, context.Canceled) {
			t.Errorf("%v", err)
		}
		mustSend(t, alice, "box", "x")
		time.Sleep(time.Second)
		if state, deliveries, failures := f.state("box", 1); state != stateReady || deliveries != 0 || failures != 0 {
			t.Errorf("state %d, %d deliveries, %d failures", state, deliveries, failures)
		}
	})
}

func TestCloseReleasesWhatACancelledReceiveHasLeased(t *testing.T) {
	for moment, skipped := range map[string]int{"while it pulls": 0, "while it opens the message": 1} {
		t.Run(moment, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake(t, 1)
				alice, bob := pair(t, f)
				mustSend(t, alice, "box", "x")
				ctx, cancel := context.WithCancel(t.Context())
				sincePull := -1
				f.onRequest(func(r *fakeRequest) (none fault) {
					if r.t == wire.TypePull || sincePull >= 0 {
						sincePull++
					}
					if sincePull == skipped {
						cancel()
					}
					return none
				})
				ms, _ := bob.Receive(ctx, "box")
				if ctx.Err() == nil {
					t.Fatal("the call was not cancelled")
				}
				if len(ms) > 0 { // The reply can win the race.
					_ = ms[0].Nack(t.Context(), Release())
				}
				bob.Close()
				time.Sleep(time.Second)
				if state, deliveries, _ := f.state("box", 1); state != stateReady || deliveries != 0 {
					t.Errorf("state %d, %d deliveries", state, deliveries)
				}
			})
		})
	}
}

func TestWaitingReceiveReportsARefusalAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		ctx, cancel := context.WithCancelCause(t.Context())
		defer cancel(nil)
		o := f.options(t, "bob")
		o.KnownOnly = true
		o.OnEvent = func(e Event) {
			if e.Kind == EventError {
				cancel(e.Err)
			}
		}
		bob, err := Connect(ctx, o)
		if err != nil {
			t.Fatal(err)
		}
		defer bob.Close()
		if _, err := bob.CreateMailbox(ctx, "box"); err != nil {
			t.Fatal(err)
		}
		mustSend(t, f.client(t, "alice"), "box", "x")
		_, _ = bob.Receive(ctx, "box", Wait(20*time.Second))
		if !errors.Is(context.Cause(ctx), CodeKeyChanged) {
			t.Errorf("the event: %v", context.Cause(ctx))
		}
	})
}

func TestSettling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		alice, bob := pair(t, f)
		mustSend(t, alice, "box", "1", "2", "3", "4", "5", "6", "7")
		ctx := t.Context()
		ms, err := bob.Receive(ctx, "box", Max(7), Lease(10*time.Second))
		if err != nil || len(ms) != 7 {
			t.Fatalf("%d messages, %v", len(ms), err)
		}
		for i, err := range []error{
			ms[0].Ack(ctx),
			ms[0].Ack(ctx), // again, although it is settled
			ms[1].Nack(ctx),
			ms[2].Nack(ctx, Delay(time.Minute)),
			ms[3].Nack(ctx, Fail(9)),
			ms[4].Nack(ctx, Release()),
			ms[5].Extend(ctx, time.Minute),
		} {
			if err != nil {
				t.Errorf("%d: %v", i, err)
			}
		}
		want := []struct {
			state, deliveries, failures int
		}{
			{stateAcked, 1, 0}, {stateReady, 1, 0}, {stateDelayed, 1, 0}, {stateDelayed, 1, 1}, {stateReady, 0, 0},
			{stateLeased, 1, 0},
		}
		for i, w := range want {
			state, deliveries, failures := f.state("box", uint64(i+1))
			if state != w.state || int(deliveries) != w.deliveries || failures != w.failures {
				t.Errorf("message %d: state %d, %d deliveries, %d failures; want %+v",
					i+1, state, deliveries, failures, w)
			}
		}
		if left := time.Until(ms[5].LeaseEnds()); left != time.Minute {
			t.Errorf("the extended lease has %v left", left)
		}
		time.Sleep(11 * time.Second)
		if err := ms[6].Ack(ctx); !errs.Is(err, CodeLeaseLost) || errs.As(err).Outcome != Definite {
			t.Errorf("after the lease: %v", err)
		}
		if err := ms[5].Ack(ctx); err != nil {
			t.Errorf("under the extended lease: %v", err)
		}
	})
}

func TestAckIsRetried(t *testing.T) {
	for _, what := range []fault{{before: true}, {after: true}, {failure: refuseWith(wire.CodeUnavailable)},
		{failure: refuseWith(wire.CodeLeadershipLost)}} {
		f := newFake(t, 1)
		alice, bob := pair(t, f)
		mustSend(t, alice, "box", "1", "2", "3")
		ms, err := bob.Receive(context.Background(), "box", Max(3))
		if err != nil {
			t.Fatal(err)
		}
		f.onRequest(nth(wire.TypeAck, 1, what))
		results := bob.Handles(ms[0].Handle(), ms[1].Handle(), ms[2].Handle()).Ack(context.Background())
		for _, err := range results {
			if err != nil {
				t.Error(err)
			}
		}
		if m, _ := bob.ShowMailbox(context.Background(), "box"); m.Ready+m.Leased != 0 {
			t.Errorf("%+v", m)
		}
	}
}

// If the client kept fewer headers than it promises, it would have to ask for one with nearly every message.
func TestHelloSaysHowManySessionsAreKept(t *testing.T) {
	f := newFake(t, 1)
	c := f.client(t, "bob")
	f.mu.Lock()
	defer f.mu.Unlock()
	if n := f.sessionWindow; n != wire.SessionWindowMost || n > c.accepted.maxEach {
		t.Errorf("it says %d, keeps %d, and nodes believe up to %d", n, c.accepted.maxEach, wire.SessionWindowMost)
	}
}

func TestAckAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		alice, bob := pair(t, f)
		ctx := t.Context()
		mustSend(t, alice, "box", "1", "2", "3", "4")
		first, err := bob.Receive(ctx, "box", Max(2), Lease(10*time.Second))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(11 * time.Second) // the first lease is over, and others get the messages again
		second, err := bob.Receive(ctx, "box", Max(4))
		if err != nil || len(second) != 4 {
			t.Fatalf("%d messages, %v", len(second), err)
		}
		failures := bob.AckAll(ctx, append(slices.Clone(second[2:]), first[0])...)
		if len(failures) != 3 || failures[0] != nil || failures[1] != nil || !errs.Is(failures[2], CodeLeaseLost) {
			t.Errorf("came %v", failures)
		}
		if failures := bob.AckAll(ctx); len(failures) != 0 {
			t.Errorf("results without messages: %v", failures)
		}
		f.onRequest(nth(wire.TypeAck, 1, fault{silent: true}))
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if failures := bob.AckAll(short, second[0]); !errs.Is(failures[0], CodeTimeout) ||
			errs.As(failures[0]).Outcome != Unknown {
			t.Errorf("without an answer: %v", failures)
		}
	})
}

func TestHandles(t *testing.T) {
	f := newFake(t, 1)
	alice, bob := pair(t, f)
	ctx := context.Background()
	mustSend(t, alice, "box", "1", "2", "3")
	ms, err := bob.Receive(ctx, "box", Max(3))
	if err != nil {
		t.Fatal(err)
	}
	// Another process of the same principal.
	other := connect(t, f.optionsFor("bob", bob.opts.Identity, bob.opts.KeyStore))
	if r := other.Handles(ms[0].Handle()).Extend(ctx, time.Minute); r[0] != nil {
		t.Error(r[0])
	}
	if r := other.Handles(ms[1].Handle()).Nack(ctx, Release()); r[0] != nil {
		t.Error(r[0])
	}
	h, _ := ParseHandle(ms[2].Handle())
	h.Incarnation++
	r := other.Handles(ms[0].Handle(), ms[1].Handle(), "h1.nonsense", wire.EncodeHandle(h)).Ack(ctx)
	want := []Code{"", CodeLeaseLost, CodeBadRequest, CodeLeaseLost}
	for i := range r {
		if got := asErrorOrNil(r[i]); got != nil && got.Code != want[i] || got == nil && want[i] != "" {
			t.Errorf("handle %d: %v, want %q", i, r[i], want[i])
		}
	}
	if r := other.Handles().Ack(ctx); len(r) != 0 {
		t.Error("results without handles")
	}
	if r := alice.Handles(ms[2].Handle()).Ack(ctx); !errs.Is(r[0], CodeLeaseLost) {
		t.Errorf("another principal acked: %v", r[0])
	}
}

// Each message that cannot be shown is given back with the right nack code, and the others are shown.
func TestMessagesNotShown(t *testing.T) {
	header := func(change func(h *wire.ClearHeader)) func(*fakeCluster, *fakeBox, *fakeMessage) {
		return func(_ *fakeCluster, _ *fakeBox, x *fakeMessage) { change(&x.item.Header) }
	}
	tests := []struct {
		name  string
		spoil func(f *fakeCluster, b *fakeBox, x *fakeMessage)
		code  Code
		state int
	}{
		{"flipped body", func(_ *fakeCluster, _ *fakeBox, x *fakeMessage) { x.item.Sealed[20] ^= 1 },
			CodeBadSeal, stateDead},
		{"later not-after", header(func(h *wire.ClearHeader) { h.NotAfterMinutes++ }), CodeBadSeal, stateDead},
		{"another id", header(func(h *wire.ClearHeader) { h.ID[15] ^= 1 }), CodeBadSeal, stateDead},
		{"unpadded flag", header(func(h *wire.ClearHeader) { h.Flags = 0 }), CodeBadSeal, stateDead},
		{"another epoch", header(func(h *wire.ClearHeader) { h.Epoch = 2 }), CodeBadSeal, stateDead},
		{"header lost", func(_ *fakeCluster, b *fakeBox, _ *fakeMessage) { clear(b.sessions) },
			CodeInternal, stateReady},
		{"header of another", func(_ *fakeCluster, b *fakeBox, x *fakeMessage) {
			init := append([]byte(nil), b.sessions[x.item.Header.Session]...)
			init[len(init)-1] ^= 1
			b.sessions[x.item.Header.Session] = init
		}, CodeInternal, stateReady},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			f := newFake(t, 1)
			alice, bob := pair(t, f)
			mustSend(t, alice, "box", "spoiled")
			f.mu.Lock()
			b := f.boxes["box"]
			tt.spoil(f, b, b.messages[0])
			f.mu.Unlock()
			ms, err := bob.Receive(context.Background(), "box", Max(2))
			if len(ms) != 0 || !errs.Is(err, tt.code) {
				t.Fatalf("%d messages, %v; want %s", len(ms), err, tt.code)
			}
			waitFor(t, func() bool { state, _, _ := f.state("box", 1); return state == tt.state })
		})
	}
}

// A node delivers a message again, as it does after a requeue.
func TestOnlyALongLifeOpensLate(t *testing.T) {
	for name, tt := range map[string]struct {
		ttl, age time.Duration
		opens    bool
	}{
		"the default, on day 16":      {0, 16 * day, true},
		"the default, on day 27":      {0, 28*day - time.Hour, true},
		"the default, on day 28":      {0, 28*day + time.Hour, false},
		"the sender's 14 days":        {14 * day, 16 * day, true},
		"the sender's shorter TTL":    {14*day - time.Hour, 14 * day, false},
		"the sender's TTL of an hour": {time.Hour, 2 * time.Hour, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newSlowFake(t)
				f.undying = true
				alice, bob := pair(t, f)
				var opts []SendOption
				if tt.ttl > 0 {
					opts = append(opts, TTL(tt.ttl))
				}
				surely(alice.Send(t.Context(), "box", []byte("late"), opts...))
				time.Sleep(tt.age)
				ms, err := bob.Receive(t.Context(), "box")
				if tt.opens != (len(ms) == 1) || tt.opens == errs.Is(err, CodeExpired) {
					t.Fatalf("%d messages, %v", len(ms), err)
				}
				synctest.Wait()
				if _, attempts, _ := f.state("box", 1); !tt.opens && attempts != 0 {
					t.Errorf("the refusal has counted %d attempts", attempts)
				}
			})
		})
	}
}

func TestRejectOfAnUnreadableHandleTakesTheFirstBackoff(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		mustSend(t, alice, "box", "x")
		handle := receiveBody(t, bob, "x").Handle()
		f.onRequest(func(r *fakeRequest) fault { return fault{mute: r.t == wire.TypeBrowse} })
		succeeds(t, bob.Handles(handle).Nack(t.Context(), Fail(0))[0])
		if delay := taken[*wire.Nack](f)[0].DelayMillis; delay < 750 || delay > 1000 {
			t.Errorf("the delay is %d ms", delay)
		}
	})
}

// waitFor waits until done returns true, for things that another goroutine is about to do.
func waitFor(t *testing.T, done func() bool) {
	t.Helper()
	if !happens(done) {
		t.Fatal("it never happened")
	}
}

// happens reports whether done returns true within a time that is long enough for any machine.
func happens(done func() bool) bool {
	for began := time.Now(); !done(); time.Sleep(time.Millisecond) {
		if time.Since(began) > 2*time.Minute {
			return false
		}
	}
	return true
}

func TestGoodMessagesPassBadOnes(t *testing.T) {
	f := newFake(t, 1)
	alice, bob := pair(t, f)
	mustSend(t, alice, "box", "1", "2", "3")
	f.mu.Lock()
	f.boxes["box"].messages[1].item.Sealed[30] ^= 1
	f.mu.Unlock()
	ms, err := bob.Receive(context.Background(), "box", Max(3))
	if err != nil || len(ms) != 2 || string(ms[0].Body) != "1" || string(ms[1].Body) != "3" {
		t.Errorf("%d messages, %v", len(ms), err)
	}
}

// If a delivery lacks the header of a session, the client asks for it.
func TestSessionIsFetched(t *testing.T) {
	f := newFake(t, 1)
	alice, bob := pair(t, f)
	mustSend(t, alice, "box", "1")
	f.mu.Lock()
	for c := range f.nodes["n1"].conns {
		for id := range f.boxes["box"].sessions {
			c.told[id] = true
		}
	}
	f.mu.Unlock()
	ms, err := bob.Receive(context.Background(), "box")
	if err != nil || len(ms) != 1 || len(taken[*wire.SessionGet](f)) != 1 {
		t.Errorf("%d messages, %v", len(ms), err)
	}
}

func TestReceiveErrors(t *testing.T) {
	f := newFake(t, 1)
	alice, bob := pair(t, f)
	ctx := context.Background()
	if _, err := alice.Receive(ctx, "nowhere"); !errs.Is(err, CodeNotFound) {
		t.Errorf("no such mailbox: %v", err)
	}
	_, err := alice.Receive(ctx, "box")
	if !errs.Is(err, CodeNoKey) || !strings.Contains(errs.As(err).Hint, "bob") {
		t.Errorf("without the key: %v", err)
	}
	if err := alice.Subscribe(ctx, "box", doNothing); !errs.Is(err, CodeNoKey) {
		t.Errorf("subscribing without the key: %v", err)
	}
	o := f.options(t, "carol")
	o.Identity, o.KeyStore = nil, nil
	carol := connect(t, o)
	if _, err := carol.Receive(ctx, "box"); !errs.Is(err, CodeConfig) {
		t.Errorf("without an identity: %v", err)
	}
	if _, err := carol.Send(ctx, "box", nil); !errs.Is(err, CodeConfig) {
		t.Errorf("sending without an identity: %v", err)
	}
	_ = bob
}

// If a mailbox demands signatures, senders sign, and receivers refuse messages without a signature.
func TestSignedMailbox(t *testing.T) {
	f := newFake(t, 1)
	alice, bob := f.client(t, "alice"), f.client(t, "bob")
	ctx := context.Background()
	mustCreate(t, bob, "signed", Signed())
	mustSend(t, alice, "signed", "x")
	send := taken[*wire.Send](f)[0]
	if send.Items[0].Header.Flags&wire.HeaderSigned == 0 {
		t.Error("the message says that it is not signed")
	}
	ms, err := bob.Receive(ctx, "signed")
	if err != nil || len(ms) != 1 {
		t.Fatalf("%d messages, %v", len(ms), err)
	}
	// Somebody who has the mailbox's private key makes a message without a signature.
	box, _ := bob.mailbox("signed")
	known := box.cachedView()
	loose := *known.Record
	loose.Policy = envelope.PolicySealed
	raw, err := loose.Sign(bob.opts.Identity)
	if err != nil {
		t.Fatal(err)
	}
	record, _ := envelope.ParseKeyRecord(raw)
	if err := record.Verify(time.Now(), "signed"); err != nil {
		t.Fatal(err)
	}
	forged := &resolved{Ref: known.Ref, Record: record, Signer: known.Signer, TTL: known.TTL,
		Incarnation: known.Incarnation}
	forger, err := openSendSession(alice.opts.Identity, forged, time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	abox, _ := alice.mailbox("signed")
	abox.setSession(forger)
	mustSend(t, alice, "signed", "forged")
	if _, err := bob.Receive(ctx, "signed"); !errs.Is(err, CodeBadSeal) {
		t.Errorf("a message without a signature: %v", err)
	}
}

func TestConsumersShareAMailbox(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 3)
		alice, bob := pair(t, f)
		ctx := context.Background()
		bob2 := connect(t, f.optionsFor("bob", bob.opts.Identity, bob.opts.KeyStore))
		for i := range 50 {
			mustSend(t, alice, "box", fmt.Sprint(i))
		}
		var got atomic.Int32
		done := make(chan error, 2)
		for _, c := range []*Client{bob, bob2} {
			go func() {
				for got.Load() < 50 {
					ms, err := c.Receive(ctx, "box", Max(5), Wait(10*time.Millisecond))
					if err != nil {
						done <- err
						return
					}
					for _, m := range ms {
						if err := m.Ack(ctx); err != nil {
							done <- err
							return
						}
						got.Add(1)
					}
				}
				done <- nil
			}()
		}
		for range 2 {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		if got.Load() != 50 {
			t.Errorf("%d messages were acked", got.Load())
		}
	})
}

// An ack that gets no answer does not hold up the acks of a mailbox in another lane.
func TestAcksOfMailboxesDoNotWaitForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		alice, bob := pair(t, f)
		lanes := map[byte]*Message{}
		for i := 0; len(lanes) < 2; i++ {
			name := "box." + strconv.Itoa(i)
			mustCreate(t, bob, name)
			mustSend(t, alice, name, "1")
			ms, err := bob.Receive(t.Context(), name)
			if err != nil {
				t.Fatal(err)
			}
			lanes[laneOf(0, ms[0].lease.Load().mailbox).number] = ms[0]
		}
		ms := slices.Collect(maps.Values(lanes))
		f.onRequest(nth(wire.TypeAck, 1, fault{mute: true}))
		for i, wantErr := range []bool{true, false} {
			short, cancel := context.WithTimeout(t.Context(), time.Second)
			if err := ms[i].Ack(short); (err != nil) != wantErr {
				t.Errorf("ack %d: %v", i+1, err)
			}
			cancel()
		}
	})
}
