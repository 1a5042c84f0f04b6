package sim

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/test/sim/workload"
	"github.com/sealmq/sealmq/test/sim/world"
)

const (
	// progressWithin is how soon after the last fault any majority of the nodes must serve clients.
	progressWithin = 30 * time.Second
	// A fault or a schedule that takes this much simulated time counts as stuck.
	faultWithin, scheduleWithin = 10 * time.Minute, time.Hour
	// At the lowest move-rate, a backlog takes six seconds to copy.
	backlogMessages, backlogBodyBytes = 24, 16 << 10
)

var (
	faultInjected     = world.Declare("fault")
	faultsOverlapped  = world.Declare("fault that overlapped another")
	blackoutOutlasted = world.Declare("outage of minutes outlasted by a sender")
	backlogThinned    = world.Declare("space of bodies between live ones given back")
)

// run injects faults into a world.
type run struct {
	world           *world.World
	probe           *probe
	profile         profile
	longestDowntime time.Duration
	active          atomic.Int32 // the number of active faults
	// slowestProgress is the longest time that checkProgress has had to wait.
	slowestProgress time.Duration
}

// newRun prepares a healthy world for faults.
func newRun(w *world.World, p profile) (*run, error) {
	probe, err := newProbe(w, max(w.Groups(), p.load.RestoredGroups))
	return &run{world: w, probe: probe, profile: p, longestDowntime: p.longestPause()}, err
}

// play runs a whole schedule. The world has its failure, if there is one.
func (r *run) play(steps []step, c workload.Config) {
	w, ctx := r.world, r.world.Context()
	stuck := time.AfterFunc(scheduleWithin, func() { w.Failf("the schedule has not ended after %v", scheduleWithin) })
	defer stuck.Stop()
	load, err := workload.Start(w, c)
	if err != nil {
		w.Failf("cannot start the workload: %v", err)
		return
	}
	for i := 0; r.profile.backlog && i < backlogMessages; i++ {
		r.probe.keep(ctx, backlogBodyBytes)
	}
	if !r.stress(load.Run, steps) {
		return
	}
	load.Drain()
	if r.profile.blackout && !r.blackout() || r.profile.thinning && !r.thinBacklog() {
		return
	}
	if err := r.probe.remove(ctx); err != nil {
		w.Failf("%v", err)
	} else if err := r.probe.checkDiagnosis(ctx); err != nil {
		w.Failf("checking the diagnosis: %v", err)
	}
	w.Logf("all mailboxes are deleted")
	if w.AwaitFloor(ctx) {
		w.Finish()
	}
}

// stress runs a workload for as long as the faults of a schedule last. It reports whether the cluster has recovered,
// with every group where it belongs and every body on every node that holds its group.
func (r *run) stress(load func(context.Context), steps []step) bool {
	w, ctx := r.world, r.world.Context()
	stop := r.background(load)
	r.inflict(steps)
	w.Logf("the faults have stopped")
	stop()
	if !w.AwaitHealthy(ctx) || !r.checkProgress() || !w.AwaitLayout(ctx) || !w.CheckBodies(ctx) {
		return false
	}
	if err := r.probe.settle(ctx); err != nil {
		w.Failf("%v", err)
	}
	return w.Err() == nil
}

// blackout keeps all nodes down for longer than they accept a sealed message, while a sender goes on queueing. It runs
// after the workload, which would spend these minutes on failing calls. It reports whether the cluster has recovered.
func (r *run) blackout() bool {
	const outage = 6 * time.Minute
	w, ctx := r.world, r.world.Context()
	var sending sync.WaitGroup
	sending.Go(func() {
		if err := r.probe.trickle(ctx, outage); err != nil {
			w.Failf("%v", err)
		}
	})
	world.Sleep(ctx, time.Second)
	w.Logf("all nodes are down for %v", outage)
	world.CutPower(w.Nodes()...)
	world.Sleep(ctx, outage)
	each(w.Nodes(), (*world.Node).Start)
	sending.Wait()
	w.Count(blackoutOutlasted)
	return w.AwaitHealthy(ctx) && r.checkProgress()
}

