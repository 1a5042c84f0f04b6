package main

import (
	"context"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/bench"
)

// interfaceWorkloads are in the order in which they run. Sends come last, because Django keeps records of the tasks
// that they leave undone.
var interfaceWorkloads = []string{"jobs", "latency", "send-1", "send-16"}

// hasWorkload reports whether an interface can run a workload. A webhook only receives.
func hasWorkload(name, workload string) bool {
	return name != "webhooks" || workload == "jobs" || workload == "latency"
}

const (
	// numberBytes is the length of the decimal number with which each body begins. Random letters follow.
	numberBytes = 8
	// leastBody and mostBody limit --sizes to what every interface can carry.
	leastBody, mostBody = 16, 512 << 10
	// interfaceHandlers is the number of handlers of a worker, except Django's.
	interfaceHandlers = 8
	// Each message whose latency is measured follows a pause, so that it finds the system idle.
	latencyPause, latencyPausePerKiB = 25 * time.Millisecond, 200 * time.Microsecond
	// turnPause precedes each measurement, for the work that the previous one has left to the servers.
	turnPause = 50 * time.Millisecond
	// turnLimit is the time after which a measurement counts as hung.
	turnLimit = 2 * time.Minute
)

// order asks a system for one measurement. A driver gets it as a line of JSON.
type order struct {
	Workload string  `json:"workload"`
	Count    int     `json:"count"`
	Size     int     `json:"size"`
	Senders  int     `json:"senders"`
	Handlers int     `json:"handlers"`
	PauseS   float64 `json:"pause"`
}

func newOrder(workload string, size int) order {
	o := order{Workload: workload, Size: size, Senders: 1, Handlers: interfaceHandlers}
	switch workload {
	case "send-16":
		o.Senders = 16
	case "latency":
		o.PauseS = (latencyPause + time.Duration(size>>10)*latencyPausePerKiB).Seconds()
	}
	return o
}

// outcome answers an order.
type outcome struct {
	Seconds float64 `json:"seconds"`
	// Arrived counts the messages that the queue held after the sends, or the different ones that handlers got whole.
	Arrived int `json:"arrived"`
	// Left counts the messages that the queue held after its worker had stopped.
	Left int `json:"left"`
	// LatenciesS has the seconds from before each send until its handler ran. Only the workload latency has them.
	LatenciesS []float64 `json:"latencies"`
}

func (r outcome) makeReport(o order, duration time.Duration) *bench.Report {
	report := &bench.Report{Workload: o.Workload, PerSecMedian: float64(o.Count) / r.Seconds}
	report.Settings = bench.Settings{Size: o.Size, Mailboxes: 1, DurationS: duration.Seconds()}
	if o.Workload == "latency" {
		median, _, most := bench.Spread(r.LatenciesS)
		report.Workload += "_p50"
		report.Runs = []bench.Run{{LatencyUS: bench.Latency{P50: int64(median * 1e6), Max: int64(most * 1e6)}}}
	}
	return report
}

// leastCount gives every sender a message, and a worker more than its first few.
func (o order) leastCount() int {
	if o.Workload == "jobs" {
		return 4 * o.Handlers
	}
	return max(o.Senders, 4)
}

// mostCount limits the bodies of a measurement, so that large ones fill neither memory nor the disk.
func (o order) mostCount() int { return defaultBacklog / o.Size }

// fitCount returns how many messages take about the given time at the rate of an outcome.
func (o order) fitCount(r outcome, duration time.Duration) int {
	const mostGrowth = 16 // The rate of a few messages can be far too high.
	count := float64(o.Count) * min(duration.Seconds()/r.Seconds, mostGrowth)
	return min(max(int(count), o.leastCount()), o.mostCount())
}

// system is an interface of SealMQ, or a peer, that is ready for orders.
type system struct {
	run      func(context.Context, order) (outcome, error)
	settings string // for people
}

// measure runs an order, and fails unless all of its messages have arrived.
func (s *system) measure(ctx context.Context, o order) (outcome, error) {
	time.Sleep(turnPause)
	ctx, cancel := context.WithTimeout(ctx, turnLimit)
	defer cancel()
	r, err := s.run(ctx, o)
	if err == nil && (r.Arrived != o.Count || r.Left != 0) {
		err = fmt.Errorf("%d of %d messages have arrived, and %d were left in the queue", r.Arrived, o.Count, r.Left)
	}
	return r, err
}

// warmUp runs ever larger orders until it knows how many messages take about the given time, and returns that number.
func (s *system) warmUp(ctx context.Context, o order, duration time.Duration) (int, error) {
	o.Count = o.leastCount()
	if _, err := s.measure(ctx, o); err != nil { // The first calls connect and compile, so their time says nothing.
		return 0, err
	}
	for {
		r, err := s.measure(ctx, o)
		if err != nil {
			return 0, err
		}
		next := o.fitCount(r, duration/3)
		if next < 3*o.Count {
			return o.fitCount(r, duration), nil
		}
		o.Count = next
	}
}
