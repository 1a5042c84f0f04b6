package transport

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/internal/rig"
	"github.com/sealmq/sealmq/wire"
)

const (
	// writeBytes is how much a connection gathers before it writes: enough to spread the cost of a system call over
	// many frames, and little enough that the first frame does not wait long.
	writeBytes = 128 << 10
	// busyWithin is how soon after a write the next one lets other goroutines go first. It is Go's time slice, so that
	// in a program whose goroutines use up their slices, an occasional request does not queue behind all of them.
	busyWithin = 10 * time.Millisecond
	// SpareRequests is how many of the requests that a node allows are reserved for urgent sources, which find out
	// whether the node is alive.
	SpareRequests = 8
)

// A Source has frames for a connection. Only the connection's writer calls it, without holding a lock.
type Source interface {
	// Frame appends the next frame, with the given request id. w waits for the answer, or is nil if there is none. more
	// means that the source wants another turn. A source that has nothing to send returns dst unchanged.
	Frame(dst []byte, c *Conn, request uint32) (out []byte, w Waiter, more bool)
	// Dropped is called if the connection ends, or takes no more requests, before the source's turn.
	Dropped(c *Conn, err error)
}

// A Waiter receives the answers to a request. It is called by the connection's reader, or by the goroutine that ends
// the connection. It must not block.
type Waiter interface {
	// Answer receives a message, whose payload is valid only during the call, or the error that ended the connection.
	// ErrNotSent means that the request was never sent. After any other error, nothing is known about the request.
	Answer(c *Conn, t wire.Type, payload []byte, err error)
	// Subscribed reports whether more answers follow, until a SubscriptionEnd or a Failure.
	Subscribed() bool
}

// A PartsWaiter is a Waiter whose reply may have several frames.
type PartsWaiter interface {
	Waiter
	// IsPart reports whether another frame follows one of this type. It must not block.
	IsPart(wire.Type) bool
}

// A Packer combines small frames into one request. Only the connection's writer calls it.
type Packer interface {
	// Pack may take over the frame buf[start:], for which w waits. If so, it returns buf without that frame, followed
	// by any request that has become full.
	Pack(buf []byte, start int, w Waiter) (out []byte, packed bool)
	// Flush appends the requests with all frames that the packer holds.
	Flush(dst []byte) []byte
}

// Conn is a connection to one node. Sources take turns in the order of its ready list. A source decides what to send
// only when its turn comes, which is as soon as the previous write has returned.
type Conn struct {
	Node      string
	Hello     wire.HelloReply
	tls       *tlsConn
	frames    *wire.FrameReader
	lookEvery time.Duration // how often keepAliveLoop looks for signs of life
	replaced  func() bool   // reports whether other nodes now lead all groups
	Rig       *rig.Rig      // that of the client

	packer Packer // only the writer uses it

	wake chan struct{} // wakes the writer; holds one signal
	dead chan struct{}

	mu       sync.Mutex
	ready    []Source
	calls    requests
	bytes    int  // total length of the frames that have no answer yet
	full     bool // the writer waits for answers before it sends more
	draining bool
	err      error
	interval time.Duration // between pings, as the last pong has asked
	pongAt   time.Time     // when that pong arrived
	dozing   *time.Timer   // the timer of keepAliveLoop, while it is set too late for a new request

	lastRead moment // when something was last read
	lastLook moment // when keepAliveLoop last ran

	// Sources use Gathering, the time when the writer last began to gather frames, and Send, a scratch message. Waiters
	// use the scratch messages Reply and Replies to decode what the reader gives them.
	Gathering time.Time
	Send      wire.Send
	Reply     wire.SendReply
	Replies   wire.SendManyReply
}

// activityReader is a reader that notes when it last read something.
type activityReader struct {
	from io.Reader
	at   *moment
}

func (a activityReader) Read(b []byte) (int, error) {
	n, err := a.from.Read(b)
	if n > 0 {
		a.at.setToNow()
	}
	return n, err
}

