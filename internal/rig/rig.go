// Package rig connects a test cluster to the nodes and clients in its process, so that a test can advance their clocks
// and make requests fail. It must not depend on nodes or clients.
//
// Only package clienttest and the simulator create a Rig. No option, file or environment variable can enable one.
// Outside such tests, [Of] returns a nil Rig, which reports the system time and changes nothing.
package rig

import (
	"context"
	"encoding/hex"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Rig holds the clock and the injected faults of one test cluster.
type Rig struct {
	// Suspend, if set, blocks while the clients' periodic work is to rest.
	Suspend func()
	// Fault is called with the wire type of each client request. It returns the wire code that replaces the node's
	// reply, or 0. If done is set, the node still receives the request.
	Fault func(principal string, request uint8) (code uint16, done bool)
	// KeyCacheBytes, if set, is how many bytes of keys the clients that connect afterwards keep for idle mailboxes.
	KeyCacheBytes int

	ahead atomic.Int64

	mu       sync.Mutex
	watchers []*watcher
}

// rigs has the rigs of this process, by the client addresses of their nodes and by the ids of their clusters.
var rigs sync.Map

// Install makes [Of] return r for each of the names, until remove is called. It is not a method, because the linker
// keeps exported methods even in a program that never calls them.
func Install(r *Rig, names ...string) (remove func()) {
	for _, name := range names {
		rigs.Store(name, r)
	}
	return func() {
		for _, name := range names {
			rigs.CompareAndDelete(name, r)
		}
	}
}

// AwaitResume is called by loops that run every few seconds, so that a simulation can skip days without running them.
func (r *Rig) AwaitResume() {
	if r != nil && r.Suspend != nil {
		r.Suspend()
	}
}

// Of returns the rig of the first name that has one, or nil.
func Of(names ...string) *Rig {
	for _, name := range names {
		if r, ok := rigs.Load(name); ok {
			return r.(*Rig)
		}
	}
	return nil
}

// OfCluster returns the rig of a cluster, or nil.
func OfCluster(id [16]byte) *Rig { return Of(hex.EncodeToString(id[:])) }

// Ahead returns how far the clock has been advanced.
func (r *Rig) Ahead() time.Duration {
	if r == nil {
		return 0
	}
	return time.Duration(r.ahead.Load())
}

// At converts the system time t to the rig's time.
func (r *Rig) At(t time.Time) time.Time {
	if r == nil {
		return t
	}
	return r.moved(t)
}

//go:noinline
func (r *Rig) moved(t time.Time) time.Time { return t.Add(r.Ahead()) } // so that At stays small enough to be inlined

// Now returns the time for leases, messages, sessions and keys. Timeouts and pauses use [time.Now].
func (r *Rig) Now() time.Time { return r.At(time.Now()) }

// Move advances the clock without notifying the watchers. See [Rig.CatchUp].
func (r *Rig) Move(d time.Duration) { r.ahead.Add(int64(d)) }

// Side distinguishes the watchers in nodes from those in clients.
type Side int

// The sides.
const (
	Nodes Side = iota
	Clients
)

type watcher struct {
	side    Side
	catchUp func(context.Context) bool
	running sync.WaitGroup
}

// Watch registers catchUp with [Rig.CatchUp]. catchUp immediately does the work of the caller's due timers, and reports
// whether it succeeded. stop unregisters it and waits for running calls.
func (r *Rig) Watch(side Side, catchUp func(context.Context) bool) (stop func()) {
	if r == nil {
		return func() {}
	}
	w := &watcher{side: side, catchUp: catchUp}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.watchers = append(r.watchers, w)
	return func() {
		r.mu.Lock()
		r.watchers = slices.DeleteFunc(r.watchers, func(other *watcher) bool { return other == w })
		r.mu.Unlock()
		w.running.Wait()
	}
}

// CatchUp calls all watchers of a side, and reports whether one of them has caught up.
func (r *Rig) CatchUp(ctx context.Context, side Side) (some bool) {
	var called []*watcher
	r.mu.Lock()
	for _, w := range r.watchers {
		if w.side == side {
			w.running.Add(1)
			called = append(called, w)
		}
	}
	r.mu.Unlock()
	for _, w := range called {
		some = w.catchUp(ctx) || some
		w.running.Done()
	}
	return some
}
