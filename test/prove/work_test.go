//go:build unix

package prove

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
)

var (
	workRounds   = flag.Int("work-rounds", 0, "rounds in which Work is compared with fixed prefetches")
	workMessages = flag.Int("work-messages", 200_000, "messages for each of them in a round")
)

// workCluster starts three nodes with the default settings.
func workCluster(t *testing.T) *cluster {
	binary, dir := build(t, "../.."), filepath.Join(t.TempDir(), "cluster")
	initialize(t, binary, dir, 3)
	c := openCluster(t, binary, dir)
	c.start()
	c.commands("id new prove", "grant add prove manage prove.>", "--as prove mailbox create prove.work")
	return c
}

func sendWork(ctx context.Context, c *client.Client, n int, body []byte) error {
	s := c.Sender("prove.work")
	for range n {
		s.Send(ctx, body)
	}
	return s.Flush(ctx)
}

// Four workers share 120 jobs, although the first has been through a fast stream and holds all of them when the others
// start. Giving them back costs no attempt, and none is handled twice.
func TestWorkIsShared(t *testing.T) {
	c := workCluster(t)
	workers := []*client.Client{c.connect("prove"), c.connect("prove"), c.connect("prove"), c.connect("prove")}
	must(t, sendWork(t.Context(), workers[0], 5000, nil))
	must(t, sendWork(t.Context(), workers[0], 120, []byte("job")))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	begun, begin := context.WithCancel(ctx)
	defer begin()
	var shares [4]int
	var done atomic.Int32
	var seen sync.Map
	var all sync.WaitGroup
	for i, worker := range workers {
		all.Go(func() {
			defer stop()
			if err := worker.Work(ctx, "prove.work", func(_ context.Context, m *client.Message) error {
				if _, again := seen.LoadOrStore(m.Seq, true); again || m.Attempt != 1 {
					t.Errorf("message %d: attempt %d, seen before: %v", m.Seq, m.Attempt, again)
				}
				if len(m.Body) > 0 {
					begin()
					time.Sleep(400 * time.Millisecond)
					if shares[i]++; done.Add(1) == 120 {
						stop()
					}
				}
				return nil
			}); err != nil {
				t.Error(err)
			}
		})
		<-begun.Done()
	}
	all.Wait()
	if t.Log("shares:", shares); slices.Min(shares[:]) < 20 || slices.Max(shares[:]) > 40 {
		t.Error("they are not fair")
	}
}

// TestWorkAgainstPrefetch measures. It prints how fast Work gets through messages of 256 bytes with its defaults, and
// Subscribe with several prefetches.
func TestWorkAgainstPrefetch(t *testing.T) {
	if *workRounds == 0 {
		t.Skip("not asked for with -work-rounds")
	}
	c := workCluster(t).connect("prove")
	prefetches := []int{0, 256, 1024, 8192} // 0 is Work
	workRate(t, c, 0, false)                // warms up
	for _, beside := range []bool{false, true} {
		rates := make([][]float64, len(prefetches))
		for round := range *workRounds {
			for turn := range prefetches {
				i := (round + turn) % len(prefetches)
				rates[i] = append(rates[i], workRate(t, c, prefetches[i], beside))
			}
		}
		fmt.Println(map[bool]string{false: "a backlog", true: "beside a busy sender"}[beside])
		best := 1
		for i, r := range rates {
			name := fmt.Sprint("Prefetch ", prefetches[i])
			if i == 0 {
				name = "Work"
			}
			fmt.Printf("  %-14s %7.0f a second (%.0f to %.0f)\n", name, median(r), slices.Min(r), slices.Max(r))
			if i > 0 && median(r) > median(rates[best]) {
				best = i
			}
		}
		ratios := make([]float64, *workRounds) // within each round, because the machine's speed drifts
		for round := range ratios {
			ratios[round] = rates[0][round] / rates[best][round]
		}
		fmt.Printf("  Work / best    %7.2f (%.2f to %.2f)\n", median(ratios), slices.Min(ratios), slices.Max(ratios))
	}
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[len(sorted)/2] + sorted[(len(sorted)-1)/2]) / 2
}

// workRate returns messages a second, from the start of the call until the last one is acknowledged.
func workRate(t *testing.T, c *client.Client, prefetch int, besideSender bool) float64 {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var sending sync.WaitGroup
	var sent, received error
	sending.Go(func() {
		if sent = sendWork(t.Context(), c, *workMessages, make([]byte, 256)); sent != nil {
			stop()
		}
	})
	if !besideSender {
		sending.Wait()
	}
	left, began := *workMessages, time.Now()
	handle := func(context.Context, *client.Message) error {
		if left--; left == 0 {
			stop()
		}
		return nil
	}
	if prefetch == 0 {
		received = c.Work(ctx, "prove.work", handle)
	} else {
		received = c.Subscribe(ctx, "prove.work", handle, client.Prefetch(prefetch, 64<<20))
	}
	took := time.Since(began)
	sending.Wait()
	must(t, errors.Join(sent, received))
	return float64(*workMessages) / took.Seconds()
}

// checkFinalNack checks that a final nack kills its message.
func (c *cluster) checkFinalNack(mailbox string) {
	t, service := c.t, c.connect("prove")
	_, err := service.Send(t.Context(), mailbox, nil)
	must(t, err)
	messages, err := service.Receive(t.Context(), mailbox, client.Wait(readyWithin))
	must(t, err)
	said := messages[0].Nack(t.Context(), client.Final())
	again, err := service.Receive(t.Context(), mailbox)
	must(t, errors.Join(append(service.AckAll(t.Context(), again...), err)...))
	if said != nil || len(again) > 0 {
		t.Errorf("a final nack: %v, and %d came again", said, len(again))
	}
}
