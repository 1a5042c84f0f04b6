package bench

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/sys/beat"
)

const (
	// eventsPerKey is how many messages share an ordering key. With random keys, it is the average.
	eventsPerKey = 4
	// The delays of a backlog are spread evenly over this range.
	minDelayMillis, maxDelayMillis = 100, 500
	// backlogPause separates filling from draining. All delays are due after it.
	backlogPause = time.Second
)

// priorities are the priorities that messages get in turn, from the lowest to the highest.
var priorities = [...]client.Priority{client.PriorityLow, client.PriorityNormal, client.PriorityHigh}

// Backlog is a kind of backlog in one mailbox.
type Backlog struct {
	Name string

	options  func(n int) []client.SendOption // of the n-th message, from 0; may be nil
	keyOf    keySpread                       // nil without ordering keys
	order    backlogOrder
	requeued bool // All messages become dead letters and are requeued before they are drained.
}

// Backlogs returns all kinds of backlog. The others are compared with the first.
func Backlogs() []Backlog {
	return []Backlog{
		{Name: "plain", order: oldestFirst},
		{Name: "keys", order: byKey, keyOf: adjacentKeys},
		{Name: "priorities", order: byPriority, options: func(n int) []client.SendOption {
			return []client.SendOption{client.WithPriority(priorities[n%len(priorities)])}
		}},
		{Name: "delays", order: anyOrder, options: func(n int) []client.SendOption {
			millis := minDelayMillis + n%(maxDelayMillis-minDelayMillis)
			return []client.SendOption{client.After(time.Duration(millis) * time.Millisecond)}
		}},
		{Name: "dead", order: oldestFirst, requeued: true},
		{Name: "scattered-keys", order: byKey, keyOf: scatteredKeys},
		{Name: "random-keys", order: byKey, keyOf: randomKeys},
	}
}

// keySpread returns the ordering key of the n-th message, which is a number below keys.
type keySpread func(n, keys int) int

// countKeys returns how many ordering keys a backlog has at most.
func countKeys(messages int) int { return (messages + eventsPerKey - 1) / eventsPerKey }

// adjacentKeys gives each key consecutive messages, like the events of one transaction.
func adjacentKeys(n, _ int) int { return n / eventsPerKey }

// scatteredKeys gives the messages to all keys in turn, so that those of a key are as far apart as possible.
func scatteredKeys(n, keys int) int { return n % keys }

// randomKeys picks each message's key at random, as if customers acted independently.
func randomKeys(n, keys int) int { return int(rand.NewPCG(uint64(n), 0).Uint64() % uint64(keys)) }

// BacklogRun has the figures that only [Backlog.Run] measures.
type BacklogRun struct {
	FillPerSec    float64 `json:"fill_per_s"`
	RequeuePerSec float64 `json:"requeue_per_s,omitempty"`  // for listing and requeueing the dead letters
	PeakRSSBytes  int64   `json:"peak_rss_bytes,omitempty"` // of the largest node, from the first send to the last ack
}

// Run fills a mailbox with a number of messages, and measures how fast [client.Client.Work] drains it. It needs
// o.Nodes, and closes the target.
func (b Backlog) Run(ctx context.Context, t *SealMQ, o Options, messages int) (*Report, error) {
	defer t.Close()
	if err := t.Open(ctx, 1); err != nil {
		return nil, err
	}
	l := &backlogLoad{Backlog: b, o: o, messages: messages, client: t.owner(0), mailbox: t.names[0]}
	var run Run
	peak, err := peakDuring(slices.Collect(maps.Values(o.Nodes.Cluster.PIDs())), func() error {
		prepared, err := l.prepare(ctx)
		if err != nil {
			return err
		}
		run, err = l.drain(ctx)
		run.Backlog = &prepared
		return err
	})
	if err != nil {
		return nil, err
	}
	run.Backlog.PeakRSSBytes = peak
	report := newReport(b.Name, o)
	report.Runs = []Run{run}
	report.summarize()
	return report, nil
}

// backlogLoad is one measurement of a backlog.
type backlogLoad struct {
	Backlog
	o        Options
	messages int
	client   *client.Client
	mailbox  string
}

