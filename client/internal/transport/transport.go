// Package transport connects a client to the nodes of a cluster. It handles TLS, keep-alive and certificate renewal,
// routes requests to the leader of each group, and retries them.
//
// A request looks up its group's leader in the routes, which come from the nodes' slot maps and hints. The [Node] of
// that leader dials if it has no connection, and concurrent callers share that [Flight]. The request then waits in the
// ready list of the [Conn] as a [Source], and gets its answer as a [Waiter]. Each connection has three goroutines: one
// writes, one reads, and one pings a silent node.
//
// Node.keeping is taken before Node.mu and Transport.mu, and Node.mu before Certificate.mu. The lock of the routes is
// released before that of a node is taken. Conn.mu is not held while a source makes a frame or a waiter gets an answer,
// so both may take their own locks, and call [Conn.Enqueue] under them.
//
// These invariants hold:
//   - A server counts as a node only if its certificate names that node. Addresses and leaders are only hints, so a
//     wrong one costs a round trip, and never gives a wrong answer.
//   - A request that fails with [errs.ErrNotSent] has not reached the node. Any other loss of a connection gives a
//     request that changes something an unknown outcome.
//   - The incarnation of a cluster never goes back. When it rises after a restore, all older connections end, and nodes
//     from before the restore are refused.
package transport

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/internal/rig"
	"github.com/sealmq/sealmq/wire"
)

// Config describes the cluster that a transport connects to. It does not change after New.
type Config struct {
	Cluster         string                   // the id that certificates must name, in hexadecimal; empty: any
	Addresses       map[string]string        // of the nodes to begin with, by name or under AnyName
	MoreAddresses   func() map[string]string // adds to Addresses; called before each request for routes
	FormerAddresses map[string]string        // of the nodes that the cluster named in an earlier run
	OnNodes         func(map[string]string)  // called when the cluster names other nodes than before
	Roots           func() *x509.CertPool    // the CAs that the client trusts
	Certificate     *Certificate             // read for every handshake, so that a renewed certificate is used
	Software        string                   // the name of the client's software
	Instance        string                   // where the client runs
	SessionWindow   uint32                   // how many session headers the client promises each node to remember

	Dial func(ctx context.Context, address string) (net.Conn, error) // nil for TCP

	Lazy           bool          // Start does not wait for a node
	GiveUpRefused  time.Duration // calls fail once all nodes have refused connections for this long; 0: never
	AnyNodeVersion bool          // a node need not have all capabilities
	LookEvery      time.Duration // how often a connection checks that its node is alive

	// BeforeJoining must succeed before a renewal gives the client its first organisation.
	BeforeJoining func(context.Context) error

	NewPacker func(*Conn) Packer // called for each connection
	OnEvent   func(Event)        // may be called under locks, and must not block
	Log       *slog.Logger
	Rig       *rig.Rig // nil except with a cluster of package clienttest
}

// Event reports a change of the connections or the certificate. Kind determines which other fields are set.
type Event struct {
	Kind  string
	Node  string
	Err   error
	Until time.Time
	Hello *wire.HelloReply // of a restored cluster
}

// The kinds of events. They are documented in package client.
const (
	EventConnected          = "connected"
	EventDisconnected       = "disconnected"
	EventOutage             = "outage"
	EventRecovered          = "recovered"
	EventRestored           = "restored"
	EventCertificateEnding  = "certificate_ending"
	EventCertificateRenewed = "certificate_renewed"
)

// Transport holds the connections of one client and routes its requests. It is safe for concurrent use. Requests on
// a nil transport fail with an error.
type Transport struct {
	Config
	*routes
	renewing Flight[struct{}] // see fetchRenewal
	urgent   chan struct{}    // has room for one signal, that a node has announced an urgent renewal
	health   health

	hasJoined atomic.Bool // RequireOrganisation has passed, and need not look at the files again.

	ctx     context.Context // ends with Close
	cancel  context.CancelCauseFunc
	running sync.WaitGroup

	calls    context.Context // ends with EndCalls or Close
	endCalls context.CancelCauseFunc

	mu     sync.Mutex
	closed bool
	conns  map[*Conn]struct{}
	hello  atomic.Pointer[wire.HelloReply] // from the newest connection; see presumedHello
	skew   atomic.Int64                    // the nodes' clock minus this machine's, in nanoseconds
}

