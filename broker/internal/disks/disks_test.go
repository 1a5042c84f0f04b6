package disks

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/storage"
)

// fakeNode is the node "a" of a cluster of three.
type fakeNode struct {
	Node // The tests need none of the remaining methods.

	reports   map[string]Report
	hangs     bool
	aside     atomic.Bool
	handovers int
}

func (n *fakeNode) Members() []membership.Member {
	return []membership.Member{{Node: "a"}, {Node: "b"}, {Node: "c"}}
}
func (n *fakeNode) Reports() map[string]Report { return n.reports }
func (n *fakeNode) WriteHangs() bool           { return n.hangs }
func (n *fakeNode) HandOver(context.Context)   { n.handovers++ }
func (n *fakeNode) SetAside(aside bool)        { n.aside.Store(aside) }
func (n *fakeNode) StandsAside() bool          { return n.aside.Load() }

func (n *fakeNode) Placement(uint16) storage.Placement {
	return storage.Placement{Voters: []string{"a", "b", "c"}}
}

// testOptions returns the options of the node "a".
func testOptions() Options {
	log := slog.New(slog.DiscardHandler)
	return Options{Self: "a", Groups: 1, SegmentBytes: 1 << 10, Log: log, Repeated: throttle.New(log, time.Second)}
}

func TestAFullDiskReleasesItsReserveAndItsGroups(t *testing.T) {
	const total, reserve = 1 << 20, reserveSegments << 10
	n, o, free := new(fakeNode), testOptions(), int64(0)
	o.Dir = t.TempDir()
	o.DiskBytes = func(string) (int64, int64, error) { return total, free, nil }
	space := New(n, o).Space
	for _, step := range []struct {
		free      int64
		full      bool
		reserved  int64
		handovers int
	}{
		{free: total / 2, reserved: reserve},
		{free: total / 20, full: true, reserved: reserve},
		{free: reserve / 4, full: true, handovers: 1},
		{free: total/lowShare + 1, full: true, handovers: 1},
		{free: total / 2, reserved: reserve, handovers: 1},
	} {
		free = step.free
		space.Check(t.Context())
		if err := space.Measure(); err != nil {
			t.Fatal(err)
		}
		if space.OwnIsFull() != step.full || space.ReservedBytes() != step.reserved || n.handovers != step.handovers {
			t.Fatalf("%+v: full %v, %d reserved, %d handovers", step, space.OwnIsFull(), space.ReservedBytes(),
				n.handovers)
		}
	}
	n.reports = map[string]Report{"b": {Usage: Usage{Total: total, Free: 1}}}
	space.Check(t.Context())
	if full := space.FullNodes(); len(full) != 1 || !full["b"] {
		t.Errorf("after a report of b, the full nodes are %v", full)
	}
}

// A period lasts while a disk stays tight, and a group has the smallest allowance of its voters.
func TestTightnessFollowsTheDisks(t *testing.T) {
	const least = 64_000
	o, n := testOptions(), new(fakeNode)
	o.Dir = t.TempDir()
	o.DiskBytes = func(string) (int64, int64, error) { return 1 << 20, 1 << 20, nil }
	space := New(n, o).Space
	for i, step := range []struct {
		freeOfB, freeOfC int64 // The disk of c is half as large.
		want             Tightness
	}{
		{least * 5 / 4, least, Tightness{}},
		{least*5/4 - 1, least, Tightness{1000, 2}},
		{0, 0, Tightness{500, 2}},
		{least * 5 / 4, 0, Tightness{500, 3}},
		{least * 5 / 4, least, Tightness{}},
		{least, least, Tightness{1000, 6}},
	} {
		n.reports = map[string]Report{
			"b": {Usage: Usage{10 * least, step.freeOfB}}, "c": {Usage: Usage{5 * least, step.freeOfC}},
		}
		space.Check(t.Context())
		if got := space.TightnessOf([]string{"a", "b", "c"}); got != step.want {
			t.Errorf("step %d: %+v, not %+v", i, got, step.want)
		}
		if got := space.TightnessOf([]string{"a"}); got != (Tightness{}) {
			t.Errorf("step %d: a group on a disk with room has %+v", i, got)
		}
	}
}

func TestReserveIsReleasedOnlyForAWriteThatNeedsIt(t *testing.T) {
	o, free := testOptions(), int64(1<<19)
	o.Dir = t.TempDir()
	o.DiskBytes = func(string) (int64, int64, error) { return 1 << 20, free, nil }
	space := New(new(fakeNode), o).Space
	space.Check(t.Context())
	free = 6000
	for _, step := range []struct{ bytes, reserved int64 }{{3000, reserveSegments << 10}, {3001, 0}} {
		space.ReleaseReserveFor(step.bytes)
		if reserved := space.FreshUsage().Free - free; reserved != step.reserved {
			t.Errorf("%d bytes are reserved before a write of %d", reserved, step.bytes)
		}
	}
}

func TestAStalledNodeStandsAsideOnlyIfOthersCanServe(t *testing.T) {
	for name, test := range map[string]struct{ hangs, otherHangs, aside bool }{
		"no disk hangs":      {},
		"this disk hangs":    {hangs: true, aside: true},
		"another disk hangs": {otherHangs: true},
		"two disks hang":     {hangs: true, otherHangs: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := &fakeNode{hangs: test.hangs, reports: map[string]Report{"b": {Stalled: test.otherHangs}, "c": {}}}
			stalls := New(n, testOptions()).Stalls
			ctx, cancel := context.WithTimeout(t.Context(), 3*reportInterval)
			defer cancel()
			stalls.run(ctx)
			signalled, otherSince := len(stalls.SteppedAside()) > 0, stalls.HangsSince("b")
			if n.StandsAside() != test.aside || signalled != test.aside || otherSince.IsZero() == test.otherHangs {
				t.Errorf("%s: aside %v, signalled %v, b hangs since %v", name, n.StandsAside(), signalled, otherSince)
			}
		})
	}
}
