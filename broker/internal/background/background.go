// Package background is the lifecycle of a node's background work, and has the means to pace that work.
//
// All background work is a [Task]. A node starts its tasks in one [Group], and stops that group before it closes its
// logs and stores. A service with several loops offers one method Run, which is a task that calls [Run].
package background

import (
	"context"
	"sync"
)

// Task is background work. It must return soon after ctx ends, and only after the goroutines that it has started,
// unless it has added them to its own group.
type Task = func(ctx context.Context)

// Group runs tasks until it is stopped.
type Group struct {
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// NewGroup returns an empty group, whose tasks also end with ctx. The caller must stop the group.
func NewGroup(ctx context.Context) *Group {
	ctx, cancel := context.WithCancel(ctx)
	return &Group{ctx: ctx, cancel: cancel}
}

// Go starts tasks. Once Stop has been called, only a running task of the group may call Go.
func (g *Group) Go(tasks ...Task) {
	for _, task := range tasks {
		g.running.Go(func() { task(g.ctx) })
	}
}

// Cancel cancels all tasks without waiting for them. The caller must still call Stop.
func (g *Group) Cancel() { g.cancel() }

// Stop cancels all tasks and waits until they have returned.
func (g *Group) Stop() {
	g.cancel()
	g.running.Wait()
}

// Run runs tasks until ctx ends, and waits until they have returned.
func Run(ctx context.Context, tasks ...Task) {
	g := NewGroup(ctx)
	defer g.Stop()
	g.Go(tasks...)
	<-ctx.Done()
}

// Signal wakes the task that receives from c, which must have room for one value. It never blocks, and several signals
// may arrive as one.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
