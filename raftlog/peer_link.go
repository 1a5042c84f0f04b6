package raftlog

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	firstBackoff = 20 * time.Millisecond
	// handshakeTimeout bounds the hello, and on an accepted connection TLS too, whatever the Raft timeout is.
	handshakeTimeout = 5 * time.Second
)

// link is one outgoing connection to a peer. It dials, says hello, sends requests, matches replies by id, and dials
// again when the connection dies.
type link struct {
	host    *Host
	peer    *peer
	channel channel
	silence time.Duration
	kicked  chan struct{} // ends a backoff: the peer has just connected to this node

	mu      sync.Mutex
	conn    *conn         // nil while the link is down
	changed chan struct{} // closed and replaced when conn changes
	id      uint64
	calls   map[uint64]chan<- reply
	// announced is where the peer has last said that it listens. It is dialled before the addresses of the roster.
	announced  string
	failures   int    // of dials since then; it selects the next address
	dialling   string // the address of the last dial
	cancelDial func() // ends that dial
}

// reply is the answer to a request, or the error that took its place.
type reply struct {
	typ     frameType
	payload []byte
	err     error
}

func newLink(h *Host, p *peer, ch channel, silence time.Duration) *link {
	return &link{
		host: h, peer: p, channel: ch, silence: silence,
		kicked: make(chan struct{}, 1), changed: make(chan struct{}), calls: make(map[uint64]chan<- reply),
	}
}

// run keeps the link up until ctx ends.
func (l *link) run(ctx context.Context) {
	backoff := firstBackoff
	for ctx.Err() == nil {
		c, err := l.dialNext(ctx)
		if err != nil {
			l.peer.recordDialFailure()
		}
		l.host.wakeLeaderWatch()
		if err == nil {
			backoff = firstBackoff
			l.host.repeated.Write(slog.LevelInfo, "peer connected"+l.throttleKey(), "peer connected",
				"peer", l.peer.node, "channel", l.channel.String())
			err = l.serve(ctx, c)
		}
		if ctx.Err() != nil {
			return
		}
		l.host.repeated.Write(slog.LevelWarn, "peer not connected"+l.throttleKey(), "peer not connected",
			"peer", l.peer.node, "channel", l.channel.String(), "error", err)
		pause := time.NewTimer(backoff/2 + rand.N(backoff))
		select {
		case <-ctx.Done():
		case <-l.kicked:
		case <-pause.C:
		}
		pause.Stop()
		backoff = min(2*backoff, max(l.host.o.Timeout/4, firstBackoff))
	}
}

// dialNext dials one of the peer's addresses and performs the handshake. After a failure, the next call tries the next
// address. A guest has no address until this node has learned one.
func (l *link) dialNext(ctx context.Context) (*conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	all := l.host.o.Roster.Addresses(l.peer.node)
	if len(all) == 0 {
		all = []string{l.peer.fallbackAddress()}
	}
	l.mu.Lock()
	if l.announced != "" {
		all = append([]string{l.announced}, all...)
	}
	address := all[l.failures%len(all)]
	l.dialling, l.cancelDial = address, cancel
	l.mu.Unlock()

	c, err := l.dial(ctx, address)
	if err != nil && ctx.Err() == nil {
		l.mu.Lock()
		l.failures++
		l.mu.Unlock()
	}
	return c, err
}

// redirect makes the link dial an address next that the peer has announced. It cancels a dial of another address, whose
// host may be switched off. Announcing the same address again has no effect, because it may be one that this node
// cannot reach.
func (l *link) redirect(address string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if address == l.announced {
		return
	}
	l.announced, l.failures = address, 0
	if l.conn == nil && l.cancelDial != nil && l.dialling != address {
		l.cancelDial()
		l.skipBackoff()
	}
}

// throttleKey identifies the link when its log lines are throttled.
func (l *link) throttleKey() string { return l.peer.node + l.channel.String() }

// skipBackoff ends the link's pause between two dials, so that it dials at once.
func (l *link) skipBackoff() {
	select {
	case l.kicked <- struct{}{}:
	default:
	}
}

