// Package workload drives a simulated cluster through the public client API, and records in a [model.Model] what its
// clients do and see.
//
// Everything that the workload does is a row of the table in operations.go. An operation combines the steps in
// send.go, receive.go and mailbox.go, which do the recording. It needs no checks of its own for what the model covers.
// It must tolerate any call failing, because faults and other operations run at the same time.
package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/model"
	"github.com/sealmq/sealmq/test/sim/world"
)

// Config selects the mix of operations.
type Config struct {
	Pace     time.Duration // the mean pause between messaging operations; 0 selects one second
	Operator bool          // run the operations of an operator too
	Restore  bool          // include a disaster and a restore
	// RestoredGroups is the number of mail groups after a restore. If it is 0, the number stays.
	RestoredGroups int
	// Membership makes an operator add, remove and move nodes.
	Membership bool
	Large      bool // include large messages, which cost the most CPU time
}

// A Workload is a set of services with their mailboxes and their history.
type Workload struct {
	world  *world.World
	model  *model.Model
	config Config
	began  time.Time

	senders, owners []*service
	fragile         *service // the service whose workers crash
	standing
	operator operator
	fleet    fleet

	serial    atomic.Uint64 // makes labels and names unique
	turns     atomic.Uint64 // numbers the random streams outside the lanes
	runs      int
	arrivals  sync.Map // the label of a message that no receiver has got yet, to its *arrival
	documents sync.Map // the label of a message that asks for a receipt, to its body
	followed  sync.Map // has the labels of the messages that the follower has seen

	receptions receptions

	mu        sync.Mutex
	services  []*service
	mailboxes []*mailbox
}

// A turn is one run of an operation.
type turn struct {
	*Workload
	ctx  context.Context // ends with the world, so that an operation can finish what it has begun
	stop context.Context // ends with Run; an operation waits for nothing new after that
	rng  *rand.Rand
}

// Start creates the services and their mailboxes in a healthy cluster.
func Start(w *world.World, c Config) (*Workload, error) {
	c.Pace = cmp.Or(c.Pace, time.Second)
	l := &Workload{world: w, config: c, began: time.Now()}
	l.model = model.New(time.Now, func(since time.Time) model.Skew { return model.Skew(w.Skew(since)) })
	for _, name := range []string{"shop", "lab", "billing", "depot", "fragile"} {
		if _, err := l.addService(name); err != nil {
			return nil, err
		}
	}
	l.senders, l.owners, l.fragile = l.services[0:2:2], l.services[2:4:4], l.services[4]
	for _, s := range l.owners {
		s.firstFingerprint = l.newTurn().fingerprint(s)
	}
	l.fleet.copying = make(chan struct{}, 1)
	l.fleet.changing, l.fleet.named = make(chan struct{}, 1), len(w.Nodes())
	l.declareStanding()
	l.newTurn().ensureStanding()
	return l, w.Err()
}

// newTurn returns a turn for work outside the lanes.
func (l *Workload) newTurn() *turn {
	ctx := l.world.Context()
	return &turn{l, ctx, ctx, l.world.Rand(fmt.Sprint("turn ", l.turns.Add(1)))}
}

// fork returns a turn for another goroutine.
func (t *turn) fork() *turn {
	return &turn{t.Workload, t.ctx, t.stop, rand.New(rand.NewPCG(t.rng.Uint64(), t.rng.Uint64()))}
}

// Run runs the workers and starts operations until ctx ends. It then waits for the operations and for the end of the
// faults, and checks that the workers still get messages.
func (l *Workload) Run(ctx context.Context) {
	l.runs++
	stream := func(name string) *turn {
		return &turn{l, l.world.Context(), ctx, l.world.Rand(fmt.Sprint(name, " ", l.runs))}
	}
	stopWorkers := stream("workers").startWorkers()
	defer stopWorkers()
	var lanes sync.WaitGroup
	lanes.Go(func() { stream("messaging").runLane(messagingLane, l.config.Pace, concurrentOperations) })
	if l.config.Operator {
		lanes.Go(func() {
			t := stream("operator")
			t.runLane(operatorLane, operatorPace, 1)
			if l.config.Restore && len(l.operator.backups.former) == 0 { // The deck had no restore in time.
				t.restore()
			}
		})
	}
	if l.config.Membership {
		lanes.Go(stream("membership").changeNodes)
	}
	lanes.Wait()
	stream("probe").probeWorkers()
}

