package client

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// A message with a delay says when it is due: to the millisecond, never early, and the same when it is sealed again.
func TestDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		alice, _ := pair(t, f)
		began := time.Now()
		for name, tt := range map[string]struct {
			option SendOption
			due    time.Time
		}{
			"after":       {After(90 * time.Second), began.Add(90 * time.Second)},
			"at":          {At(began.Add(time.Hour + 1)), began.Add(time.Hour + time.Millisecond)},
			"at once":     {After(0), time.Time{}},
			"in the past": {At(began.Add(-time.Hour)), time.Time{}},
			"below zero":  {After(-time.Hour), time.Time{}},
		} {
			sent, err := alice.Send(t.Context(), "box", []byte("x"), tt.option)
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			all := taken[*wire.Send](f)
			item := all[len(all)-1].Items[0]
			due, err := item.DueMillis()
			if err != nil || due != max(tt.due.UnixMilli(), 0) || !sent.Due.Equal(tt.due) {
				t.Errorf("%s: due at %d and %v, want %v: %v", name, due, sent.Due, tt.due, err)
			}
			if needs := item.Header.Needs(); (needs == wire.CapDelay) != (due > 0) {
				t.Errorf("%s: the header needs %b", name, needs)
			}
		}
		for name, options := range map[string][]SendOption{
			"beyond the mailbox's life": {After(15 * 24 * time.Hour)},
			"beyond its own life":       {After(time.Hour), TTL(time.Hour)},
		} {
			if _, err := alice.Send(t.Context(), "box", []byte("x"), options...); !errs.Is(err, CodeBadRequest) {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// A sender that has begun follows a longer life as soon as a message needs it.
func TestDelayInALongerLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		alice, _ := pair(t, f)
		f.ttl = time.Hour
		send := func() error {
			_, err := alice.Send(t.Context(), "box", []byte("x"), After(2*time.Hour))
			return err
		}
		if err := send(); !errs.Is(err, CodeBadRequest) {
			t.Fatal(err)
		}
		f.mu.Lock()
		f.ttl = 3 * time.Hour
		f.mu.Unlock()
		time.Sleep(2 * lifeFresh)
		if err := send(); err != nil {
			t.Error(err)
		}
	})
}

// A message with a life of its own ends then, never before, and not later than the mailbox allows.
func TestTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		alice, _ := pair(t, f)
		for _, tt := range []struct{ ttl, life time.Duration }{
			{time.Minute, time.Minute}, {90 * time.Second, 90 * time.Second}, {7 * 24 * time.Hour, 7 * 24 * time.Hour},
			{time.Minute + time.Second/2, time.Minute + time.Second/2}, {400 * 24 * time.Hour, f.ttl},
		} {
			sent := time.Now()
			if _, err := alice.Send(t.Context(), "box", []byte("x"), TTL(tt.ttl)); err != nil {
				t.Fatalf("a life of %v: %v", tt.ttl, err)
			}
			all := taken[*wire.Send](f)
			ends := time.Unix(int64(all[len(all)-1].Items[0].Header.NotAfterMinutes)*60, 0)
			left, early := ends.Sub(sent), time.Duration(0)
			if tt.life == f.ttl {
				early = time.Minute // the mailbox's own life is rounded down
			}
			if left < tt.life-early || left > tt.life+time.Minute {
				t.Errorf("a life of %v ends after %v", tt.ttl, left)
			}
		}
		for _, ttl := range []time.Duration{-time.Hour, 0, time.Minute - 1} {
			if _, err := alice.Send(t.Context(), "box", []byte("x"), TTL(ttl)); !errs.Is(err, CodeBadRequest) {
				t.Errorf("a life of %v: %v", ttl, err)
			}
		}
	})
}

