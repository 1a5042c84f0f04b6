package node

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/release"
	"github.com/sealmq/sealmq/storage"
)

const (
	// controlTickMillis is how old the time of the control group may get. If the group were idle for longer than
	// [machine.MaxStepMillis], its next entry would look like a step.
	controlTickMillis = machine.MaxStepMillis / 3
)

// groupTime decides which time a leader gives the entries of a group. An entry is stamped with the node's clock. Where
// that would move replicated time far forward, or where it has to go back, the entry begins with [machine.SetTime].
type groupTime struct {
	clock *clock
	rules rules
	ahead appliedTimeMark

	last       atomic.Int64 // the time of the last entry that was begun here, 0 before the first
	confirming atomic.Int32 // operators who wait for their confirmation
	ticking    atomic.Bool  // a tick of tickIfTimeNeedsSetting is on its way

	mu       sync.Mutex
	seen     *storage.Clock // the last one that was announced
	onChange func()         // is told when the time was stepped or confirmed; nil in the control group
}

// now returns this node's time, but never an earlier one than that of the last entry that was applied.
func (t *groupTime) now() int64 { return t.notBefore(t.clock.now(), t.rules.TimeMillis()) }

// notBefore returns now, unless the group's applied time is later. In that case it returns a time that advances slowly
// from the applied one.
func (t *groupTime) notBefore(now, applied int64) int64 {
	if now >= applied {
		return now
	}
	return t.clock.extrapolate(&t.ahead, applied)
}

// stampEntry returns the time for the header of a new entry, and the command that the entry must begin with, if any.
func (t *groupTime) stampEntry() (int64, *machine.SetTime) {
	now, set := t.chooseTime()
	t.last.Store(now)
	if set != nil {
		return 0, set
	}
	return now, nil
}

// chooseTime returns the time for a new entry, and the command that it takes to get there. Until such a command is
// applied, every entry gets one, so that none with an ordinary stamp undoes it. That is why the applied time is read
// last.
func (t *groupTime) chooseTime() (int64, *machine.SetTime) {
	confirming, steps := t.confirming.Load() > 0, t.rules.Clock()
	now, applied := t.clock.now(), t.rules.TimeMillis()
	from := applied
	if last := t.last.Load(); last != 0 {
		from = min(from, last)
	}
	held := steps.HeldMillis > 0
	switch {
	case t.rules.Level() < release.FloorLevel: // The entry raises the group, and leaves any jump to the next one.
		return cmp.Or(applied, now), nil
	case confirming:
		return now, &machine.SetTime{ToMillis: now, Confirmed: true}
	case t.clock.rig != nil: // a test moves the clock, and means it
	case held && applied-now > clockTolerance.Milliseconds():
		return now, &machine.SetTime{ToMillis: now}
	case now-from > machine.MaxStepMillis, held && t.clock.isTrusted():
		now = t.notBefore(now, applied)
		return now, &machine.SetTime{ToMillis: now, Confirmed: t.clock.isTrusted()}
	}
	return t.notBefore(now, applied), nil
}

// TimeState describes anomalies in the replicated time of a group.
type TimeState = peerrpc.TimeState

// TimeState returns the anomalies in the group's replicated time.
func (g *Group) TimeState() TimeState {
	s := TimeState{Held: time.Duration(g.rules.Clock().HeldMillis) * time.Millisecond}
	switch ahead := g.rules.TimeMillis() - g.node.clock.now(); {
	case ahead > machine.MaxStepMillis:
		s.Ahead = time.Duration(ahead) * time.Millisecond
	case -ahead > machine.MaxStepMillis && g.Leader() == g.node.o.Node: // the next entry takes the step
		if _, set := g.time.chooseTime(); set != nil && !set.Confirmed {
			s.Held += time.Duration(-ahead) * time.Millisecond
		}
	}
	return s
}

// TimeState returns the largest anomalies in the replicated time of any group.
func (n *Node) TimeState() (worst TimeState) {
	for g := range n.heldGroups() {
		s := g.TimeState()
		worst = TimeState{Held: max(worst.Held, s.Held), Ahead: max(worst.Ahead, s.Ahead)}
	}
	return worst
}

// Clock returns the record of jumps in the group's replicated time.
func (g *Group) Clock() *storage.Clock { return g.rules.Clock() }

// ConfirmTime sets the group's replicated time to this node's clock and ends a clock hold. This node must lead the
// group.
func (g *Group) ConfirmTime() error {
	g.time.confirming.Add(1)
	defer g.time.confirming.Add(-1)
	for range 2 { // the first tick may join an entry that was begun before
		// Nothing may end the wait early: once no operator confirms, an entry gets an ordinary stamp, which would undo
		// a command that is not applied yet.
		done := make(resultChannel, 1)
		if err := g.ProposeNow(Command{new(machine.Tick).Append, done}); err != nil {
			return err
		}
		if err := (<-done).err; err != nil {
			return err
		}
	}
	g.announceTimeChange()
	return nil
}

// tickIfTimeNeedsSetting proposes a tick if this node leads the group and the replicated time must be set, or if the
// control group's time is old. It also announces changes of the time. It is called every second.
func (g *Group) tickIfTimeNeedsSetting() {
	g.announceTimeChange()
	if g.MustLead() != nil {
		return
	}
	now, set := g.time.chooseTime()
	stale := g.id == controlGroup && now-g.TimeMillis() > controlTickMillis
	if set == nil && !stale {
		return
	}
	wasTicking := g.time.ticking.Swap(true)
	if wasTicking {
		return
	}
	if err := g.ProposeNow(Command{new(machine.Tick).Append, g.time}); err != nil {
		g.time.ticking.Store(false)
	}
}

// Done is the completion of the tick of tickIfTimeNeedsSetting.
func (t *groupTime) Done(*machine.Outcome, error) { t.ticking.Store(false) }

// announceTimeChange tells the log and the server if the group's time was stepped or confirmed since the last call.
func (g *Group) announceTimeChange() {
	t := g.time
	t.mu.Lock()
	before, now := t.seen, t.rules.Clock()
	t.seen = now
	t.mu.Unlock()
	if now == before {
		return
	}
	step := time.Duration(now.SteppedMillis-before.SteppedMillis) * time.Millisecond
	switch log := g.node.log.With("group", g.id); {
	case step < 0:
		log.Warn("cluster time was set back to match the clocks of the nodes", "by", -step.Round(time.Second))
	case now.HeldMillis > before.HeldMillis:
		log.Warn("clocks jumped forward; the jump does not expire messages or make them due until the clocks have "+
			"agreed for 5 minutes. If the clocks are correct, end the hold, which deletes the messages that have "+
			"expired: sealmq clock confirm",
			"by", step.Round(time.Second))
	default:
		log.Info("cluster time is confirmed")
	}
	if t.onChange != nil {
		t.onChange()
	}
}
