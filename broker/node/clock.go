package node

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/rig"
)

// slewPart bounds the slewing of the clock: it runs at most 1/slewPart faster or slower than the monotonic clock.
const slewPart = 8

const (
	// clockTolerance is how far a clock may be from the median of all nodes' clocks.
	clockTolerance = 5 * time.Second
	// disputedFor is how many Raft timeouts a node waits before it may lead all the same, if it knows the clocks of a
	// majority and they do not agree.
	disputedFor = 5
	// confirmAfter is how long all clocks must have agreed before a step of the time counts as confirmed.
	confirmAfter = 5 * time.Minute
)

// clock gives commands their time. It runs at the rate of the monotonic clock, and is slewed towards the wall clock. So
// if the wall clock is set while the process runs, this clock follows slowly, and leases do not all end at once. It is
// set at once only if the clocks of most nodes say that it was wrong.
type clock struct {
	monotonic func() time.Duration // time since some fixed moment
	wall      func() time.Time
	rig       *rig.Rig // nil but in test clusters, where all nodes share it: so they compare their clocks without it

	mu   sync.Mutex
	at   time.Duration // monotonic time at the last reading
	time int64         // what the clock showed then, in unix ns
	off  time.Duration // how far the wall clock is behind the time that this clock goes by
	// agreed says that all clocks that this node hears agree, and have since the monotonic time agreedAt.
	agreed   bool
	agreedAt time.Duration

	confirmAfter time.Duration
	hasMajority  bool        // the clocks of a majority agree with the time that this one goes by; watchNodes' own
	outvoted     bool        // off comes from the median of three or more clocks; watchNodes' own
	compared     atomic.Bool // compared with the clocks of other nodes, if there are any
}

// newClock returns a clock that follows wall, or the system's wall clock if wall is nil.
func newClock(wall func() time.Time, r *rig.Rig) *clock {
	start := time.Now()
	if wall == nil {
		wall = time.Now
	}
	c := clockOf(func() time.Duration { return time.Since(start) }, wall)
	c.rig = r
	return c
}

// clockOf returns a clock with the given sources of time, which starts at the wall clock's time.
func clockOf(monotonic func() time.Duration, wall func() time.Time) *clock {
	return &clock{monotonic: monotonic, wall: wall, at: monotonic(), time: wall().UnixNano()}
}

// now returns the time in unix milliseconds.
func (c *clock) now() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, wall := c.monotonic(), c.wall().UnixNano()+int64(c.off)
	if passed := int64(at - c.at); passed > 0 {
		c.at = at
		c.time += passed
		most := passed / slewPart
		c.time += min(max(wall-c.time, -most), most)
	}
	return (c.time + int64(c.rig.Ahead())) / int64(time.Millisecond)
}

// setOffset sets the correction that is added to the wall clock. If a correction begins, continues or ends, and the
// clock is more than clockTolerance from the corrected time, the clock jumps there. Replicated time does not go back
// with it.
func (c *clock) setOffset(off time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	corrects := off != 0 || c.off != 0
	c.off = off
	if right := c.wall().UnixNano() + int64(off); corrects && time.Duration(right-c.time).Abs() > clockTolerance {
		c.at, c.time, c.agreed = c.monotonic(), right, false
	}
}

// stepIfFarOff makes the clock jump to the corrected wall clock if that is so far away that slewing would take most of
// an hour.
func (c *clock) stepIfFarOff() {
	c.mu.Lock()
	defer c.mu.Unlock()
	right := c.wall().UnixNano() + int64(c.off)
	if at := c.monotonic(); time.Duration(right-c.time-int64(at-c.at)).Abs().Milliseconds() > machine.MaxStepMillis {
		c.at, c.time, c.agreedAt = at, right, at
	}
}

// noteAgreement records whether the clocks of all reporting nodes agree, and since when they have.
func (c *clock) noteAgreement(agreed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if agreed && !c.agreed {
		c.agreedAt = c.monotonic()
	}
	c.agreed = agreed
}

// isTrusted reports whether the clocks have agreed for long enough to confirm a step.
func (c *clock) isTrusted() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.agreed && c.monotonic()-c.agreedAt >= c.confirmAfter
}

// extrapolate returns the time for a group whose replicated time is ahead of the clock, because the clock of an earlier
// leader was wrong. Replicated time goes on from there, a little slower than it should, until the clock has caught up.
func (c *clock) extrapolate(a *appliedTimeMark, applied int64) int64 {
	now := c.monotonic()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.applied != applied {
		a.applied, a.since = applied, now
	}
	passed := now - a.since
	return applied + (passed - passed/slewPart).Milliseconds()
}

// appliedTimeMark says since when a group's replicated time has been what it is.
type appliedTimeMark struct {
	mu      sync.Mutex
	applied int64
	since   time.Duration
}

// offset returns how far the wall clock is behind the median of all clocks, 0 if that is not more than clockTolerance.
func (c *clock) offset() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.off
}

// compareClocks corrects this node's clock to the median of all clocks if it is far from that. With only two clocks,
// nobody can tell which is wrong. An earlier correction by the median then stays in force. Without one, the earlier
// clock counts, because a time that is too late destroys messages. It also decides when the node may begin to lead:
// once it knows the clocks of all nodes, or those of a majority agree with its own. If it knows a majority's clocks and
// they disagree, it may lead after disputedFor Raft timeouts.
func (n *Node) compareClocks(reports map[string]report) {
	own := n.clock.wall().UnixMilli()
	all := []int64{own}
	for _, p := range reports {
		all = append(all, p.wallMillis)
	}
	slices.Sort(all)
	if off := n.clock.offset(); len(all) > 2 || off == 0 || len(all) == 2 && !n.clock.outvoted {
		right := all[(len(all)-1)/2]
		off = time.Duration(right-own) * time.Millisecond
		if off.Abs() <= clockTolerance {
			off = 0
		}
		n.clock.setOffset(off)
		n.clock.outvoted = off != 0 && len(all) > 2
		if off != 0 {
			n.repeated.Warn("this node's clock is wrong; using the time of the other nodes", "ahead_by", -off)
		}
	}
	agreeing, voters := 0, len(n.Voters()) // a quorum must suffice, however many learners are down
	for _, wall := range all {
		if off := time.Duration(wall-own)*time.Millisecond - n.clock.offset(); off.Abs() <= clockTolerance {
			agreeing++
		}
	}
	n.clock.hasMajority = agreeing > voters/2
	n.clock.noteAgreement(n.clock.hasMajority && agreeing == len(all))
	if len(all) >= len(n.Members()) || n.clock.hasMajority ||
		len(all) > voters/2 && n.clock.monotonic() > disputedFor*n.o.RaftTimeout {
		n.clock.compared.Store(true)
	}
}

// followClocks makes this node, and the groups that it leads, follow clocks that were set.
func (n *Node) followClocks() {
	if n.clock.hasMajority {
		n.clock.stepIfFarOff()
	}
	for g := range n.heldGroups() {
		g.tickIfTimeNeedsSetting()
	}
}