// thinBacklog deletes most of a relocated backlog from between messages that stay, and reports whether the nodes give
// the space back. An empty cluster cannot show that, because Pebble drops whole files by itself. The backlog goes in
// two steps, because Pebble also compacts by itself when the first deletions meet bodies that it has never compacted.
func (r *run) thinBacklog() bool {
	w, ctx := r.world, r.world.Context()
	doomed, err := r.probe.interleave(ctx, 16<<10, 8<<10)
	above := false
	for i := 0; i < len(doomed) && err == nil; i++ {
		world.Sleep(ctx, 3*time.Second) // The nodes relocate or sweep bodies meanwhile.
		if !w.CheckBodies(ctx) {
			return false
		}
		err = r.probe.client.DeleteMailbox(ctx, doomed[i])
		world.Sleep(ctx, 100*time.Millisecond)
		above = w.KeepsDeadBodies()
	}
	if err == nil && w.AwaitBodiesShrunk(ctx) && w.CheckBodies(ctx) {
		err = r.probe.settle(ctx)
	}
	if err != nil {
		w.Failf("cannot thin a backlog: %v", err)
	} else if above {
		w.Count(backlogThinned)
	}
	return w.Err() == nil
}

// background runs f in a goroutine. stop cancels its context and waits for it.
func (r *run) background(f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(r.world.Context())
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// inflict injects the faults of a schedule, and returns when the last one has ended.
func (r *run) inflict(steps []step) {
	w, ctx := r.world, r.world.Context()
	var active sync.WaitGroup
	defer active.Wait()
	var classes world.Class // of the faults since the last time that none was active
	for _, s := range steps {
		if !s.overlaps || s.conflicts(classes) {
			active.Wait()
			classes = 0
		}
		world.Sleep(ctx, s.gap)
		end, ok := w.Inject(ctx, s.class)
		if !ok {
			return
		}
		if !r.prepare(s.fault) {
			end()
			continue
		}
		w.Count(faultInjected)
		if r.active.Add(1) > 1 {
			w.Count(faultsOverlapped)
		}
		classes |= s.class
		active.Go(func() {
			defer end()
			defer r.active.Add(-1)
			stuck := time.AfterFunc(faultWithin, func() { w.Failf("%s has not ended after %v", s.name, faultWithin) })
			defer stuck.Stop()
			w.Logf("begin: %s", s.name)
			s.inject(&injection{run: r, ctx: ctx, rng: w.Rand(s.stream), nodes: w.Nodes()})
			w.Logf("end: %s", s.name)
		})
	}
}

// prepare waits until the cluster is in the state that a fault needs. It reports false if the cluster is too small.
func (r *run) prepare(f fault) bool {
	w, ctx := r.world, r.world.Context()
	switch {
	case !f.takesCopy():
		return len(w.Nodes()) > 1 || f.class != world.Network
	case f.class&world.Steady != 0:
		return w.AwaitLayout(ctx) && w.MayLoseAny()
	}
	return w.AwaitHealthy(ctx) && world.Poll(ctx, 5*time.Second, w.MayLoseAny)
}

// checkProgress fails the run unless all groups serve clients within the bound.
func (r *run) checkProgress() bool {
	// Between these checks, the clients must find new nodes by themselves.
	if err := r.world.UpdateStaleAddresses(); err != nil {
		r.world.Failf("updating the addresses of clients: %v", err)
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(r.world.Context(), progressWithin)
	defer cancel()
	err := r.probe.progress(ctx)
	if err != nil {
		r.world.Failf("no progress within %v after the faults: %v", progressWithin, err)
	}
	r.world.Logf("the check for progress took %v", time.Since(began))
	r.slowestProgress = max(r.slowestProgress, time.Since(began))
	return err == nil
}
