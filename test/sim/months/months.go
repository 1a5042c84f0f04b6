// Package months lets mailboxes, senders and keys age for many months, and checks them with package lifetimes.
//
// The cluster runs only during short visits, between which hours or months pass. A visit is a random sequence of the
// operations in operations.go. They run one at a time on a healthy cluster, so every outcome is known and every error
// needs a reason. Most use a new client, as a command would.
package months

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/test/sim/lifetimes"
	"github.com/sealmq/sealmq/test/sim/world"
)

// EventPrefix begins the names of the events of this package.
const EventPrefix = "months: "

func declare(name string) world.Event { return world.Declare(EventPrefix + name) }

var caseEvents = func() map[lifetimes.Case]world.Event {
	events := map[lifetimes.Case]world.Event{}
	for _, c := range lifetimes.Cases {
		events[c] = declare(string(c))
	}
	return events
}()

const (
	day                        = lifetimes.Day
	visits, operationsPerVisit = 14, 12
	// settleWithin is how long the nodes need to remove expired messages, and to add up the usage of the owners.
	settleWithin = 2500 * time.Millisecond
)

// Configure prepares a world for [Run]. Its nodes look for expired messages every second, which keeps the visits short.
func Configure(c *world.Config) {
	c.Tune = func(o *broker.Options) { o.Testing.TickEvery = time.Second }
}

// A run is the life of one cluster.
type run struct {
	lifetimes.Checker
	world *world.World
	ctx   context.Context
	rng   *rand.Rand

	owners, senders []*service
	mailboxes       []*mailbox
	receipts        []*receipt
	held            bool // a clock hold is in force
	awayFor         int  // the visits until the owner of the last mailbox returns to it
	orgReplaced     bool
	serial          int // makes names and bodies unique
	violations      []lifetimes.Violation
}

// Run runs the schedule of the world's seed. It then fails the world with the first violation of each rule. The trace
// has all violations.
func Run(w *world.World) {
	r := newRun(w)
	defer r.stopPrograms()
	deck, hops := r.chooseOperations(), pick(r, paces...)
	for i := 0; i < visits && r.ctx.Err() == nil; i++ {
		r.perform(deck, operationsPerVisit)
		r.hop(pick(r, hops...) + time.Duration(r.rng.IntN(60))*time.Minute)
		if r.chance(25) {
			r.perform(duringHold, 3)
		}
		r.endHold()
		r.awayFor--
	}
	for _, b := range r.mailboxes {
		r.peekAt(b, host{empty: true})
		r.drain(b)
	}
	for _, s := range r.owners {
		r.collectReceiptsOf(s)
	}
	if w.Credentials && r.chance(50) {
		r.restoreAcrossTheft()
	}
	if len(r.violations) > 0 {
		w.Failf("%v", r.joinViolations())
	}
}

// paces lists the hops of the schedules that cover weeks, months and years.
var paces = [][]time.Duration{
	{time.Hour, 20 * time.Hour, 2 * day, 3 * day, 6 * day, 8 * day},
	{time.Hour, 2 * day, 6 * day, 8 * day, 15 * day, 22 * day},
	{2 * day, 8 * day, 15 * day, 35 * day, 60 * day, 100 * day},
}

func newRun(w *world.World) *run {
	r := &run{world: w, ctx: w.Context(), rng: w.Rand("months")}
	r.Checker = lifetimes.Checker{
		Now: time.Now, OnViolation: r.noteViolation, OnCase: func(c lifetimes.Case) { w.Count(caseEvents[c]) },
	}
	r.addOwner("ann")
	r.addOwner("bob")
	r.addSender("sam", 0)
	r.addMailbox(r.owners[0], lifetimes.Settings{})
	for range 2 {
		r.addMailbox(pick(r, r.owners...), r.drawSettings())
	}
	r.addMailbox(r.owners[1], lifetimes.Settings{TTL: pick(r, 60*day, 200*day), ExtendedKeys: r.chance(50)})
	r.awayFor = r.rng.IntN(visits / 2)
	return r
}

func (r *run) noteViolation(v lifetimes.Violation) {
	r.world.Logf("%v", v)
	if !slices.ContainsFunc(r.violations, func(other lifetimes.Violation) bool { return other.Rule == v.Rule }) {
		r.violations = append(r.violations, v)
	}
}

func (r *run) joinViolations() (all error) {
	for _, v := range r.violations {
		all = errors.Join(all, v)
	}
	return all
}

// must ends the schedule if a step has failed without which the history would be unknown. It reports whether the
// schedule goes on.
func (r *run) must(what string, err error) bool {
	if err != nil {
		r.world.Failf("%v", errors.Join(r.joinViolations(), fmt.Errorf("cannot %s: %w", what, err)))
	}
	return r.ctx.Err() == nil
}

// hop lets d pass while the cluster is down, which starts a clock hold.
func (r *run) hop(d time.Duration) {
	r.retirePrograms(d)
	r.renew()
	if r.ctx.Err() == nil && r.must("hop", r.world.Hop(r.ctx, d)) {
		r.held = true
		r.world.Logf("it is %s", time.Now().Format(time.DateTime))
	}
}

// endHold confirms the clocks, and checks what the nodes have removed.
func (r *run) endHold() {
	r.must("confirm the clocks", r.admin().ConfirmClock(r.ctx))
	r.held = false
	r.checkListings()
	for _, b := range r.mailboxes {
		r.checkKeyDate(b)
	}
}

// cutPower makes the nodes recover their state from their journals.
func (r *run) cutPower() {
	world.CutPower(r.world.Nodes()...)
	for _, n := range r.world.Nodes() {
		n.Start()
	}
	r.world.AwaitHealthy(r.ctx)
	r.checkListings()
}

func (r *run) checkListings() {
	r.settle()
	for _, b := range r.mailboxes {
		r.checkListing(b)
	}
}

func (r *run) settle() { world.Sleep(r.ctx, settleWithin) }

func (r *run) admin() *admin.Client { return admin.New(r.world.Admin()) }

func (r *run) newName(prefix string) string {
	r.serial++
	return fmt.Sprint(prefix, r.serial)
}

// chance reports true in the given percentage of calls.
func (r *run) chance(percent int) bool { return r.rng.IntN(100) < percent }

func pick[T any](r *run, from ...T) T { return from[r.rng.IntN(len(from))] }