// dial connects to the peer at an address, performs the handshake, registers the connection and sends the rollback
// reminder.
func (l *link) dial(ctx context.Context, address string) (*conn, error) {
	if address == "" {
		return nil, errNoAddress
	}
	n, err := l.host.o.Dial(ctx, l.peer.node, address)
	if err != nil {
		return nil, fmt.Errorf("dial: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	c := newConn(n)
	stop := context.AfterFunc(ctx, func() { c.close(errTimeout) })
	w, err := l.sendHello(c)
	claimed := false
	if err == nil {
		err = l.peer.registerConn(w.process, w.node, c)
		claimed = err == nil
	}
	if err == nil {
		err = l.sendReminder(c, w)
	}
	if !stop() {
		<-c.dead
		err = c.cause
	}
	if err != nil {
		c.close(err)
		if claimed {
			l.peer.unregisterConn(c, l.channel)
		}
		return nil, fmt.Errorf("hello: %w", err)
	}
	return c, nil
}

// sendHello sends the hello on a new connection, and returns the peer's welcome after checking it. It reports a fatal
// error if the peer says that this replica was replaced or removed.
func (l *link) sendHello(c *conn) (welcome, error) {
	o := &l.host.o
	payload := appendHello(nil, hello{
		minVersion: protocolVersion, maxVersion: protocolVersion, channel: l.channel,
		cluster: o.Cluster, process: l.host.process, from: o.Replica, to: l.peer.node,
	})
	front := append(appendHead(nil, head{typ: frameHello, size: len(payload)}), payload...)
	if err := c.send(nil, nil, front, nil); err != nil {
		return welcome{}, err
	}
	var buf [smallFrameBytes]byte
	h, b, err := c.readSmallFrame(&buf)
	if err != nil {
		return welcome{}, err
	}
	if h.typ != frameWelcome {
		return welcome{}, fmt.Errorf("%w: no welcome", errFrame)
	}
	w, err := parseWelcome(b)
	switch {
	case err != nil:
		return welcome{}, err
	case w.refusal == refusedReplaced, w.refusal == refusedRemoved:
		return welcome{}, l.host.reportFatal(w.refusal.err())
	case w.refusal != accepted:
		return welcome{}, w.refusal.err()
	case w.version != protocolVersion:
		return welcome{}, errVersion
	case w.cluster != o.Cluster:
		return welcome{}, errCluster
	case checkReplica(w.node, l.peer.node) != nil:
		return welcome{}, errWrongNode
	case l.host.admission(w.node).isBanned(): // its vote must not count; it is told why when it dials
		return welcome{}, errNotMember
	}
	return w, nil
}

// serve makes c the link's connection, and reads replies until c dies.
func (l *link) serve(ctx context.Context, c *conn) error {
	stop := context.AfterFunc(ctx, func() { c.close(errClosed) })
	defer stop()
	watching := make(chan struct{})
	go func() {
		defer close(watching)
		c.closeWhenIdle(l.silence, true)
	}()
	l.swapConn(c)
	c.close(l.readReplies(c))
	for _, answer := range l.swapConn(nil) {
		answer <- reply{err: c.cause}
	}
	<-watching
	l.peer.unregisterConn(c, l.channel)
	return c.cause
}

// swapConn makes c, which may be nil, the link's connection, and returns the calls that were not answered on the old
// one.
func (l *link) swapConn(c *conn) map[uint64]chan<- reply {
	l.mu.Lock()
	defer l.mu.Unlock()
	lost := l.calls
	l.conn, l.calls = c, make(map[uint64]chan<- reply)
	close(l.changed)
	l.changed = make(chan struct{})
	return lost
}

// readReplies reads replies from a connection and passes each to the call with its ID, until a read fails or a frame is
// invalid.
func (l *link) readReplies(c *conn) error {
	var buf [smallFrameBytes]byte
	limit := smallFrameBytes
	if l.channel == channelBulk {
		limit = headBytes + MaxBodyBytes
	}
	for {
		h, err := readHead(c.r, limit)
		if err != nil {
			return fmt.Errorf("read from peer: %w", err)
		}
		var payload []byte
		switch h.typ {
		case frameBodyReply, frameCallReply:
			payload = make([]byte, h.size) // the caller keeps it
		case framePong, frameFailure, frameVoteReply, framePreVoteReply, frameAppendReply, frameTimeoutReply,
			frameProgressReply, frameReadIndexReply, frameReportReply, frameInstallReply,
			frameAdmitReply, frameReminderReply:
			if h.size > len(buf) || h.typ == framePong && h.size != 0 {
				return fmt.Errorf("%w: %d bytes in a reply of type %d", errFrame, h.size, h.typ)
			}
			payload = buf[:h.size]
		default:
			return fmt.Errorf("%w: type %d in a reply", errFrame, h.typ)
		}
		if _, err := io.ReadFull(c.r, payload); err != nil {
			return fmt.Errorf("read from peer: %w", err)
		}
		if h.typ == framePong {
			continue
		}
		l.mu.Lock()
		answer := l.calls[h.id]
		delete(l.calls, h.id)
		l.mu.Unlock()
		if h.typ != frameBodyReply && h.typ != frameCallReply {
			payload = bytes.Clone(payload)
		}
		if answer != nil { // else the caller has given up
			answer <- reply{typ: h.typ, payload: payload}
		}
	}
}

// connected reports whether the link is up.
func (l *link) connected() bool {
	c, _ := l.currentConn()
	return c != nil
}

// currentConn returns the connection, nil if none is alive, and a channel that is closed when that changes.
func (l *link) currentConn() (*conn, <-chan struct{}) {
	l.mu.Lock()
	c, changed := l.conn, l.changed
	l.mu.Unlock()
	if c != nil {
		select {
		case <-c.dead:
			c = nil
		default:
		}
	}
	return c, changed
}

// awaitConn returns the link's connection. If the link is down, it waits for one until the request times out or is
// stopped.
func (l *link) awaitConn(q request) (*conn, error) {
	c, changed := l.currentConn()
	if c != nil {
		return c, nil
	}
	timer := time.NewTimer(max(q.connectTimeout, q.timeout))
	defer timer.Stop()
	for c == nil {
		select {
		case <-changed:
		case <-q.stop:
			return nil, errStopped
		case <-timer.C:
			return nil, errTimeout
		}
		c, changed = l.currentConn()
	}
	return c, nil
}

// request is one call. payload follows the head, and the data of entries follows the payload.
type request struct {
	typ     frameType
	group   uint16
	payload []byte
	entries []*raft.Log
	to      raft.ServerID // the replica that must answer; if empty, any replica of the node
	// connectTimeout bounds the wait for a link that is down, if it is longer than timeout. timeout bounds the wait for
	// the reply.
	connectTimeout, timeout time.Duration
	stop                    <-chan struct{}
}

// pendingCall is a request that waits for its reply. Its owner must call awaitReply or abandon.
type pendingCall struct {
	link     *link
	typ      frameType
	id       uint64
	answer   chan reply
	deadline *time.Timer
}

// startCall sends a request, after waiting for a connection if necessary, and returns without waiting for the reply.
func (l *link) startCall(q request) (*pendingCall, error) {
	c, err := l.awaitConn(q)
	if err != nil {
		return nil, err
	}
	if q.to != "" && string(q.to) != c.replica {
		return nil, errOther
	}
	s := &pendingCall{link: l, typ: q.typ, answer: make(chan reply, 1)}
	var ok bool
	s.id, ok = l.registerCall(c, s.answer)
	if !ok {
		return nil, errClosed
	}
	s.deadline = time.NewTimer(q.timeout)
	size := len(q.payload)
	for _, e := range q.entries {
		size += len(e.Data)
	}
	front := make([]byte, 0, headBytes+len(q.payload))
	front = appendHead(front, head{typ: q.typ, group: q.group, id: s.id, size: size})
	front = append(front, q.payload...)
	if err := c.send(q.stop, s.deadline.C, front, q.entries); err != nil {
		s.abandon()
		return nil, err
	}
	return s, nil
}

// awaitReply waits for the reply and returns its payload. It fails if the peer refuses the request or replies with the
// wrong type, if the request times out, or if stop is closed.
func (s *pendingCall) awaitReply(stop <-chan struct{}) ([]byte, error) {
	defer s.abandon()
	select {
	case r := <-s.answer:
		return r.payloadOrError(s.typ)
	case <-stop:
		return nil, errStopped
	case <-s.deadline.C:
		return nil, errTimeout
	}
}

// abandon stops waiting for the reply, which is dropped if it still comes.
func (s *pendingCall) abandon() {
	s.deadline.Stop()
	s.link.mu.Lock()
	delete(s.link.calls, s.id)
	s.link.mu.Unlock()
}

// payloadOrError returns the payload of a reply to a request of type asked. It returns an error if the connection was
// lost, the peer refused the request, or the reply has the wrong type.
func (r reply) payloadOrError(asked frameType) ([]byte, error) {
	switch {
	case r.err != nil:
		return nil, r.err
	case r.typ == frameFailure:
		f, err := parseFailure(r.payload)
		if err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("%w: code %d", errRefused, f)
	case r.typ != asked+1:
		return nil, fmt.Errorf("%w: reply of type %d", errFrame, r.typ)
	}
	return r.payload, nil
}

// registerCall assigns an ID to a call and records the channel for its reply. It returns false if c is no longer the
// link's connection.
func (l *link) registerCall(c *conn, answer chan<- reply) (uint64, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != c {
		return 0, false
	}
	l.id++
	l.calls[l.id] = answer
	return l.id, true
}