// sayHello sends the hello and stores the node's reply. It fails if the node refuses, or belongs to another cluster.
func (c *Conn) sayHello(config *Config) error {
	hello := wire.Hello{MinVersion: wire.Version, MaxVersion: wire.Version, Client: config.Software,
		Capabilities: wire.ClientCodePaused | wire.ClientCodePredecessor | wire.ClientLongTTL | wire.ClientShared}
	hex.Decode(hello.Cluster[:], []byte(config.Cluster))
	hello.SetInstance(config.Instance)
	hello.SetSessions(config.SessionWindow)
	if config.Certificate.savedIfOlder() != nil {
		hello.SetUnsaved()
	}
	_, unsent := c.tls.Write(wire.AppendFrame(nil, c.calls.nextID(), &hello))
	t, _, payload, err := c.frames.Next()
	switch {
	case unsent != nil && !isAlert(err):
		return unsent
	case errors.Is(err, io.EOF):
		return fmt.Errorf("the node closed the connection immediately: %w", err)
	case err != nil:
		return err
	case t == wire.TypeFailure:
		var f wire.Failure
		if err := f.Decode(payload); err != nil {
			return err
		}
		e := errs.FromFailure(&f)
		if f.Code == wire.CodeUnavailable && f.Detail != "" {
			e.Hint = f.Hint() // it is not for lack of nodes, and the node says what it waits for
		}
		return e
	case t != wire.TypeHelloReply:
		return fmt.Errorf("the node replied to the handshake with %v", t)
	}
	if err := c.Hello.Decode(append([]byte(nil), payload...)); err != nil {
		return err
	}
	if got := hex.EncodeToString(c.Hello.Cluster[:]); config.Cluster != "" && got != config.Cluster {
		return errs.New(errs.CodeWrongCluster, nil, "the node belongs to cluster %s", got)
	}
	c.frames.SetLimit(int(c.Hello.Limits.FrameBytes))
	return nil
}

// start starts the goroutines that write, read and ping until the connection ends.
func (c *Conn) start(running *sync.WaitGroup) {
	running.Go(c.writeLoop)
	running.Go(c.readLoop)
	running.Go(c.keepAliveLoop)
}

// Enqueue gives a source a turn. It returns false if the connection takes no more requests.
func (c *Conn) Enqueue(s Source) bool {
	c.mu.Lock()
	if c.refusesLocked(s) || c.wasFrozen() {
		c.mu.Unlock()
		return false
	}
	if _, first := s.(urgent); first {
		c.ready = slices.Insert(c.ready, 0, s)
	} else {
		c.ready = append(c.ready, s)
	}
	c.mu.Unlock()
	c.wakeWriter()
	return true
}

// refusesLocked reports whether the connection takes no new request, because it has failed or the node has sent a
// GoAway. Pings continue after a GoAway, because the node's host may disappear before it has answered the
// remaining requests.
func (c *Conn) refusesLocked(request any) bool {
	_, isPing := request.(ping)
	return c.err != nil || c.draining && !isPing
}

func (c *Conn) wakeWriter() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// isUsable reports whether new requests may be given to the connection.
func (c *Conn) isUsable() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err == nil && !c.draining && !c.wasFrozen()
}

// writeLoop gathers frames from the sources and writes them, until the connection ends.
func (c *Conn) writeLoop() {
	var buf []byte
	for {
		select {
		case <-c.wake:
		case <-c.dead:
			return
		}
		if c.Rig.Now().Sub(c.Gathering) < busyWithin {
			runtime.Gosched() // Go runs a woken goroutine first, ahead of those that are about to add their requests.
		}
		for {
			buf = c.gatherFrames(buf[:0])
			if len(buf) == 0 {
				break
			}
			if _, err := c.tls.Write(buf); err != nil {
				c.End(err)
				return
			}
			if cap(buf) > gatherKeepBytes {
				buf = nil
			}
		}
	}
}