// prepare builds up the backlog.
func (l *backlogLoad) prepare(ctx context.Context) (run BacklogRun, err error) {
	if run.FillPerSec, err = l.measureRate(ctx, "sending", l.fill); err != nil {
		return run, err
	}
	if l.requeued {
		l.o.Progress("making dead letters of them")
		if err := l.handleAll(ctx, client.NeverAgain(nil)); err != nil {
			return run, fmt.Errorf("making dead letters: %w", err)
		}
		if run.RequeuePerSec, err = l.measureRate(ctx, "requeueing", l.requeue); err != nil {
			return run, err
		}
	}
	return run, beat.Sleep(ctx, backlogPause)
}

// measureRate returns how many messages per second a step deals with.
func (l *backlogLoad) measureRate(ctx context.Context, name string, step func(context.Context) error) (float64, error) {
	l.o.Progress("%s %d messages", name, l.messages)
	ctx, cancel := context.WithTimeout(ctx, drainWithin)
	defer cancel()
	began := time.Now()
	if err := step(ctx); err != nil {
		return 0, fmt.Errorf("%s: %w", name, err)
	}
	return float64(l.messages) / time.Since(began).Seconds(), nil
}

func (l *backlogLoad) fill(ctx context.Context) error {
	sender := l.client.Sender(l.mailbox, client.InFlight(1)) // Otherwise a retried batch may be stored out of order.
	template := randomBody(rand.New(rand.NewPCG(l.o.Seed, 0)), l.o.Size)
	for n := 0; n < l.messages && ctx.Err() == nil; n++ {
		var options []client.SendOption
		if l.options != nil {
			options = l.options(n)
		}
		if l.keyOf != nil {
			key := l.keyOf(n, countKeys(l.messages))
			options = append(options, client.OrderKey(strconv.Itoa(key)), client.Key(strconv.Itoa(n)))
		}
		body := slices.Clone(template)
		(&stamp{sequence: uint64(n + 1)}).put(body)
		sender.Send(ctx, body, options...)
	}
	return sender.Flush(ctx)
}

func (l *backlogLoad) requeue(ctx context.Context) error {
	var seqs []uint64
	for dead, err := range l.client.DeadMessages(ctx, client.DeadFilter{Mailbox: l.mailbox}) {
		if err != nil {
			return err
		}
		seqs = append(seqs, dead.Seq)
	}
	requeued, err := l.client.Requeue(ctx, l.mailbox, seqs...)
	if err == nil && requeued.Messages != l.messages {
		err = fmt.Errorf("%d of %d dead letters were requeued", requeued.Messages, l.messages)
	}
	return err
}

// drain measures the time from the start of a worker until its last ack is confirmed.
func (l *backlogLoad) drain(ctx context.Context) (Run, error) {
	l.o.Progress("draining them")
	stop, err := l.o.measuring()
	if err != nil {
		return Run{}, err
	}
	s := stretch{Run: Run{Messages: int64(l.messages)}, histogram: newHistogram()}
	if s.before, err = takeSample(&l.o); err != nil {
		return Run{}, err
	}
	if err := l.handleAll(ctx, nil); err != nil {
		return Run{}, err
	}
	if s.after, err = takeSample(&l.o); err != nil {
		return Run{}, err
	}
	if err := stop(); err != nil {
		return Run{}, err
	}
	m, err := l.client.ShowMailbox(ctx, l.mailbox)
	if left := m.Ready + m.Leased + m.Parked + m.Behind + m.Dead; err == nil && left > 0 {
		err = fmt.Errorf("the mailbox has %d messages after all were acknowledged", left)
	}
	return s.row(&l.o), err
}

// handleAll runs a worker whose handlers check their message and return result, until it has settled every message.
func (l *backlogLoad) handleAll(ctx context.Context, result error) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	working, stop := context.WithCancel(ctx)
	defer stop()
	check := newBacklogCheck(l.order, l.keyOf, l.messages, l.o.Concurrency)
	var handled atomic.Int64
	go func() {
		if err := awaitMessages(ctx, &handled, int64(l.messages)); err != nil {
			fail(err)
		}
	}()
	err := l.client.Work(working, l.mailbox, func(_ context.Context, m *client.Message) error {
		if err := check.noteMessage(m.Body); err != nil {
			fail(err)
		} else if handled.Add(1) == int64(l.messages) {
			stop()
		}
		return result
	}, client.Concurrency(l.o.Concurrency))
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}