// New returns a transport that has no connection yet.
func New(config Config) *Transport {
	t := &Transport{Config: config, conns: map[*Conn]struct{}{}, urgent: make(chan struct{}, 1)}
	t.ctx, t.cancel = context.WithCancelCause(context.WithValue(context.Background(), outlastsCalls{}, t))
	t.calls, t.endCalls = context.WithCancelCause(context.Background())
	t.renewing.timeout = dialTimeout
	t.routes = newRoutes(t, config.Addresses)
	for id, address := range config.FormerAddresses {
		t.routes.learnNode(id, address)
	}
	t.hello.Store(t.presumedHello())
	t.health = health{since: time.Now(), doubts: make(chan struct{}, 1), listeners: map[*func(error)]bool{}}
	return t
}

// Start waits until a node has replied, unless the transport is lazy, and starts the periodic checks of the certificate
// and of the list of nodes. With watch it also starts the health checks.
func (t *Transport) Start(ctx context.Context, watch bool) error {
	if t.Lazy && hasRole(t.Certificate.leaf(), "monitor") {
		return nil // Nodes refuse everything but FetchCertificate.
	}
	if !t.Lazy {
		if err := t.Reached(ctx); err != nil {
			return err
		}
		t.renewIfSoon(ctx) // a short-lived program exits before the daily check
	}
	if t.Lazy || watch {
		t.enablePolling()
	}
	t.Go(t.watchCertificate)
	t.Go(t.routes.watchNodes)
	return nil
}

// Close closes all connections, and waits for the goroutines that Go has started.
func (t *Transport) Close() {
	t.mu.Lock()
	t.closed = true
	conns := t.conns
	t.conns = map[*Conn]struct{}{}
	t.mu.Unlock()
	t.EndCalls()
	t.cancel(errs.ErrClosed)
	for conn := range conns {
		conn.End(errs.ErrClosed)
	}
	t.running.Wait()
}

// Context returns a context that Close cancels.
func (t *Transport) Context() context.Context { return t.ctx }

// Calls returns a context that EndCalls and Close cancel.
func (t *Transport) Calls() context.Context { return t.calls }

// EndCalls fails all present and future calls of Retry, except those whose context comes from [Transport.Context]. The
// connections stay open for that work until Close.
func (t *Transport) EndCalls() { t.endCalls(errs.ErrClosed) }

// outlastsCalls is the key of a value that marks the contexts that come from [Transport.Context].
type outlastsCalls struct{}

