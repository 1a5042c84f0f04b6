package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
)

// Failovers are the times from the loss of a leader until every sender had a new message acknowledged. For a
// disk, they last from the fault until the senders had their earlier latency.
type Failovers struct {
	Fault   string    `json:"fault"`   // kill, hang, hung-disk or slow-disk
	Seconds []float64 `json:"seconds"` // one value per failover, the shortest first
	P50S    float64   `json:"p50_s"`
	P90S    float64   `json:"p90_s"`
	P99S    float64   `json:"p99_s"`
	MaxS    float64   `json:"max_s"`
}

func newFailovers(fault string, seconds []float64) Failovers {
	slices.Sort(seconds)
	at := func(percent int) float64 { return seconds[(len(seconds)*percent+99)/100-1] }
	return Failovers{fault, seconds, at(50), at(90), at(99), at(100)}
}

// fault is a way to lose a node, and to get it back.
type fault struct {
	name       string
	times      int
	lose, mend func(node string) error
	prepare    func() error // runs before each loss, unless it is nil
	await      func() (recovered time.Time, err error)
}

// failoverNodes is the least number of nodes that can go on without their leader.
const failoverNodes = 3

// HasFailovers reports whether [Recover] measures a series of failovers instead of its usual runs.
func (o *Options) HasFailovers() bool { return o.Kills+o.Hangs > 0 || o.HasDiskFaults() }

// CheckFailovers rejects failovers if the cluster has too few nodes to survive the loss of a leader.
func (o *Options) CheckFailovers(nodes int) error {
	if o.HasFailovers() && nodes < failoverNodes {
		return fmt.Errorf("kills, hangs and disk faults need at least %d nodes", failoverNodes)
	}
	return nil
}

// failovers takes the leader of the first mailbox away again and again, as the only run of a load that it then ends.
func (l *load) failovers(ctx context.Context, operator *client.Client, senders []Sender) (*Report, error) {
	nodes, report := l.o.Nodes, newReport("recover", l.o)
	var run stretch
	var err error
	if run.before, err = takeSample(&l.o); err != nil {
		return nil, err
	}
	l.run.Store(0)
	kill := func(node string) error { return nodes.kill(node) }
	answered := func() (time.Time, error) {
		err := l.probe(ctx, senders)
		return time.Now(), err
	}
	for _, f := range []fault{
		{"kill", l.o.Kills, kill, func(string) error { return nodes.start(ctx) }, nil, answered},
		{"hang", l.o.Hangs, nodes.hang, nodes.Cluster.Resume, nil, answered},
		l.diskFault(ctx, operator, senders, fault{name: "hung-disk", times: l.o.HungDisks}, hungDiskDelay),
		l.diskFault(ctx, operator, senders, fault{name: "slow-disk", times: l.o.SlowDisks}, slowDiskDelay),
	} {
		var seconds []float64
		for len(seconds) < f.times {
			took, err := l.failover(ctx, operator, senders, f)
			if errors.Is(err, errDidNotLead) {
				continue
			} else if err != nil {
				return nil, err
			}
			seconds = append(seconds, took.Seconds())
			l.o.Progress("%s %d of %d: %v", f.name, len(seconds), f.times, took.Round(time.Millisecond))
		}
		if f.times > 0 {
			report.Failovers = append(report.Failovers, newFailovers(f.name, seconds))
		}
	}
	if run.after, err = takeSample(&l.o); err != nil {
		return nil, err
	}
	if err := l.end(ctx); err != nil {
		return nil, err
	}
	return l.finish(report, []stretch{run}), nil
}

var errDidNotLead = errors.New("the stopped node was no longer the leader")

// failover measures one failover, and returns when the node is back and has caught up.
func (l *load) failover(
	ctx context.Context, operator *client.Client, senders []Sender, f fault,
) (took time.Duration, err error) {
	nodes := l.o.Nodes
	if err := l.probe(ctx, senders); err != nil { // so that no backlog of the last one counts
		return 0, err
	}
	if f.prepare != nil {
		if err := f.prepare(); err != nil {
			return 0, err
		}
	}
	victim, term, err := nodes.leader(ctx, operator, sealmqMailbox(0))
	if err != nil {
		return 0, err
	}
	time.Sleep(rand.N(20 * time.Millisecond)) // anywhere between two commits
	began := time.Now()
	if err := f.lose(victim); err != nil {
		return 0, err
	}
	recovered, err := f.await()
	if err != nil {
		return 0, err
	}
	took = recovered.Sub(began)
	if err := f.mend(victim); err != nil {
		return 0, err
	}
	if err := nodes.catchUp(ctx, operator, victim); err != nil {
		return 0, err
	}
	_, now, err := nodes.leader(ctx, operator, sealmqMailbox(0))
	if err == nil && now == term {
		err = errDidNotLead
	}
	return took, err
}

// probe sends a message from every sender to the first mailbox, and waits until all are acknowledged.
func (l *load) probe(ctx context.Context, senders []Sender) (err error) {
	body, results := make([]byte, l.o.Size), make(chan error, len(senders))
	for _, s := range senders {
		s.Send(ctx, 0, body, "", func(err error) { results <- err })
	}
	for i := 0; i < len(senders) && err == nil; i++ {
		select {
		case err = <-results:
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	return err
}