// gatherFrames appends the frames of the sources whose turn it is.
func (c *Conn) gatherFrames(buf []byte) []byte {
	c.Gathering = c.Rig.Now()
	for len(buf) < writeBytes {
		s, request := c.nextSource()
		if s == nil {
			return c.packer.Flush(buf)
		}
		before := len(buf)
		out, w, more := s.Frame(buf, c, request)
		buf = out
		if c.Rig != nil && w != nil {
			buf, w = c.injectFault(buf, before, request, w)
		}
		if out, packed := c.packer.Pack(buf, before, w); packed {
			buf = out
		} else if w != nil && !c.Register(request, w, len(buf)-before) {
			// The waiter is told that nothing was sent, so the frame must not be written.
			buf = buf[:before]
			w.Answer(c, 0, nil, errs.ErrNotSent)
		} else if len(buf) > before {
			buf = slices.Insert(buf, before, c.packer.Flush(nil)...) // no frame overtakes a packed one
		}
		if more && !c.Enqueue(s) {
			s.Dropped(c, errs.ErrNotSent)
		}
	}
	c.wakeWriter()
	return c.packer.Flush(buf)
}

// nextSource takes the first source off the ready list, and returns it with a new request id. It returns nil if there
// is none, or if the node's limits require waiting for answers first.
func (c *Conn) nextSource() (Source, uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.ready) == 0 || c.err != nil {
		return nil, 0
	}
	_, urgent := c.ready[0].(urgent)
	limits := &c.Hello.Limits
	c.full = !urgent && c.calls.taken > 0 &&
		(c.calls.taken+SpareRequests >= int(limits.InFlightRequests) || c.bytes >= int(limits.InFlightBytes)/2)
	if c.full {
		return nil, 0
	}
	s := c.ready[0]
	c.ready[0] = nil
	c.ready = c.ready[1:]
	return s, c.calls.nextID()
}

// NextRequest returns a new request id for a packer, which must call Register next.
func (c *Conn) NextRequest() uint32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.calls.nextID()
}

// Pending returns how many requests wait for their replies.
func (c *Conn) Pending() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.calls.taken
}

// An urgent source goes to the front of the ready list, and may use the spare requests.
type urgent interface{ urgent() }

// Register notes the waiter for the answer to a request. It returns false if the connection takes no more requests.
func (c *Conn) Register(request uint32, w Waiter, bytes int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.refusesLocked(w) {
		return false
	}
	c.calls.put(request, w, bytes)
	c.bytes += bytes
	if c.dozing != nil {
		c.dozing.Reset(c.lookEvery)
		c.dozing = nil
	}
	return true
}

// readLoop passes each frame from the node to its waiter and answers pings, until the connection ends.
func (c *Conn) readLoop() {
	for {
		t, request, payload, err := c.frames.Next()
		if err != nil {
			c.End(err)
			return
		}
		if err := wire.CheckFromServer(t, request); err != nil {
			c.End(fmt.Errorf("the node sent %v: %w", t, err))
			return
		}
		if request == 0 {
			if err := c.handleNotice(t, payload); err != nil {
				c.End(err)
				return
			}
			continue
		}
		if t == wire.TypePing {
			c.Enqueue(pong(request))
			continue
		}
		c.deliverAnswer(t, request, payload)
	}
}

// deliverAnswer hands an answer to its waiter.
func (c *Conn) deliverAnswer(t wire.Type, request uint32, payload []byte) {
	var w Waiter
	c.mu.Lock()
	if call := c.calls.find(request); call != nil {
		w = call.waiter
		c.bytes -= call.bytes
		call.bytes = 0
		if endsRequest(w, t) {
			c.calls.remove(call)
		}
	}
	full := c.full
	over := c.draining && c.calls.taken == 0
	c.mu.Unlock()
	if w != nil {
		w.Answer(c, t, payload, nil)
	}
	if full {
		c.wakeWriter()
	}
	if over {
		c.End(errs.ErrNotSent)
	}
}

// endsRequest reports whether an answer is the last one for its waiter.
func endsRequest(w Waiter, t wire.Type) bool {
	if w.Subscribed() {
		return t == wire.TypeSubscriptionEnd || t == wire.TypeFailure
	}
	inParts, ok := w.(PartsWaiter)
	return !ok || !inParts.IsPart(t)
}

// handleNotice handles a message about the connection itself: a Failure that ends it, or a GoAway.
func (c *Conn) handleNotice(t wire.Type, payload []byte) error {
	if t == wire.TypeFailure {
		var f wire.Failure
		if err := f.Decode(payload); err != nil {
			return err
		}
		return errs.FromFailure(&f)
	}
	c.mu.Lock()
	c.draining = true
	waiting := c.ready
	c.ready = nil
	over := c.calls.taken == 0
	c.mu.Unlock()
	for _, s := range waiting {
		s.Dropped(c, errs.ErrNotSent)
	}
	if over {
		return errs.ErrNotSent
	}
	return nil
}