// A message whose own time is over while it waits for the cluster ends alone: others of its sender are sent.
func TestTTLInAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		alice, bob := pair(t, f)
		mustSend(t, alice, "box", "before")
		f.setDown("n1", true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		s := alice.Sender("box")
		short := s.Send(ctx, []byte("short"), TTL(2*time.Minute))
		long, plain := s.Send(ctx, []byte("long"), TTL(time.Hour)), s.Send(ctx, []byte("plain"))
		time.Sleep(8 * time.Minute)
		f.setDown("n1", false)
		if _, err := short.Wait(ctx); !errs.Is(err, CodeExpired) {
			t.Errorf("a message that has outlived its life: %v", err)
		}
		for name, p := range map[string]*Pending{"long": long, "plain": plain} {
			if _, err := p.Wait(ctx); err != nil {
				t.Errorf("the %s one: %v", name, err)
			}
		}
		ms, err := bob.Receive(ctx, "box", Max(9))
		if err != nil || len(ms) != 3 {
			t.Errorf("%d messages came, %v", len(ms), err)
		}
		sent := taken[*wire.Send](f)
		for _, item := range sent[len(sent)-1].Items {
			if life := item.Life(); life != 0 && (life > 53*time.Minute || life < 51*time.Minute) {
				t.Errorf("of an hour %v are left", life)
			}
		}
	})
}

// told collects the results that Then functions got, by the number of the message.
type told struct {
	mu   sync.Mutex
	sent map[int][]Sent
	errs map[int]error
	last []int
}

func newTold() *told { return &told{sent: map[int][]Sent{}, errs: map[int]error{}} }

func (t *told) then(n int) SendOption {
	return Then(func(sent Sent, err error) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.sent[n] = append(t.sent[n], sent)
		t.errs[n] = err
		t.last = append(t.last, n)
	})
}

// wait waits until Then functions got at least n results.
func (t *told) wait(tt *testing.T, n int) {
	tt.Helper()
	waitFor(tt, func() bool { t.mu.Lock(); defer t.mu.Unlock(); return len(t.last) >= n })
}

func (t *told) result(n int) Sent {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sent[n][0]
}

// once fails the test unless the Then function of each of n messages was called once.
func (t *told) once(tt *testing.T, n int) {
	tt.Helper()
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range n {
		if len(t.sent[i]) != 1 {
			tt.Errorf("message %d was told %d results", i, len(t.sent[i]))
		}
	}
}

func TestThen(t *testing.T) {
	f := newFake(t, 3)
	alice, bob := f.client(t, "alice"), f.client(t, "bob")
	mustCreate(t, bob, "box")
	const n = 300
	got := newTold()
	s := alice.Sender("box")
	var pending []*Pending
	for i := range n {
		pending = append(pending, s.Send(t.Context(), []byte{byte(i)}, got.then(i)))
	}
	for i, p := range pending {
		// Wait may return before Then is called, but both get the same result.
		sent, err := p.Wait(t.Context())
		got.wait(t, i+1)
		if then := got.result(i); err != nil || sent != then || sent.Seq != uint64(i+1) {
			t.Fatalf("message %d: waiting gave %+v, %v; then %+v", i, sent, err, then)
		}
	}
	got.once(t, n)
	for i, message := range got.last {
		if message != i {
			t.Fatalf("result %d is that of message %d", i, message)
		}
	}
}

// lockless is like [told.then], but also fails the test if a lock of the sender is held: the function may take locks of
// the program, which could then cause a deadlock.
func (t *told) lockless(tt *testing.T, n int, s *Sender) SendOption {
	return func(p *Pending) {
		t.then(n)(p)
		then := p.then
		p.then = func(sent Sent, err error) {
			for _, lock := range []*sync.Mutex{&s.mu, &s.sealing} {
				// Another goroutine may hold the lock for a moment, but a caller of this function that holds it would
				// never release it.
				if happens(lock.TryLock) {
					lock.Unlock()
				} else {
					tt.Error("a lock of the sender is held")
				}
			}
			then(sent, err)
		}
	}
}

