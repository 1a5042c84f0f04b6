package bench

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// slowTarget answers every message after a delay.
type slowTarget struct {
	fake
	delay time.Duration
}

func (s *slowTarget) Sender(context.Context) (Sender, error) { return s, nil }

func (s *slowTarget) Send(_ context.Context, _ int, _ []byte, _ string, done func(error)) {
	time.AfterFunc(s.delay, func() { done(nil) })
}

// A run without a message would report a latency of zero, which compares as the best possible result.
func TestRunLastsUntilAMessageIsAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := Options{Size: 1, Senders: 1, InFlight: 1, Duration: 200 * time.Millisecond, Runs: 2}
		report, err := Send(t.Context(), &slowTarget{delay: 3 * time.Second}, o)
		if err != nil {
			t.Fatal(err)
		}
		for _, run := range report.Runs {
			if run.Messages != 1 || run.LatencyUS.P50 < 2_900_000 || run.Seconds < 2.9 || run.Seconds > 3.1 {
				t.Errorf("%+v", run)
			}
		}
	})
}

func TestRecoveryEndsOnASlowMachine(t *testing.T) {
	for _, delay := range []time.Duration{time.Millisecond, 2 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			o := Options{Size: 1, Senders: 1, InFlight: 100, Mailboxes: 1, Rate: 20, Runs: 1}
			l, ctx := newLoad(ctx, o, 1, 0, false, false)
			defer l.fail(nil)
			l.start(ctx, []Sender{&slowTarget{delay: delay}})
			began := time.Now()
			err := l.onTime(ctx)
			if took := time.Since(began); err != nil || took < delay || took > time.Second+10*delay {
				t.Errorf("with answers after %v, the wait took %v: %v", delay, took, err)
			}
			l.end(ctx)
		})
	}
}

func TestRecoveryWaitsForAStalledMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := Options{Size: 1, Senders: 1, InFlight: 2, Mailboxes: 1, Rate: 20, Runs: 1}
		f := &fake{holds: 1, held: make(chan func(), 1)}
		senders, _ := connect(t.Context(), f, Options{Senders: 1, Mailboxes: 1, Progress: t.Logf})
		l, ctx := newLoad(t.Context(), o, 1, 0, false, false)
		defer l.fail(nil)
		l.start(ctx, senders)
		time.AfterFunc(30*time.Second, <-f.held)
		began := time.Now()
		if err := l.onTime(ctx); err != nil || time.Since(began) < 30*time.Second {
			t.Errorf("the wait ended after %v: %v", time.Since(began), err)
		}
		l.end(ctx)
	})
}