// End closes the connection, and passes err to every waiter and every source in the ready list.
func (c *Conn) End(err error) {
	c.mu.Lock()
	if c.err != nil {
		c.mu.Unlock()
		return
	}
	c.err = err
	calls, waiting := c.calls.waiters(), c.ready
	c.calls, c.ready = requests{}, nil
	c.mu.Unlock()
	close(c.dead)
	if errors.Is(err, errs.ErrClosed) {
		c.tls.sendCloseNotify()
	}
	c.tls.gather.Close()
	for _, w := range calls {
		w.Answer(c, 0, nil, err)
	}
	for _, s := range waiting {
		s.Dropped(c, err)
	}
}

// Begin gives a request to the connection.
func (c *Conn) Begin(m wire.Message) (*Call, error) {
	call := NewCall(m)
	if !c.Enqueue(call) {
		return nil, errs.Unreachable(errs.ErrNotSent, "the connection to node %s was closed", c.Node)
	}
	return call, nil
}

// RoundTrip makes a request on this connection, once.
func (c *Conn) RoundTrip(ctx context.Context, m, reply wire.Message) error {
	call, err := c.Begin(m)
	if err != nil {
		return err
	}
	select {
	case <-call.Done:
		return call.Result(reply)
	case <-ctx.Done():
		return errs.Ended(context.Cause(ctx), nil, !isReadOnly(m))
	}
}

const (
	// The client pings a node that has been silent for AskAfter if requests wait for its answers, else for
	// askIdleAfter. If only subscriptions wait, a node with many connections can choose a time between the two.
	AskAfter     = 2 * time.Second
	askIdleAfter = 30 * time.Second
	// AnswerTimeout is how long a node may be silent in all, while requests wait for its answers, before the client
	// ends the connection.
	AnswerTimeout = 10 * time.Second
	// SuspectAfter is how long a ping or a handshake may go unanswered before the client asks other nodes whether they
	// now lead this node's groups.
	SuspectAfter = 500 * time.Millisecond
	// intervalTTL is how long the ping interval of a pong applies. A connection with occasional traffic never stays
	// silent for a long interval, so it would otherwise get no further pong and keep that interval forever.
	intervalTTL = time.Minute
	// frozenAfter is a longer pause than keepAliveLoop makes in a process that runs.
	frozenAfter = askIdleAfter + AnswerTimeout
)

// moment says when something has last happened on a connection. It goes by the monotonic clock, so setting the system's
// time changes nothing.
type moment struct {
	born  time.Time
	since atomic.Int64
}

func (m *moment) setToNow() { m.since.Store(int64(time.Since(m.born))) }

func (m *moment) last() time.Time { return m.born.Add(time.Duration(m.since.Load())) }

// wasFrozen reports whether the process has not run for long, as on a serverless platform between calls. The network
// may have dropped the connection meanwhile, without a reset. What can be read after the thaw proves nothing, because
// it may have arrived before that. Such a connection takes no requests, and keepAliveLoop ends it.
func (c *Conn) wasFrozen() bool { return time.Since(c.lastLook.last()) > frozenAfter }

// pingWait measures how long a ping has been unanswered while this process was running. After a suspension, the answer
// may be waiting in the socket.
type pingWait struct {
	sent, looked time.Time
	open         time.Duration
}

// addElapsed counts the time since the last look, but no more than a running process would have taken.
func (w *pingWait) addElapsed(now time.Time, lookEvery time.Duration) {
	w.open += min(now.Sub(w.looked), lookEvery+replacedTimeout)
	w.looked = now
}

