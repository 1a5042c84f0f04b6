package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
)

// Shares is how a fixed load is divided among the nodes of a cluster. Each figure is that of the node for which it is
// highest.
type Shares struct {
	Nodes    int   `json:"nodes"`
	Messages int64 `json:"messages"`
	// IdealShare is the number of copies divided by the number of nodes.
	IdealShare float64 `json:"ideal_share"`
	// WrittenBytes is what the node's process has written to its disk, and StoredBytes is the growth of its files. Each
	// share is a fraction of one copy of the data: of the sum of all nodes, divided by the number of copies.
	WrittenBytes    int64   `json:"written_bytes,omitempty"`
	WrittenShare    float64 `json:"written_share,omitempty"`
	StoredBytes     int64   `json:"stored_bytes"`
	StoredShare     float64 `json:"stored_share"`
	CPUPerMessageUS float64 `json:"cpu_us_per_message"`
}

// MoveRound compares the latency of sends while replicas move with their latency just before.
type MoveRound struct {
	Change string  `json:"change"` // add or remove
	Before Latency `json:"before_us"`
	During Latency `json:"during_us"`
	// Seconds is for how long replicas were moving, and Messages counts the sends of that time.
	Seconds  float64 `json:"seconds"`
	Messages int64   `json:"messages"`
}

const (
	// layoutEvery is how often the benchmark asks for the layout. It also asks while nothing moves, so that both sides
	// of a comparison bear that cost.
	layoutEvery = 250 * time.Millisecond
	// settleWithin is how long the moves after one change may take.
	settleWithin = 30 * time.Minute
)

// MeasureShares sends at a fixed rate to a cluster whose groups have come to rest, and measures each node.
func MeasureShares(ctx context.Context, t Target, o Options) (*Report, Shares, error) {
	o.Runs = 1
	var before, after []Usage
	var copies int
	o.Measuring = func() (stop func() error, err error) {
		before, err = o.Nodes.eachUsage()
		return func() (err error) { after, err = o.Nodes.eachUsage(); return err }, err
	}
	var report *Report
	err := o.withSettledNodes(ctx, func(_ *admin.Client, l *admin.Layout) (err error) {
		copies = l.Copies
		report, err = sends(ctx, t, "scale", o)
		return err
	})
	if err != nil {
		return nil, Shares{}, err
	}
	return report, newShares(before, after, copies, report.Runs[0].Messages), nil
}

func newShares(before, after []Usage, copies int, messages int64) Shares {
	most := func(of func(Usage) int64) (highest int64, share float64) {
		var sum int64
		for i := range after {
			used := of(after[i]) - of(before[i])
			sum, highest = sum+used, max(highest, used)
		}
		return highest, float64(highest) / float64(max(sum, 1))
	}
	s := Shares{Nodes: len(after), Messages: messages, IdealShare: 1 / float64(len(after))}
	s.WrittenBytes, s.WrittenShare = most(func(u Usage) int64 { return u.WrittenBytes })
	s.StoredBytes, s.StoredShare = most(func(u Usage) int64 { return u.DiskBytes })
	cpu, _ := most(func(u Usage) int64 { return u.CPU.Microseconds() })
	s.CPUPerMessageUS = float64(cpu) / float64(max(messages, 1))
	for _, share := range []*float64{&s.IdealShare, &s.WrittenShare, &s.StoredShare} {
		*share *= float64(copies)
	}
	return s
}

func (n *Nodes) eachUsage() (all []Usage, err error) {
	pids := n.Cluster.PIDs()
	for _, node := range n.Cluster.Nodes {
		u, err := UsageOf([]int{pids[node.Name]}, []string{node.Options.DataDir})
		if err != nil {
			return nil, err
		}
		all = append(all, u)
	}
	return all, nil
}

// withSettledNodes calls f when every group has its nodes and its preferred leader.
func (o *Options) withSettledNodes(ctx context.Context, f func(*admin.Client, *admin.Layout) error) error {
	if o.Nodes == nil {
		return errNotOwn
	}
	if err := o.Nodes.release(); err != nil { // Only some numbers of nodes could be pinned.
		return err
	}
	c, err := client.Connect(ctx, o.Nodes.operator)
	if err != nil {
		return err
	}
	defer c.Close()
	o.Progress("waiting until the groups are spread over %d nodes", len(o.Nodes.Cluster.Nodes))
	l, err := watchLayout(ctx, admin.New(c), atRest)
	if err != nil {
		return err
	}
	return f(admin.New(c), l)
}

func atRest(l *admin.Layout) bool {
	return l.Settled() && len(l.Groups) > 0 && !slices.ContainsFunc(l.Groups[1:], func(g admin.LayoutGroup) bool {
		return g.Leader != g.Voters[0] || len(g.Voters) != l.Copies
	})
}