// However a message ends, its Then function is called, and no lock is held meanwhile.
func TestThenOfFailures(t *testing.T) {
	f := newFake(t, 1)
	alice, bob := f.client(t, "alice"), f.client(t, "bob")
	mustCreate(t, bob, "box")
	mustSend(t, alice, "box", "first")

	t.Run("before it leaves", func(t *testing.T) {
		got := newTold()
		s := alice.Sender("box")
		p := s.Send(t.Context(), make([]byte, wire.BodyBytes+1), got.lockless(t, 0, s))
		if _, err := p.Wait(t.Context()); !errs.Is(err, CodeTooLarge) || got.errs[0] != err {
			t.Errorf("%v, %v", err, got.errs[0])
		}
		_, err := alice.Send(t.Context(), "no name", nil, got.then(1))
		if !errs.Is(err, CodeBadRequest) || got.errs[1] != err {
			t.Errorf("%v, %v", err, got.errs[1])
		}
		got.once(t, 2)
	})
	t.Run("refused", func(t *testing.T) {
		f.onRequest(func(r *fakeRequest) fault {
			if _, ok := r.message.(*wire.Send); ok {
				return fault{failure: &wire.Failure{Code: wire.CodePermissionDenied}}
			}
			return fault{}
		})
		defer f.onRequest(nil)
		got := newTold()
		s := alice.Sender("box")
		for i := range 5 {
			s.Send(t.Context(), []byte("x"), got.lockless(t, i, s))
		}
		if err := s.Flush(t.Context()); !errs.Is(err, CodePermissionDenied) {
			t.Error(err)
		}
		got.wait(t, 5)
		got.once(t, 5)
	})
	t.Run("its time is up", func(t *testing.T) {
		f.onRequest(func(r *fakeRequest) fault { _, ok := r.message.(*wire.Send); return fault{mute: ok} })
		defer f.onRequest(nil)
		got := newTold()
		s := alice.Sender("box")
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		s.Send(ctx, []byte("x"), got.lockless(t, 0, s))
		got.wait(t, 1)
		if err := got.errs[0]; !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
		got.once(t, 1)
	})
	t.Run("its caller gives up", func(t *testing.T) {
		f.onRequest(func(r *fakeRequest) fault { _, ok := r.message.(*wire.Send); return fault{mute: ok} })
		defer f.onRequest(nil)
		got := newTold()
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { _, err := alice.Send(ctx, "box", []byte("x"), got.then(0)); ended <- err }()
		waitFor(t, func() bool { return len(taken[*wire.Send](f)) > 1 })
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		got.wait(t, 1)
		if !errors.Is(got.errs[0], context.Canceled) {
			t.Error(got.errs[0])
		}
		got.once(t, 1)
	})
	t.Run("the client is closed", func(t *testing.T) {
		f.onRequest(func(r *fakeRequest) fault { _, ok := r.message.(*wire.Send); return fault{mute: ok} })
		defer f.onRequest(nil)
		got := newTold()
		s := alice.Sender("box")
		var waits []*Pending
		for i := range 5 {
			waits = append(waits, s.Send(t.Context(), []byte("x"), got.lockless(t, i, s)))
		}
		idle := alice.Sender("box") // has a session and no connection
		closeNow(alice)
		waits = append(waits, idle.Send(t.Context(), []byte("x"), got.lockless(t, 5, idle)))
		for _, p := range waits {
			if _, err := p.Wait(t.Context()); !errs.Is(err, CodeClosed) {
				t.Error(err)
			}
		}
		got.wait(t, 6)
		got.once(t, 6)
	})
}

func TestHeadersAndTraces(t *testing.T) {
	withPair(t, func(t *testing.T, f *fakeCluster, alice, bob *Client) {
		type traceKey struct{}
		alice.opts.Propagate = func(ctx context.Context, h Headers) {
			if trace, ok := ctx.Value(traceKey{}).(string); ok {
				h.Set("traceparent", trace)
				h.Set("tenant", "loses against the message's own")
				h.Set("baggage", strings.Repeat("x", 990)) // fits, but not beside the trace
			}
		}
		ctx := context.WithValue(t.Context(), traceKey{}, "00-1-2-01")
		given := Headers{"tenant": "old", "a": ""}
		_, err := alice.Send(ctx, "box", []byte("x"), WithHeaders(given), Header("tenant", "acme"), TTL(time.Hour))
		if err != nil || given["tenant"] != "old" {
			t.Fatal(given, err)
		}
		m := receiveBody(t, bob, "x")
		if !maps.Equal(m.Headers, Headers{"tenant": "acme", "a": "", "traceparent": "00-1-2-01"}) ||
			m.Mailbox != "box" || time.Until(m.Expires).Truncate(2*time.Minute) != time.Hour {
			t.Error(m.Headers, m.Mailbox, m.Expires)
		}
		if mustSend(t, alice, "box", "y"); receiveBody(t, bob, "y").Headers != nil {
			t.Error("headers from nowhere")
		}
		wantUnsent(t, alice, "box", CodeBadRequest, Header("a b", ""))
		wantUnsent(t, alice, "box", CodeTooLarge, Header("a", strings.Repeat("x", 1024)))
	})
}