// UntilClose returns a context that also ends with EndCalls, unless ctx comes from [Transport.Context].
func (t *Transport) UntilClose(ctx context.Context) (context.Context, context.CancelFunc) {
	if ctx.Value(outlastsCalls{}) == t {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	if t.calls.Err() != nil {
		cancel(errs.ErrClosed)
		return ctx, func() {}
	}
	stop := context.AfterFunc(t.calls, func() { cancel(errs.ErrClosed) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// Hello returns what the node of the newest connection has announced. The caller must not change it.
func (t *Transport) Hello() *wire.HelloReply { return t.hello.Load() }

// Usable returns an error for a call that has no client or no context.
func (t *Transport) Usable(ctx context.Context) error {
	switch {
	case t == nil:
		return errs.NotConnected()
	case ctx == nil:
		return errs.NoContext()
	}
	return nil
}

// Go runs f in a goroutine that Close waits for. It returns false, and does not run f, if the client is closed.
func (t *Transport) Go(f func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	t.running.Go(f)
	return true
}

// startConn takes over a new connection and starts it, or ends it and says why.
func (t *Transport) startConn(conn *Conn) error {
	hello := &conn.Hello
	conn.Rig, conn.packer = t.Rig, t.NewPacker(conn)
	if err := t.adoptHello(hello); err != nil {
		conn.End(errs.ErrClosed)
		return err
	}
	t.NoteTime(hello.TimeMillis)
	t.mu.Lock()
	closed, overtaken := t.closed, hello.Incarnation != t.Incarnation()
	if !closed && !overtaken {
		t.conns[conn] = struct{}{}
		conn.replaced = func() bool { return t.routes.isReplaced(t.ctx, conn.Node) }
		t.OnEvent(Event{Kind: EventConnected, Node: conn.Node})
		conn.start(&t.running)
		t.running.Go(func() {
			<-conn.dead
			t.mu.Lock()
			delete(t.conns, conn)
			t.mu.Unlock()
			if !errors.Is(conn.err, errs.ErrClosed) {
				t.Log.Info("connection closed", "node", conn.Node, "error", conn.err)
				t.OnEvent(Event{Kind: EventDisconnected, Node: conn.Node, Err: conn.err})
				t.health.requestCheck()
			}
		})
	}
	t.mu.Unlock()
	if closed || overtaken {
		conn.End(errs.ErrClosed)
	}
	if overtaken {
		return leftOverError(hello)
	}
	return nil
}

// presumedHello stands for the hello of a node until one has answered. It has no cluster and no capabilities.
func (t *Transport) presumedHello() *wire.HelloReply {
	hello := &wire.HelloReply{Limits: wire.Limits{
		BodyBytes: wire.BodyBytes, FrameBytes: wire.FrameBytes, BatchItems: wire.BatchItems,
		WaitMillis: wire.WaitMillis,
	}}
	if leaf := t.Certificate.leaf(); leaf != nil && len(leaf.URIs) == 1 {
		hello.Principal = strings.TrimPrefix(strings.TrimPrefix(leaf.URIs[0].Path, "/"), "svc/")
	}
	return hello
}

func (t *Transport) hasConn() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.conns) > 0
}

// Reached returns once a node has answered for the first time, which with [Config.Lazy] may be after Start. Call it
// before relying on what nodes announce, unless a request has already been answered.
func (t *Transport) Reached(ctx context.Context) error {
	if err := t.Usable(ctx); err != nil || t.routes.hasSlotMap() {
		return err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	err := t.Retry(ctx, t.routes.Refresh)
	since, why := t.routes.allRefusingSince()
	if !errs.Is(err, errs.CodeTimeout) || since.IsZero() || errors.Is(ctx.Err(), context.Canceled) {
		return err
	}
	refusal := allRefusedError(why)
	e := errs.Unreachable(context.Cause(ctx), "%s (%v)", refusal.Detail, refusal.Err)
	e.Hint = cmp.Or(refusal.Hint, "Check that the cluster is running and that the node addresses are correct")
	return e
}

// A cluster that was restored from a backup has a higher incarnation. Whatever the client has from a node (routes, key
// records, sessions, leases) is marked with the incarnation of that node, and is not used with another.

// Incarnation returns the incarnation of the cluster, or 0 until a node has replied.
func (t *Transport) Incarnation() uint64 { return t.hello.Load().Incarnation }

// adoptHello makes a node's hello the one that the client goes by. It refuses a node that is left over from before a
// restore: a client that changed sides would spread its messages over two clusters.
func (t *Transport) adoptHello(hello *wire.HelloReply) error {
	t.mu.Lock()
	before := t.hello.Load()
	same := before.Cluster == hello.Cluster
	if same && hello.Incarnation < before.Incarnation {
		t.mu.Unlock()
		return leftOverError(hello)
	}
	t.hello.Store(hello)
	if !same || hello.Incarnation == before.Incarnation {
		t.mu.Unlock()
		return nil
	}
	old := slices.Collect(maps.Keys(t.conns))
	t.mu.Unlock()

	t.Log.Warn("the cluster was restored; messages sent earlier may be missing", "incarnation", hello.Incarnation)
	t.routes.forgetLeaders()
	for _, conn := range old {
		conn.End(errs.ErrRestored)
	}
	t.OnEvent(Event{Kind: EventRestored, Hello: hello})
	return nil
}

// leftOverError returns the error for a node that belongs to the cluster from before a restore.
func leftOverError(hello *wire.HelloReply) *errs.Error {
	e := errs.Unreachable(errs.ErrRestored, "node %s belongs to the cluster from before the restore", hello.Node)
	e.Hint = "Stop the old nodes. If you intend to use them, restart this program"
	return e
}
