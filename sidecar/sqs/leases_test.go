package sqs_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/testkit"
)

// The longer outage also starts a clock hold.
func TestOutageRepeatsNoJob(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("polled")
		w.create("worked")
		var runs atomic.Int32
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go w.cluster.Client("shop").Work(ctx, "worked", func(ctx context.Context, m *client.Message) error {
			runs.Add(int32(m.Attempt))
			d, _ := time.ParseDuration(string(m.Body))
			time.Sleep(d)
			return ctx.Err()
		}, client.Concurrency(2))
		for _, outage := range []time.Duration{time.Minute, 6 * time.Minute} {
			w.post("billing", "worked", "10s")
			w.post("billing", "worked", (outage + 80*time.Second).String())
			w.send(url, "job")
			m := w.expect("job", url)[0]
			time.Sleep(time.Second)
			w.cluster.Kill(w.cluster.Nodes()...)
			w.call("DeleteMessage", with(url, "ReceiptHandle", m.ReceiptHandle))
			time.Sleep(outage)
			w.cluster.Revive()
			time.Sleep(90 * time.Second)
			w.holds("polled", 0)
			w.holds("worked", 0)
			if n := runs.Swap(0); n != 2 {
				t.Errorf("after %v, the attempts of two jobs add up to %d", outage, n)
			}
		}
	})
}

func TestOnlyShortPollsAtAmazonsLimitFail(t *testing.T) {
	testkit.NotUnderRace(t)
	inWorld(t, func(t *testing.T, w *world) {
		url := w.create("jobs")
		w.leaseNew("jobs", 120_000-1)
		w.send(url, "last")
		w.send(url, "next")
		last := w.expect("last", url)
		w.expect("", url, "WaitTimeSeconds", 1)
		w.fails("OverLimit", "ReceiveMessage", with(url))
		w.remove(url, last...)
		w.expect("next", url)
	})
}

// leaseNew sends n messages, and leases them for an hour.
func (w *world) leaseNew(mailbox string, n int) {
	shop, ctx := w.cluster.Client("shop"), w.t.Context()
	sender := shop.Sender(mailbox)
	for range n {
		sender.Send(ctx, []byte("x"))
	}
	if err := sender.Flush(ctx); err != nil {
		w.t.Fatal(err)
	}
	for n > 0 {
		got, err := shop.Receive(ctx, mailbox, client.Max(256), client.Lease(time.Hour))
		if err != nil || len(got) == 0 {
			w.t.Fatalf("%d messages are left: %v", n, err)
		}
		n -= len(got)
	}
}
