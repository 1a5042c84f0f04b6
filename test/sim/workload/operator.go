package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/test/sim/world"
)

const (
	// commandTimeout is the operator's --timeout.
	commandTimeout = 20 * time.Second
	// commandBound is how long a command may keep failing. It covers the faults of a schedule and a clock hold.
	commandBound = 10 * time.Minute
	// effectBound is how long a healthy cluster may take to complete work that a command has started in the background.
	effectBound = 15 * time.Minute
)

// operator is what the operator remembers between operations. Its operations run one at a time, so it needs no lock.
type operator struct {
	backups       backupState
	access        accessState
	audit         auditState
	personRemoved bool
	private       []*mailbox             // mailboxes that wait to be erased or exported
	erasures      []*erasure             // those that have not reached the backups yet
	rekeys        map[string]int         // by service
	epochs        map[[16]byte][]heldKey // the keyrings as last seen, by mailbox id
	effects       []effect
	localRenewals int // the renewals that could write to the files of the nodes
	sleeper       *sleeper
	paths         int // the number of paths that scratchPath has returned

}

// effect is work that the cluster completes in the background, while later operations and faults go on.
type effect struct {
	name string
	// reached returns nil once the work is complete, and otherwise says what is outstanding.
	reached func(ctx context.Context) error
}

// Perform runs the named rows of the table of operations, in order. It must not overlap with a [Workload.Run] that has
// an operator of its own.
func (l *Workload) Perform(names ...string) {
	t := l.newTurn()
	for _, name := range names {
		i := slices.IndexFunc(operations, func(op operation) bool { return op.name == name })
		if i < 0 {
			l.world.Failf("there is no operation %q", name)
		}
		if t.ctx.Err() != nil {
			return
		}
		l.world.Logf("operation: %s", name)
		operations[i].run(t)
	}
}

func (t *turn) admin() *admin.Client { return admin.New(t.world.Admin()) }

// scratchPath returns an unused path on the disk that never fails.
func (t *turn) scratchPath(prefix string) string {
	t.operator.paths++
	return fmt.Sprintf("%s/%s-%d", t.world.Scratch, prefix, t.operator.paths)
}

// must fails the schedule if err is not nil. It reports whether the schedule goes on.
func (t *turn) must(what string, err error) bool {
	if err != nil && t.ctx.Err() == nil {
		t.world.Failf("operator: %s: %v", what, err)
	}
	return t.ctx.Err() == nil
}

// once runs a command with the operator's timeout.
func (t *turn) once(command func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(t.ctx, commandTimeout)
	defer cancel()
	return command(ctx)
}

// repeat runs a command until it succeeds, as an operator does when a fault interrupts it. It fails the schedule if the
// command does not succeed within commandBound. It reports whether the schedule goes on.
func (t *turn) repeat(what string, command func(ctx context.Context) error) bool {
	began := time.Now()
	for pause := 250 * time.Millisecond; ; pause = min(2*pause, 8*time.Second) {
		err := t.once(command)
		if err == nil || t.ctx.Err() != nil {
			return t.ctx.Err() == nil
		}
		t.world.Logf("operator: %s: %v", what, err)
		if time.Since(began) > commandBound {
			return t.must(fmt.Sprint(what, " has failed for ", commandBound), err)
		}
		world.Sleep(t.ctx, pause)
	}
}

// repeatOn is like repeat for a command about one node. It gives up and reports false if the node leaves the cluster.
func (t *turn) repeatOn(n *world.Node, what string, command func(ctx context.Context) error) bool {
	return t.repeat(what, unlessGone(n, command)) && !n.Gone()
}

// unlessGone returns a function that calls f while the operator keeps the node running, and returns nil afterwards.
func unlessGone(n *world.Node, f func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		if n.Gone() {
			return nil
		}
		return f(ctx)
	}
}

// expect notes an effect that a command has started.
func (t *turn) expect(name string, reached func(ctx context.Context) error) {
	t.operator.effects = append(t.operator.effects, effect{name, reached})
}

// pollEffects forgets the effects that have been reached, and returns what is outstanding.
func (t *turn) pollEffects() (outstanding error) {
	t.operator.effects = slices.DeleteFunc(t.operator.effects, func(e effect) bool {
		ctx, cancel := context.WithTimeout(t.ctx, 2*time.Second)
		defer cancel()
		err := e.reached(ctx)
		if err != nil {
			outstanding = errors.Join(outstanding, fmt.Errorf("%s: %w", e.name, err))
		}
		return err == nil
	})
	return outstanding
}

// awaitEffects requires a healthy cluster to reach all effects.
func (t *turn) awaitEffects() {
	deadline := time.Now().Add(effectBound)
	for pause := 500 * time.Millisecond; t.ctx.Err() == nil; pause = min(2*pause, 5*time.Second) {
		outstanding := t.pollEffects()
		if outstanding == nil {
			return
		}
		if time.Now().After(deadline) {
			t.must("the healthy cluster has not finished", outstanding)
		}
		world.Sleep(t.ctx, pause)
	}
}