const (
	concurrentOperations = 16
	operatorPace         = 3 * time.Second
)

// runLane starts the operations of a lane, at most limit at a time, until t.stop ends. It deals them from a shuffled
// deck, so that a short run gets most kinds.
func (t *turn) runLane(of lane, pace time.Duration, limit int) {
	var choices []*operation
	for i, op := range operations {
		if op.lane == of && (op.when == nil || op.when(t.config)) {
			choices = append(choices, slices.Repeat([]*operation{&operations[i]}, op.weight)...)
		}
	}
	var running sync.WaitGroup
	defer running.Wait()
	slots := make(chan struct{}, limit)
	for dealt := 0; len(choices) > 0 && t.pause(0, 2*pace); dealt++ {
		if dealt%len(choices) == 0 {
			t.rng.Shuffle(len(choices), func(i, j int) { choices[i], choices[j] = choices[j], choices[i] })
		}
		select {
		case slots <- struct{}{}:
		case <-t.stop.Done():
			return
		}
		op, next := choices[dealt%len(choices)], t.fork()
		running.Go(func() {
			defer func() { <-slots }()
			t.world.Logf("operation: %s", op.name)
			op.run(next)
		})
	}
}

// Reconnect gives each service a new client and renews the keys of the standing mailboxes. Call it after a hop.
func (l *Workload) Reconnect() {
	for _, s := range l.allServices() {
		s.restart(nil)
	}
	l.newTurn().ensureStanding()
}

// restored records a restore. Call it after the old cluster has stopped and before the new one is opened.
func (t *turn) restored(backup *model.Call) {
	var former uint64
	for _, s := range t.allServices() {
		former = max(former, s.incarnation())
	}
	t.model.Restore(backup, former)
}

// reopened creates the grants and standing mailboxes that a restored backup may lack.
func (t *turn) reopened() {
	for _, s := range t.allServices() {
		if err := s.grant(t.ctx); err != nil && t.ctx.Err() == nil {
			t.world.Failf("grants of %s after a restore: %v", s.name, err)
		}
	}
	t.ensureStanding()
}

// each calls f for all items at once, each with a turn of its own, and waits for the calls.
func each[T any](t *turn, items []T, f func(*turn, T)) {
	var all sync.WaitGroup
	for _, item := range items {
		next := t.fork()
		all.Go(func() { f(next, item) })
	}
	all.Wait()
}

func pick[T any](t *turn, from []T) T { return from[t.rng.IntN(len(from))] }

// chance reports true in the given percentage of calls.
func (t *turn) chance(percent int) bool { return t.rng.IntN(100) < percent }

// between returns a random duration in whole milliseconds.
func (t *turn) between(least, most time.Duration) time.Duration {
	return (least + time.Duration(t.rng.Int64N(int64(most-least)+1))).Truncate(time.Millisecond)
}

// pause sleeps for a random time, and reports false if the run has ended.
func (t *turn) pause(least, most time.Duration) bool {
	return world.Sleep(t.stop, t.between(least, most)) && t.ctx.Err() == nil
}

// deadline returns the context for one call. Some deadlines are too short for a failover, so that calls end with an
// unknown outcome.
func (t *turn) deadline() (context.Context, context.CancelFunc) {
	return context.WithTimeout(t.ctx, pick(t, []time.Duration{time.Second, 5 * time.Second, 15 * time.Second}))
}

// outcome returns what the error of a call says about its effect.
func outcome(err error) model.Outcome {
	if err == nil {
		return model.Succeeded
	}
	if e, ok := errors.AsType[*client.Error](err); ok && e.Outcome == client.Definite {
		return model.Refused
	}
	return model.Unknown
}

// neverExpected are the errors that no fault explains, because all clients are honest and their requests are valid.
var neverExpected = []client.Code{client.CodeInternal, client.CodeBadSeal, client.CodePanic, client.CodeBadRequest,
	client.CodeUnsupported, client.CodeIDConflict, client.CodePlainRefused}

// failed reports whether a call has failed. It logs the error, and fails the schedule if no fault explains it.
func (l *Workload) failed(err error, format string, args ...any) bool {
	if err == nil {
		return false
	}
	what := fmt.Sprintf(format, args...)
	l.world.Logf("%s: %v (%v)", what, err, outcome(err))
	if slices.ContainsFunc(neverExpected, func(c client.Code) bool { return errors.Is(err, c) }) {
		l.world.Failf("unexpected error: %s: %v", what, err)
	}
	return true
}