// watchLayout asks for the layout until done accepts it.
func watchLayout(ctx context.Context, a *admin.Client, done func(*admin.Layout) bool) (*admin.Layout, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, settleWithin,
		fmt.Errorf("the groups have not come to rest within %v", settleWithin))
	defer cancel()
	for {
		l, err := a.Layout(ctx)
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		} else if err != nil || done(l) {
			return l, err
		}
		if err := beat.Sleep(ctx, layoutEvery); err != nil {
			return nil, err
		}
	}
}

// MeasureMoves stores a backlog and sends at a fixed rate. In each run it measures for half of the duration while
// nothing moves, and then while a node joins or, in every second run, leaves again.
func MeasureMoves(ctx context.Context, t Target, o Options) (report *Report, rounds []MoveRound, err error) {
	defer t.Close()
	err = o.withSettledNodes(ctx, func(a *admin.Client, _ *admin.Layout) error {
		senders, err := connect(ctx, t, o)
		if err != nil {
			return err
		}
		defer closeAll(senders)
		if err := storeBacklog(ctx, o, senders); err != nil {
			return err
		}
		l, ctx := newLoad(ctx, o, 2*o.Runs, 0, false, false)
		defer l.fail(nil)
		l.start(ctx, senders)
		err = beat.Sleep(ctx, o.Warmup)
		for run := 0; run < o.Runs && err == nil; run++ {
			var round MoveRound
			round, err = l.moveRound(ctx, a, run)
			rounds = append(rounds, round)
		}
		if ended := l.end(ctx); err == nil {
			err = ended
		}
		return err
	})
	return newReport("scale", o), rounds, err
}

// storeBacklog sends the backlog as fast as possible.
func storeBacklog(ctx context.Context, o Options, senders []Sender) error {
	o.Rate = 0
	l, ctx := newLoad(ctx, o, 1, max(1, int(o.Backlog/int64(o.Size*o.Senders))), false, false)
	defer l.fail(nil)
	if err := l.touch(ctx, senders); err != nil {
		return err
	}
	o.Progress("%d messages are queued", l.waiting.Load())
	l.start(ctx, senders)
	return l.wait(ctx)
}

// moveRound measures one run, in two rows of the meters.
func (l *load) moveRound(ctx context.Context, a *admin.Client, run int) (round MoveRound, err error) {
	quiet, moving, name := 2*run, 2*run+1, fmt.Sprint("extra", run/2+1)
	l.o.Progress("run %d of %d: nothing moves", run+1, l.o.Runs)
	began := time.Now()
	l.run.Store(int32(quiet))
	layout, err := watchLayout(ctx, a, func(*admin.Layout) bool { return time.Since(began) >= l.o.Duration/2 })
	if l.run.Store(outside); err != nil {
		return round, err
	}
	round.Change = [...]string{"add", "remove"}[run%2]
	l.o.Progress("run %d of %d: %s a node", run+1, l.o.Runs, round.Change)
	started := make(chan error, 1)
	if run%2 == 0 {
		err = l.o.Nodes.add(ctx, a, name, layout.Settings)
		go func() { started <- l.o.Nodes.Cluster.StartNode(ctx, name) }() // Moves may begin before it is ready.
	} else {
		started <- nil
		err = a.RemoveNode(ctx, name)
	}
	if err == nil {
		last := time.Now()
		_, err = watchLayout(ctx, a, func(now *admin.Layout) bool {
			row := outside
			if slices.ContainsFunc(now.Groups[1:], func(g admin.LayoutGroup) bool {
				return len(g.Learners)+len(g.Leaving) > 0
			}) {
				row = moving
			}
			if l.run.Swap(int32(row)) != outside {
				round.Seconds += time.Since(last).Seconds()
			}
			last = time.Now()
			return atRest(now)
		})
	}
	if err = errors.Join(err, <-started); err != nil {
		return round, err
	}
	round.Before, _ = l.latencyOf(quiet)
	if round.During, round.Messages = l.latencyOf(moving); round.Messages == 0 {
		return round, errors.New("no message was sent while a replica moved: raise --rate, --backlog or --groups")
	}
	return round, nil
}

// latencyOf returns the latency and the number of the messages in a row of the meters.
func (l *load) latencyOf(row int) (Latency, int64) {
	s := stretch{histogram: newHistogram()}
	for _, m := range l.meters {
		m.addTo(&s, row)
	}
	return latency(s.histogram), s.Messages
}

// add does what "sealmq node add" does, and does not start the node.
func (n *Nodes) add(ctx context.Context, a *admin.Client, name string, settings map[string]string) error {
	c := n.Cluster
	m, err := local.FreeMember(name)
	if err != nil {
		return err
	}
	if err := a.AddNode(ctx, name, m.Client, m.Peer); err != nil {
		return err
	}
	spec := local.NewNode{
		Member: m, Dir: tree.NodeDir(c.Dir, name), CA: tree.CADir(c.Dir),
		Others: c.Nodes[0].Options.Members, Settings: settings,
	}
	o, err := spec.Create()
	if err == nil {
		c.Nodes = append(c.Nodes, local.Open(c.Dir, []broker.Options{o}).Nodes...)
	}
	return err
}
