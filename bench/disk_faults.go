package bench

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/beat"
)

const (
	// These are the delays of an fsync on a slow disk, and on a disk that hangs.
	slowDiskDelay, hungDiskDelay = 400 * time.Millisecond, time.Hour
	// The latency is the median of latencySamples samples, which are latencyEvery apart.
	latencySamples, latencyEvery = 21, 10 * time.Millisecond
	recoveryLimit                = 3 * time.Minute
)

// HasDiskFaults reports whether the run needs [Delays.ControlDisks].
func (o *Options) HasDiskFaults() bool { return o.HungDisks+o.SlowDisks > 0 }

// diskFault returns a fault that delays each fsync of a node. It ends when the senders have their earlier latency.
func (l *load) diskFault(ctx context.Context, operator *client.Client, senders []Sender, f fault, delay time.Duration,
) fault {
	var earlier float64
	f.prepare = func() (err error) {
		samples := make([]float64, latencySamples)
		for i := 0; i < len(samples) && err == nil; i++ {
			samples[i], err = l.sampleLatency(ctx, senders)
		}
		earlier = median(samples)
		return err
	}
	f.lose = func(node string) error { return l.o.DelayDisk(l.o.Nodes.Cluster.PIDs()[node], delay) }
	f.await = func() (time.Time, error) {
		recovered, err := l.awaitLatency(ctx, senders, 2*earlier)
		return recovered, cmp.Or(err, l.o.DelayDisk(0, 0)) // A failed run must be able to stop the node.
	}
	f.mend = func(string) error { return awaitHealth(ctx, operator) }
	return f
}

// sampleLatency returns the seconds that a probe takes, or the age of the load's oldest message if that is more.
func (l *load) sampleLatency(ctx context.Context, senders []Sender) (float64, error) {
	time.Sleep(latencyEvery)
	began := time.Now()
	err := l.probe(ctx, senders)
	return max(time.Since(began), l.oldest()).Seconds(), err
}

// awaitLatency returns the time of the first sample within a limit from which on the median is within it too.
func (l *load) awaitLatency(ctx context.Context, senders []Sender, limitSeconds float64) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, recoveryLimit)
	defer cancel()
	var samples []float64
	var times []time.Time
	for {
		sample, err := l.sampleLatency(ctx, senders)
		if err != nil {
			return time.Time{}, fmt.Errorf("waiting for the senders to have their earlier latency: %w", err)
		}
		samples = append(samples, sample)
		times = append(times, time.Now())
		first := len(samples) - latencySamples
		if first >= 0 && max(samples[first], median(slices.Clone(samples[first:]))) <= limitSeconds {
			return times[first], nil
		}
	}
}

// awaitHealth returns when all nodes can lead again.
func awaitHealth(ctx context.Context, operator *client.Client) error {
	for {
		if err := beat.Sleep(ctx, time.Second); err != nil {
			return err
		}
		if s, err := admin.New(operator).Status(ctx); err != nil || s.Health == admin.HealthOK {
			return err
		}
	}
}

// sickDisk is the part of the fsync helper that delays the calls of one process.
type sickDisk struct{ order atomic.Pointer[diskOrder] }

type diskOrder struct {
	pid      int
	delay    time.Duration
	replaced chan struct{}
}

// followOrders reads lines with a process ID and a delay in nanoseconds, until the input ends.
func (s *sickDisk) followOrders(input io.Reader) error {
	lines := bufio.NewScanner(input)
	for lines.Scan() {
		next := &diskOrder{replaced: make(chan struct{})}
		if _, err := fmt.Sscan(lines.Text(), &next.pid, &next.delay); err != nil {
			return err
		}
		if last := s.order.Swap(next); last != nil {
			close(last.replaced)
		}
	}
	return lines.Err()
}

// delayThread waits if a thread belongs to the process of the current order, but no longer than that order lasts.
func (s *sickDisk) delayThread(thread uint32) {
	o := s.order.Load()
	if o == nil {
		return
	}
	if _, err := os.Stat(fmt.Sprintf("/proc/%d/task/%d", o.pid, thread)); err == nil {
		select {
		case <-time.After(o.delay):
		case <-o.replaced:
		}
	}
}