// keepAliveLoop pings a silent node, and ends the connection if the node stays silent. If other nodes have taken over
// the groups that the node led, it ends the connection without waiting for the timeout: the node may hang, and its
// clients would hang with it.
func (c *Conn) keepAliveLoop() {
	tick := time.NewTimer(c.lookEvery)
	defer tick.Stop()
	var asked pingWait
	for ; ; c.scheduleNextPing(tick) {
		select {
		case <-c.dead:
			return
		case <-tick.C:
		}
		if c.wasFrozen() {
			c.End(errors.New("this process was frozen, and the connection may have been dropped meanwhile"))
			return
		}
		c.lastLook.setToNow()
		last, now := c.lastRead.last(), time.Now()
		silent := now.Sub(last)
		asked.addElapsed(now, c.lookEvery)
		switch {
		case !last.Before(asked.sent):
			asked = pingWait{}
			c.mu.Lock()
			due := silent >= c.allowedSilence()
			c.mu.Unlock()
			if due && c.Enqueue(ping{}) {
				asked = pingWait{sent: now, looked: now}
			}
		case asked.open >= AnswerTimeout-AskAfter:
			c.End(fmt.Errorf("the node did not respond for %v", silent.Round(time.Second)))
		case asked.open >= SuspectAfter && c.replaced() && c.lastRead.last().Equal(last):
			c.End(fmt.Errorf("the node did not respond for %v and lost its leadership", silent.Round(time.Second)))
		}
	}
}

// scheduleNextPing sets the timer of keepAliveLoop to when the next ping is due.
func (c *Conn) scheduleNextPing(tick *time.Timer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	quiet := c.allowedSilence()
	tick.Reset(max(c.lookEvery, quiet-time.Since(c.lastRead.last())))
	c.dozing = nil
	if quiet > AskAfter {
		c.dozing = tick
	}
}

// allowedSilence returns how long the node may be silent before it is pinged. The caller holds the lock.
func (c *Conn) allowedSilence() time.Duration {
	idle := askIdleAfter
	if most := time.Duration(c.Hello.Limits.IdleMillis) * time.Millisecond; most > 0 {
		idle = min(idle, most/2)
	}
	switch c.calls.taken {
	case 0:
		return idle
	case c.calls.subscriptions:
		if time.Since(c.pongAt) < intervalTTL {
			return max(AskAfter, min(c.interval, idle))
		}
	}
	return AskAfter
}

// ping asks whether the node still answers. Any bytes from the node count as an answer.
type ping struct{}

func (ping) Frame(dst []byte, _ *Conn, request uint32) ([]byte, Waiter, bool) {
	return wire.AppendFrame(dst, request, &wire.Ping{}), ping{}, false
}
func (ping) Dropped(*Conn, error) {}
func (ping) Subscribed() bool     { return false }
func (ping) urgent()              {}

func (ping) Answer(c *Conn, t wire.Type, payload []byte, _ error) {
	var m wire.Pong
	if t != wire.TypePong || m.Decode(payload) != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.interval, c.pongAt = time.Duration(m.IntervalMillis())*time.Millisecond, time.Now()
}

// pong answers a ping from the node, whose request id it holds.
type pong uint32

func (p pong) Frame(dst []byte, _ *Conn, _ uint32) ([]byte, Waiter, bool) {
	return wire.AppendFrame(dst, uint32(p), &wire.Pong{TimeMillis: time.Now().UnixMilli()}), nil, false
}
func (pong) Dropped(*Conn, error) {}
func (pong) urgent()              {}

// injectFault makes the request whose frame begins at buf[start] fail, if a test has asked for that. A request that is
// not to be done gives way to a ping, so that its failure comes from the connection's reader like any other.
func (c *Conn) injectFault(buf []byte, start int, request uint32, w Waiter) ([]byte, Waiter) {
	const typeAt = 4
	code, done := c.Rig.Fault(c.Hello.Principal, buf[start+typeAt])
	if code == 0 {
		return buf, w
	}
	if !done {
		buf = wire.AppendFrame(buf[:start], request, &wire.Ping{})
	}
	return buf, injected{w, wire.Code(code)}
}

// injected gives a waiter a failure in place of its answer.
type injected struct {
	to   Waiter
	code wire.Code
}

func (injected) Subscribed() bool { return false }

func (i injected) Answer(c *Conn, t wire.Type, payload []byte, err error) {
	if err == nil {
		t, payload = wire.TypeFailure, (&wire.Failure{Code: i.code, Detail: "injected by the test"}).Append(nil)
	}
	i.to.Answer(c, t, payload, err)
}
