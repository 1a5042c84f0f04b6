package bench

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func receiving() Options {
	return Options{Size: 100, Senders: 3, InFlight: 7, Mailboxes: 5, Duration: 20 * time.Millisecond, Runs: 2, Seed: 1}
}

// TestEndToEnd: a message that is delivered twice must count once, and must free its place once.
func TestEndToEnd(t *testing.T) {
	f := &fake{}
	f.spoil = func([]byte) bool { return f.sent.Load()%3 == 0 }
	o := receiving()
	r, err := EndToEnd(t.Context(), f, o)
	if err != nil {
		t.Fatal(err)
	}
	for i, run := range r.Runs {
		if run.Messages == 0 || run.LatencyUS.Max < run.LatencyUS.P50 {
			t.Errorf("run %d: %+v", i, run)
		}
	}
	if most := f.most.Load(); most > int64(o.Senders*o.InFlight) {
		t.Errorf("%d in flight", most)
	}
	if f.acked.Load() < r.Runs[0].Messages+r.Runs[1].Messages {
		t.Errorf("%d acknowledged", f.acked.Load())
	}
}

func TestABodyThatWasChangedEndsTheRun(t *testing.T) {
	f := &fake{}
	f.spoil = func(b []byte) bool {
		if f.sent.Load() > 100 {
			b[50] ^= 1
		}
		return false
	}
	o := receiving()
	o.Duration = time.Hour
	if _, err := EndToEnd(t.Context(), f, o); !errors.Is(err, errTorn) {
		t.Fatal(err)
	}
}

func TestDrain(t *testing.T) {
	f := &fake{}
	o := receiving()
	o.Backlog = 30_000
	r, err := Drain(t.Context(), f, o)
	if err != nil {
		t.Fatal(err)
	}
	for i, run := range r.Runs {
		if run.Messages != 300 || run.PerSec <= 0 {
			t.Errorf("run %d: %+v", i, run)
		}
	}
}

// TestFixedRate: every message is due at a fixed time, so one that a stall delays must be late by the whole delay.
func TestFixedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stall = 300 * time.Millisecond
		f := &fake{holds: 30, held: make(chan func(), 1)}
		go func() { release := <-f.held; time.Sleep(stall); release() }()
		o := Options{Size: 1, Senders: 1, InFlight: 1, Mailboxes: 1, Rate: 1000, Duration: 2 * stall, Runs: 1}
		r, err := FixedRate(t.Context(), f, o)
		if err != nil {
			t.Fatal(err)
		}
		run := r.Runs[0]
		if run.Messages > 700 {
			t.Errorf("%d messages at 1,000 a second in %v", run.Messages, o.Duration)
		}
		// Half of the messages that were due during the stall waited for at least half of it, though only one was in
		// flight.
		if run.LatencyUS.Max < stall.Microseconds() || run.LatencyUS.P99 < stall.Microseconds()/2 {
			t.Errorf("latency %+v after a stall of %v", run.LatencyUS, stall)
		}
	})
}

func TestReceivedBodiesNeedRoomForAChecksum(t *testing.T) {
	o := receiving()
	o.Size = stampedBytes - 1
	if _, err := EndToEnd(t.Context(), &fake{}, o); err == nil {
		t.Fatal("no error")
	}
}
