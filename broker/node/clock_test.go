package node

import (
	"log/slog"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/internal/sys/throttle"
)

// fakeTime is the monotonic clock and the wall clock of a computer.
type fakeTime struct {
	monotonic time.Duration
	wall      time.Time
}

func (f *fakeTime) clock() *clock {
	return clockOf(func() time.Duration { return f.monotonic }, func() time.Time { return f.wall })
}

func (f *fakeTime) pass(d time.Duration) { f.monotonic += d; f.wall = f.wall.Add(d) }

func TestClockFollowsTheWallClockSlowly(t *testing.T) {
	f := &fakeTime{wall: time.UnixMilli(1_000_000_000_000)}
	c := f.clock()
	f.pass(1500 * time.Millisecond)
	if got := c.now(); got != 1_000_000_001_500 {
		t.Fatalf("both clocks passed 1.5 s: %d", got)
	}
	f.wall = f.wall.Add(time.Hour) // somebody sets the wall clock
	before := c.now()
	f.pass(8 * time.Second)
	if got := c.now() - before; got != 9000 {
		t.Errorf("8 s after a jump by an hour the clock went on by %d ms, not by 9 s", got)
	}
	for range 10 * 3600 {
		f.pass(time.Second)
		c.now()
	}
	if got := c.now(); got != f.wall.UnixMilli() {
		t.Errorf("after ten hours it is still %d ms off", f.wall.UnixMilli()-got)
	}
}

func TestClockNeverGoesBack(t *testing.T) {
	f := &fakeTime{wall: time.UnixMilli(1_000_000_000_000)}
	c := f.clock()
	f.wall = f.wall.Add(-24 * time.Hour)
	last := c.now()
	for range 100 {
		f.pass(time.Millisecond)
		got := c.now()
		if got < last {
			t.Fatalf("from %d back to %d", last, got)
		}
		last = got
	}
	if last == 1_000_000_000_000 {
		t.Error("it stands still")
	}
}

// A clock that is far from those of most nodes is set to their time at once, in either direction. When it is right
// again, it goes by itself.
func TestClockIsCorrected(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for _, wrong := range []time.Duration{time.Hour, -time.Hour, year, -year} {
		right := time.UnixMilli(1_800_000_000_000)
		f := &fakeTime{wall: right.Add(wrong)}
		c := f.clock()
		c.setOffset(-wrong)
		if got := c.now(); got != right.UnixMilli() {
			t.Errorf("ahead by %v: %d ms off", wrong, got-right.UnixMilli())
		}
		f.wall = right // somebody sets it right
		c.setOffset(0)
		f.pass(time.Second)
		if got := c.now(); got != right.UnixMilli()+1000 {
			t.Errorf("ahead by %v, then set: %d ms off", wrong, got-right.UnixMilli()-1000)
		}
	}
}

// All machines have slept for a day. The first that wakes believes the others, which seem to know better, but only for
// as long as they say so.
func TestClockWakesFirst(t *testing.T) {
	f := &fakeTime{wall: time.UnixMilli(1_800_000_000_000)}
	c := f.clock()
	f.pass(24 * time.Hour)
	c.now()
	c.setOffset(-24 * time.Hour)
	f.pass(time.Second)
	c.setOffset(0)
	if got, want := c.now(), f.wall.UnixMilli(); got != want {
		t.Errorf("%v off when all are awake", time.Duration(got-want)*time.Millisecond)
	}
}

// Replicated time that a wrong clock has moved too far goes on from there, a little slower. It does not stand still
// until the clock that is right has caught up.
func TestTimeBeyondTheClock(t *testing.T) {
	f := &fakeTime{wall: time.UnixMilli(1_800_000_000_000)}
	c, applied := f.clock(), int64(1_800_000_000_000+86_400_000)
	var a appliedTimeMark
	if got := c.extrapolate(&a, applied); got != applied {
		t.Errorf("begins at %d", got-applied)
	}
	f.pass(8 * time.Second)
	if got := c.extrapolate(&a, applied); got != applied+7000 {
		t.Errorf("8 s later it is %d ms on, want 7000", got-applied)
	}
	if got := c.extrapolate(&a, applied+7000); got != applied+7000 {
		t.Errorf("once that is applied it goes on from %d", got-applied)
	}
}

// haveMembers gives a node that is not open a number of members.
func (n *Node) haveMembers(count int) {
	n.o.Members = make([]Member, count)
	first := membership.ConfiguredLayout(n.o.Members, 0)
	n.membership = membership.New(nil, membership.Options{Members: n.o.Members, Layout: first})
}

// With three clocks, the median counts. With two, the earlier one does, unless a correction from before is known.
func TestClocksAreCompared(t *testing.T) {
	f := &fakeTime{wall: time.UnixMilli(1_800_000_000_000)}
	n := &Node{clock: f.clock(), repeated: throttle.New(slog.New(slog.DiscardHandler), time.Second)}
	n.o.RaftTimeout = time.Second
	n.haveMembers(3)
	at := func(ahead ...time.Duration) map[string]report {
		reports := map[string]report{}
		for i, d := range ahead {
			reports[string(rune('a'+i))] = report{wallMillis: f.wall.Add(d).UnixMilli()}
		}
		return reports
	}
	for i, step := range []struct {
		others   []time.Duration
		off      time.Duration
		compared bool
	}{
		{nil, 0, false},
		{[]time.Duration{time.Hour}, 0, false},  // the other clock may be wrong, and this one is earlier
		{[]time.Duration{time.Second}, 0, true}, // these two agree, so the third one cannot change anything
		{[]time.Duration{time.Second, time.Hour}, 0, true},
		{[]time.Duration{-time.Hour, -time.Hour}, -time.Hour, true},
		{[]time.Duration{0}, -time.Hour, true}, // a node is away, and the earlier correction stays
		{[]time.Duration{time.Hour, 0}, 0, true},
		{[]time.Duration{-time.Hour}, -time.Hour, true}, // the other clock is the earlier one
		{nil, -time.Hour, true},
		{[]time.Duration{0}, 0, true}, // that was no majority: both clocks may have been set at the same moment
	} {
		n.compareClocks(at(step.others...))
		if n.clock.offset() != step.off || n.clock.compared.Load() != step.compared {
			t.Errorf("step %d: off by %v, compared %v", i, n.clock.offset(), n.clock.compared.Load())
		}
	}
	n.clock.compared.Store(false)
	disputed := at(time.Hour)
	if n.compareClocks(disputed); n.clock.compared.Load() {
		t.Error("two clocks that disagree are enough")
	}
	f.monotonic = disputedFor*n.o.RaftTimeout + 1
	if n.compareClocks(disputed); !n.clock.compared.Load() {
		t.Error("the third clock is waited for without an end")
	}
}
