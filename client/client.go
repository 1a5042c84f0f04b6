package client

import (
	"context"
	"encoding/hex"
	"errors"
	"log/slog"
	"net"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/internal/rig"
	"github.com/sealmq/sealmq/wire"
)

// Client is a connection to a cluster. It connects to each node that it needs, and finds out by itself which node leads
// a mailbox's group. It is safe for concurrent use: one client serves a whole program.
type Client struct {
	opts      Options
	log       *slog.Logger
	transport *transport
	routes    *routes
	receiver  [16]byte // the id under which Receive leases messages
	accepted  *acceptedSessions
	renewing  flight[struct{}] // see fetchRenewal
	events    events
	warnings  warnings
	health    health
	patterns  patternState
	askers    askers
	isolating chan struct{} // full while a subscription handles a suspect
	rig       *rig.Rig      // nil but with a cluster of package clienttest
	recorder  *recorder     // nil but behind a message that a test has made

	ctx     context.Context // ends with Close
	cancel  context.CancelCauseFunc
	running sync.WaitGroup

	mu       sync.Mutex
	closed   bool
	conns    map[*conn]struct{}
	boxes    map[string]*mailbox
	settlers map[uint16]*settler
	hello    atomic.Pointer[wire.HelloReply] // from the newest connection; see presumedHello
	skew     atomic.Int64                    // the nodes' clock minus this machine's, in nanoseconds
	unable   atomic.Bool                     // the cluster could not keep the private keys of a new mailbox
}

// ConnectOption is an option of [Connect].
//
// Deprecated: Set fields of [Options].
type ConnectOption func(*Client)

// GiveUpRefused makes calls fail early if no cluster is running.
//
// Deprecated: Set [Options.GiveUpRefused].
func GiveUpRefused(after time.Duration) ConnectOption {
	return func(c *Client) { c.opts.GiveUpRefused = max(after, 1) }
}

// Connect connects to a cluster. It returns once a node has answered. Until then it keeps trying until ctx ends, or for
// 30 s if ctx has no deadline; see also [Options.Lazy] and [Options.GiveUpRefused].
func Connect(ctx context.Context, opts Options, more ...ConnectOption) (*Client, error) {
	if ctx == nil {
		return nil, errNoContext()
	}
	opts, err := opts.load()
	if e := (*Error)(nil); errors.As(err, &e) {
		return nil, e
	} else if err != nil {
		return nil, definite(CodeConfig, err, "")
	}
	ctx, stop := withDeadline(ctx)
	defer stop()
	c := &Client{
		opts: opts, log: opts.Logger, accepted: newAcceptedSessions(), rig: rigOf(&opts),
		transport: &transport{opts.Cluster, opts.roots, opts.certificate, opts.Dial, opts.lookEvery},
		receiver:  newID(), conns: map[*conn]struct{}{}, boxes: map[string]*mailbox{}, settlers: map[uint16]*settler{},
		isolating: make(chan struct{}, 1),
	}
	for _, option := range more {
		if option != nil {
			option(c)
		}
	}
	c.opts.Pins.log.Store(c.log)
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	c.routes = newRoutes(c, opts.Nodes)
	c.hello.Store(c.presumedHello())
	c.health = health{since: time.Now(), doubts: make(chan struct{}, 1), listeners: map[*func(error)]bool{}}
	if !opts.Lazy {
		if err := c.firstContact(ctx); err != nil {
			c.Close()
			return nil, err
		}
	}
	if opts.Lazy || opts.OnEvent != nil {
		c.watchHealth()
	}
	c.start(c.watchCertificate)
	return c, nil
}

// unmade reports whether c, which may be nil, is not from Connect.
func (c *Client) unmade() bool { return c == nil || c.log == nil }

// usable returns an error for a call that has no client or no context.
func (c *Client) usable(ctx context.Context) error {
	switch {
	case c.unmade():
		return errUnmade()
	case ctx == nil:
		return errNoContext()
	}
	return nil
}

func errUnmade() *Error {
	return definite(CodeClosed, nil, "the client is not from a successful Connect")
}

func errNoContext() *Error { return definite(CodeConfig, nil, "the context is nil") }

// Close ends the client and every call that is still running. Messages that have no result yet may or may not be
// stored: call [Sender.Flush] first.
func (c *Client) Close() error {
	if c.unmade() {
		return nil
	}
	c.mu.Lock()
	c.closed = true
	conns := c.conns
	c.conns = map[*conn]struct{}{}
	c.mu.Unlock()
	c.cancel(errClosed)
	for conn := range conns {
		conn.end(errClosed)
	}
	c.running.Wait()
	c.events.close()
	if err := c.opts.Pins.Sync(); err != nil {
		return definite(CodeConfig, err, "the pins cannot be written")
	}
	return nil
}

// start runs f in a goroutine that Close waits for. It returns false, and does not run f, if the client is closed.
func (c *Client) start(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	c.running.Go(f)
	return true
}

