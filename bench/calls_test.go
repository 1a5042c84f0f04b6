package bench

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// fakeCalls is a broker whose calls take a millisecond. It does its fault to the hundredth body.
type fakeCalls struct {
	fake
	fault string
}

func (f *fakeCalls) newCall(deliver func(body []byte, times int)) Call {
	return func(_ context.Context, body []byte) error {
		time.Sleep(time.Millisecond)
		times := 1
		if f.sent.Add(1) == 100 {
			switch f.fault {
			case "refuse":
				return errors.New("refused")
			case "lose":
				times = 0
			case "repeat":
				times = 2
			case "change":
				body[stampBytes]++
			}
		}
		deliver(body, times)
		return nil
	}
}

func (f *fakeCalls) Queue(context.Context, string) (*Queue, error) {
	queue := make(chan []byte, 1<<16)
	send := f.newCall(func(body []byte, times int) {
		for range times {
			queue <- body
		}
	})
	return &Queue{Send: send, Take: func(context.Context) ([]byte, error) {
		time.Sleep(time.Millisecond)
		return <-queue, nil
	}}, nil
}

func (f *fakeCalls) Topic(_ context.Context, _ string, t Topic) (Call, error) {
	return f.newCall(func(body []byte, times int) {
		for range times {
			t.Handlers[0](body)
		}
		for _, handle := range t.Handlers[1:] {
			handle(body)
		}
	}), nil
}

func TestCalls(t *testing.T) {
	for _, test := range []struct {
		workload, fault string
		backlog         int64
		perSec          float64
		failure         string
	}{
		{workload: "send-16", perSec: 16_000},
		{workload: "send-128", perSec: 128_000},
		{workload: "send-16", fault: "refuse", failure: "refused"},
		{workload: "receive-16", backlog: 2000, perSec: 16_000},
		{workload: "receive-16", backlog: 200, failure: "ran out"},
		{workload: "receive-16", backlog: 2000, fault: "repeat", failure: "arrived again"},
		{workload: "topic-10", perSec: 160_000},
		{workload: "topic-10", fault: "repeat", perSec: 160_000},
		{workload: "topic-10", fault: "lose", failure: "1 messages did not arrive"},
		{workload: "topic-1", fault: "change", failure: "checksum"},
		{workload: "request-shared", failure: "does not support"},
	} {
		for _, w := range CallWorkloads() {
			if w.Name != test.workload {
				continue
			}
			synctest.Test(t, func(t *testing.T) {
				r, err := w.Run(t.Context(), &fakeCalls{fault: test.fault}, Options{
					Size: 64, Runs: 1, Backlog: 64 * test.backlog,
					Warmup: 2500 * time.Microsecond, Duration: 20 * time.Millisecond,
				})
				if (err == nil) != (test.failure == "") || err != nil && !strings.Contains(err.Error(), test.failure) {
					t.Fatalf("%+v: %v", test, err)
				}
				if err == nil && (r.PerSecMedian != test.perSec || r.Runs[0].LatencyUS.P50 != 1000) {
					t.Errorf("%+v: %+v", test, r.Runs[0])
				}
			})
		}
	}
}

func TestFiguresOfARowMatchItsRatio(t *testing.T) {
	var rounds []Round
	for _, rates := range [][2]float64{{10, 20}, {30, 10}, {40, 40}} {
		rounds = append(rounds, Round{&Report{PerSecMedian: rates[0]}, &Report{PerSecMedian: rates[1]}})
	}
	row := NewVersusRow("send", "peer", "", rounds)
	if m := row.medianRound(); m.Ours != 40 || m.Peer != 40 || m.Ratio != row.RatioMedian {
		t.Errorf("%+v of %+v", m, row)
	}
}
