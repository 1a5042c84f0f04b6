package world

import (
	"context"
	"slices"
	"sync"
)

// Class is a set of kinds of faults.
type Class uint8

// The classes of faults.
const (
	Outages  Class = 1 << iota // crashes, restarts and power cuts
	Network                    // partitions and loss, between nodes or towards clients
	Disks                      // slow, full and failing disks
	Clocks                     // wrong wall clocks
	DataLoss                   // lost disks and damaged files, with their repair
	Steady                     // faults that need the nodes and their groups to stay as they are

	AllFaults = Outages | Network | Disks | Clocks | DataLoss | Steady
)

// gate keeps faults apart from the operations that exclude them. It admits both in the order of their arrival, so that
// neither side can starve the other.
type gate struct {
	mu      sync.Mutex
	changed sync.Cond
	queue   []*claim // admitted and waiting claims
}

type claim struct {
	class Class
	fault bool
}

// Exclude waits until no fault of the classes is active, and keeps new ones from starting until release is called.
// Several callers may exclude faults at once, but calls must not be nested. ok is false if ctx is done first.
func (w *World) Exclude(ctx context.Context, c Class) (release func(), ok bool) {
	return w.gate.enter(ctx, &claim{class: c})
}

// ExcludeThen excludes all faults while begin runs, and after that only the given classes. Otherwise it is like
// [World.Exclude].
func (w *World) ExcludeThen(ctx context.Context, begin func(), c Class) (release func(), ok bool) {
	own := &claim{class: AllFaults}
	if release, ok = w.gate.enter(ctx, own); ok {
		begin()
		w.gate.mu.Lock()
		defer w.gate.mu.Unlock()
		own.class = c
		w.gate.changed.Broadcast()
	}
	return release, ok
}

// Inject waits until no one excludes the classes, and marks a fault as active until end is called. Calls must not be
// nested. ok is false if ctx is done first.
func (w *World) Inject(ctx context.Context, c Class) (end func(), ok bool) {
	return w.gate.enter(ctx, &claim{class: c, fault: true})
}

func (g *gate) enter(ctx context.Context, own *claim) (leave func(), ok bool) {
	leave = func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.queue = slices.DeleteFunc(g.queue, func(c *claim) bool { return c == own })
		g.changed.Broadcast()
	}
	conflicts := func(c *claim) bool { return c.fault != own.fault && c.class&own.class != 0 }
	g.mu.Lock()
	g.queue = append(g.queue, own)
	ok = wait(ctx, &g.changed, func() bool {
		return !slices.ContainsFunc(g.queue[:slices.Index(g.queue, own)], conflicts)
	})
	g.mu.Unlock()
	if !ok {
		leave()
	}
	return leave, ok
}

// wait waits on a condition variable, whose lock the caller holds, until ok returns true. It returns false if ctx is
// done.
func wait(ctx context.Context, changed *sync.Cond, ok func() bool) bool {
	defer context.AfterFunc(ctx, func() {
		changed.L.Lock()
		defer changed.L.Unlock()
		changed.Broadcast()
	})()
	for ctx.Err() == nil && !ok() {
		changed.Wait()
	}
	return ctx.Err() == nil
}