// connected takes over a new connection and starts it, or ends it and says why.
func (c *Client) connected(conn *conn) error {
	hello := &conn.hello
	conn.rig = c.rig
	if err := c.adopt(hello); err != nil {
		conn.end(errClosed)
		return err
	}
	c.noteTime(hello.TimeMillis)
	c.mu.Lock()
	closed, overtaken := c.closed, hello.Incarnation != c.Incarnation()
	if !closed && !overtaken {
		c.conns[conn] = struct{}{}
		conn.replaced = func() bool { return c.routes.replaced(c.ctx, conn.nodeID) }
		c.emit(Event{Kind: EventConnected, Node: conn.nodeID})
		conn.run(&c.running)
		c.running.Go(func() {
			<-conn.dead
			c.mu.Lock()
			delete(c.conns, conn)
			c.mu.Unlock()
			if !errors.Is(conn.err, errClosed) {
				c.log.Info("connection ended", "node", conn.nodeID, "error", conn.err)
				c.emit(Event{Kind: EventDisconnected, Node: conn.nodeID, Err: conn.err})
				c.health.doubt()
			}
		})
	}
	c.mu.Unlock()
	if closed || overtaken {
		conn.end(errClosed)
	}
	if overtaken {
		return leftOver(hello)
	}
	return nil
}

// Principal returns the name in the client's certificate. Nodes know the client by it and decide its rights.
func (c *Client) Principal() string {
	if c.unmade() {
		return ""
	}
	return c.hello.Load().Principal
}

// Cluster returns the cluster's id in 32 hexadecimal digits. Until a node has answered it is that of the options.
func (c *Client) Cluster() string {
	if c.unmade() {
		return ""
	}
	id := c.hello.Load().Cluster
	if id == [16]byte{} {
		return c.opts.Cluster
	}
	return hex.EncodeToString(id[:])
}

// limits returns the limits that the node announced on the newest connection.
func (c *Client) limits() *wire.Limits { return &c.hello.Load().Limits }

// skewIgnored is how far this machine's clock may differ from the nodes' clock before the client dates messages by the
// nodes' clock. Nodes tolerate more: the margin covers rounding to minutes and the time that a message takes to arrive.
const skewIgnored = 2 * time.Minute

// skewMost is the largest difference that the client corrects. Beyond it somebody has to set a clock, because receivers
// judge messages by their own clocks.
const skewMost = 24 * time.Hour

// noteTime notes how far a node's clock is ahead of this machine's, and warns if they differ too much.
func (c *Client) noteTime(unixMillis int64) {
	skew := time.UnixMilli(unixMillis).Sub(c.now())
	if c.skew.Swap(int64(skew)); skew.Abs() > skewIgnored {
		c.log.Warn("the clock of this machine differs from the cluster's", "by", skew.Round(time.Second))
	}
}

// noteMinute is noteTime for a time in whole minutes. It assumes the middle of the minute.
func (c *Client) noteMinute(minutes uint32) {
	if minutes != 0 {
		c.noteTime(int64(minutes)*60_000 + 30_000)
	}
}

// clocksFarApart reports whether the clocks differed too much for sending when they were last compared.
func (c *Client) clocksFarApart() bool { return time.Duration(c.skew.Load()).Abs() > skewMost }

// clusterTime returns what the nodes' clock says when this machine's says now, accurately enough to compute the
// not-after of a message.
func (c *Client) clusterTime(now time.Time) (time.Time, error) {
	skew := time.Duration(c.skew.Load())
	switch {
	case skew.Abs() <= skewIgnored:
		return now, nil
	case skew.Abs() > skewMost:
		return now, c.wrongClock()
	}
	return now.Add(skew), nil
}

// wrongClock returns an error if this machine's clock is so far from the cluster's that something may look too new or
// too old only for that reason.
func (c *Client) wrongClock() error {
	now, skew := c.now(), time.Duration(c.skew.Load())
	if skew.Abs() <= skewIgnored {
		return nil
	}
	e := definite(CodeClockSkew, nil, "this machine's clock says %s and the cluster's %s",
		now.UTC().Format(time.RFC3339), now.Add(skew).UTC().Format(time.RFC3339))
	e.Hint = "Correct the clock that is wrong"
	return e
}

// isAlert reports whether err is a TLS alert, with which the other side refused the handshake.
func isAlert(err error) bool {
	_, ok := alertOf(err)
	return ok
}

// alertOf returns the number of the TLS alert with which the other side refused the handshake.
func alertOf(err error) (number uint64, ok bool) {
	var op *net.OpError
	if !errors.As(err, &op) || op.Op != "remote error" || op.Err == nil {
		return 0, false
	}
	// crypto/tls does not export the alert's type. Its value is the alert's number in the TLS protocol.
	if v := reflect.ValueOf(op.Err); v.Kind() == reflect.Uint8 {
		number = v.Uint()
	}
	return number, true
}
