// Package world runs a cluster of real brokers, with their clients, inside a synctest bubble. Each node has its own
// simulated disk, host and wall clock, and a supervisor that restarts it as systemd would. The package provides the
// primitives from which faults are built, counts events, and keeps a trace. It fails the run if a node exits or logs an
// error that no injected fault explains.
//
// The package must not depend on a workload or on a schedule of faults.
//
// Inside the bubble, time.Now is the true time. Nodes and the clients of [Identity.ConnectAhead] can be wrong. Code
// that runs in a world must never hold a sync.Mutex while it waits, because virtual time stands still while another
// goroutine waits for that mutex. All methods are safe for concurrent use.
package world

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"net/netip"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/sim/simdisk"
	"github.com/sealmq/sealmq/test/sim/simnet"
)

// Config describes a world.
type Config struct {
	Seed   uint64
	Nodes  int // the number of nodes at the start
	Groups int // the number of mail groups at the start
	// Zones are given to the first nodes in turn. If there are none, no node has a zone.
	Zones []string
	// Changing is true if nodes will be added and removed.
	Changing bool
	// Credentials is true if the programs of services have a credentials file and can save no pins, as in a read-only
	// container. Otherwise they use their identity directories.
	Credentials bool
	// Tune, if set, changes the options of a node at each of its starts.
	Tune func(*broker.Options)
	// Trace, if set, receives each line of the trace at once.
	Trace io.Writer
	// OnWrite, if set, sees every write to the network. See [simnet.Options].
	OnWrite func(from, to netip.AddrPort, data []byte)
}

// World is a simulated cluster with its clients.
type World struct {
	Config
	// Dir is the cluster's tree, as package local lays it out. Each node's directory is a disk of its own.
	Dir string
	// Scratch is a directory on a disk that never fails, for backups, exports and restored trees.
	Scratch string

	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	hopEnd  atomic.Pointer[time.Time] // of the latest hop

	network *simnet.Network
	links   links
	gate    gate
	trace   trace
	// redundant is true once all groups have had three voters.
	redundant atomic.Bool

	mu          sync.Mutex
	nodes       []*Node // never modified, only replaced
	machines    []*Node // all that there have been
	groups      int
	failure     error
	counts      map[Event]int
	skews       []skewPeriod
	identities  []*Identity
	clients     []*client.Client
	admin       *client.Client
	leaders     map[uint64]leader // by group
	watches     []*watch
	ambushes    []*Ambush
	stepWatches []*stepWatch

	unopened sync.Map // *atomic.Int64 by identity; see Unopened
}

// New provisions a cluster with the operator "admin", starts its nodes and waits until they are healthy. It must be
// called inside a bubble. The world is closed when the test ends.
func New(t testing.TB, c Config) *World {
	t.Helper()
	root, _ := simdisk.TempDir(t)
	w := &World{
		Config: c, Dir: filepath.Join(root, "cluster"), Scratch: filepath.Join(root, "scratch"),
		groups: c.Groups, counts: map[Event]int{}, leaders: map[uint64]leader{},
	}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.redundant.Store(c.Nodes >= 3)
	w.trace.began, w.trace.live = time.Now(), c.Trace
	w.gate.changed.L = &w.gate.mu
	w.network = simnet.New(t, simnet.Options{
		Seed: c.Seed, MinLatency: minLatency, MaxLatency: maxLatency, OnWrite: w.observeWrite,
	})
	tree, err := local.Provision(local.Options{
		Dir: w.Dir, Nodes: c.Nodes, Groups: c.Groups, Unformatted: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		w.Close()
		for _, n := range w.machines {
			n.unmount()
		}
	})
	for i, n := range tree.Nodes {
		if len(c.Zones) > 0 {
			n.Options.Zone = c.Zones[i%len(c.Zones)]
		}
		if _, err := w.install(n.Dir, n.Options); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.populate(); err != nil {
		t.Fatal(err)
	}
	for _, n := range w.Nodes() {
		w.Go(n.supervise)
	}
	if !w.AwaitHealthy(w.ctx) {
		t.Fatalf("%v\n%s", w.Err(), Tail(w.TraceText()))
	}
	return w
}

// populate creates the files that [local.Provision] leaves to others.
func (w *World) populate() error {
	for _, n := range w.Nodes() {
		if err := broker.Format(n.Options()); err != nil {
			return err
		}
	}
	_, err := w.NewIdentity(adminName, pki.Human)
	return errors.Join(err, w.writeContext(), files.MkdirAll(w.Scratch, 0o700))
}

// Close closes all clients, kills all nodes, and waits for the goroutines of [World.Go].
func (w *World) Close() {
	w.cancel()
	w.closeClients()
	w.mu.Lock()
	machines := w.machines
	w.mu.Unlock()
	for _, n := range machines {
		n.Kill()
	}
	w.running.Wait()
	w.closeClients() // A goroutine may have connected meanwhile.
}

// Nodes returns the machines that the operator keeps running, including those that are joining or leaving. The caller
// must not modify the result.
func (w *World) Nodes() []*Node {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.nodes
}

// Groups returns the number of mail groups.
func (w *World) Groups() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.groups
}

// Context returns a context that is done when the world has failed or is closed.
func (w *World) Context() context.Context { return w.ctx }

// Go runs f in a goroutine that Close waits for. f must return when the world's context is done.
func (w *World) Go(f func()) { w.running.Go(f) }

// Rand returns a generator that depends only on the seed and on the name of its stream. It is not safe for concurrent
// use.
func (w *World) Rand(stream string) *rand.Rand { return NewRand(w.Seed, stream) }

// NewRand is [World.Rand] for code that runs before there is a world.
func NewRand(seed uint64, stream string) *rand.Rand {
	h := fnv.New64a()
	h.Write([]byte(stream))
	return rand.New(rand.NewPCG(seed, h.Sum64()))
}

// Logf adds a line to the trace.
func (w *World) Logf(format string, args ...any) {
	w.trace.add(ownSource, fmt.Sprintf(format, args...))
}

// Failf fails the run and cancels the world's context. Unlike testing.T.Fatalf it returns, and any goroutine may call
// it. It has no effect once the context is done, because later failures are consequences.
func (w *World) Failf(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ctx.Err() != nil {
		return
	}
	w.failure = fmt.Errorf(format, args...)
	w.Logf("%s%v", failureMark, w.failure)
	w.cancel()
}

// Err returns the failure of the run, or nil.
func (w *World) Err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failure
}

// Sleep waits for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// Poll calls ok at growing intervals until it returns true. It returns false if ctx is done or limit has passed first.
func Poll(ctx context.Context, limit time.Duration, ok func() bool) bool {
	for began := time.Now(); !ok(); {
		waited := time.Since(began)
		if waited >= limit || !Sleep(ctx, min(10*time.Millisecond+waited/4, time.Second)) {
			return false
		}
	}
	return true
}

// Await is like [Poll], but fails the run if limit passes. what names the condition.
func (w *World) Await(ctx context.Context, limit time.Duration, what string, ok func() bool) bool {
	done := Poll(ctx, limit, ok)
	if !done && ctx.Err() == nil {
		w.Failf("waited %v in vain for %s", limit, what)
	}
	return done
}
