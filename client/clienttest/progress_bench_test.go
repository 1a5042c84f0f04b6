package clienttest_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

// Run these with -benchtime 1x, and once for each round: -count would not alternate the cases.

// fillMailbox creates a mailbox with a backlog.
func fillMailbox(b *testing.B, c *client.Client, name string, messages int, settings ...client.Setting) {
	if _, err := c.CreateMailbox(b.Context(), name, client.With(settings...)); err != nil {
		b.Fatal(err)
	}
	sender := c.Sender(name)
	for range messages {
		sender.Send(b.Context(), make([]byte, 1024))
	}
	if err := sender.Flush(b.Context()); err != nil {
		b.Fatal(err)
	}
}

// timeGoodJobs runs four workers until a number of jobs has succeeded. It returns how long that took from the start,
// and from the first success.
func timeGoodJobs(b *testing.B, c *client.Client, name string, good int, job func(*client.Message) error,
) (fromStart, fromFirst time.Duration) {
	ctx, stop := context.WithCancel(b.Context())
	var done, first atomic.Int64
	var workers sync.WaitGroup
	began := time.Now()
	for range 4 {
		workers.Go(func() {
			c.Work(ctx, name, func(_ context.Context, m *client.Message) error {
				if err := job(m); err != nil {
					return err
				}
				first.CompareAndSwap(0, int64(time.Since(began)))
				if done.Add(1) == int64(good) {
					fromStart = time.Since(began)
					stop()
				}
				return nil
			}, client.Concurrency(8))
		})
	}
	workers.Wait()
	stop()
	return fromStart, fromStart - time.Duration(first.Load())
}

// BenchmarkGoodJobsBesidePostponed drains a backlog behind jobs that are always postponed, and take as long.
func BenchmarkGoodJobsBesidePostponed(b *testing.B) {
	const good = 10_000
	c := clienttest.Start(b).Client("billing")
	for _, postponed := range []int{0, 1000} {
		b.Run(fmt.Sprint(postponed), func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				name := fmt.Sprintf("jobs.%d.%d", postponed, i)
				fillMailbox(b, c, name, postponed+good)
				took, _ := timeGoodJobs(b, c, name, good, func(m *client.Message) error {
					if time.Sleep(10 * time.Millisecond); m.Seq <= uint64(postponed) {
						return client.NotNow(0)
					}
					return nil
				})
				b.ReportMetric(good/took.Seconds(), "jobs/s")
			}
		})
	}
}

// BenchmarkDeliveryRate reports the share of its rate at which a backlog drains, after the first burst.
func BenchmarkDeliveryRate(b *testing.B) {
	c := clienttest.Start(b).Client("billing")
	for _, perSecond := range []int{1, 10, 100, 2000} {
		b.Run(fmt.Sprint(perSecond), func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				name, paced := fmt.Sprintf("jobs.%d.%d", perSecond, i), 3*perSecond
				all := paced + max(perSecond/10, 1)
				fillMailbox(b, c, name, all, client.DeliveryRateSetting(uint64(perSecond), time.Second))
				_, took := timeGoodJobs(b, c, name, all, goodJob)
				b.ReportMetric(float64(paced)/took.Seconds()/float64(perSecond), "of-rate")
			}
		})
	}
}
