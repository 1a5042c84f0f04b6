package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/release"
	"github.com/sealmq/sealmq/wire"
)

const (
	// requestsInFlight and requestBytesInFlight limit the number and total size of a connection's unanswered requests.
	requestsInFlight     = 16 << 10
	requestBytesInFlight = 64 << 20
	// subscriptionsPerConn bounds the subscriptions and waiting pulls of a connection.
	subscriptionsPerConn = 16 << 10
)

// conn is the connection of one client. One goroutine reads and dispatches requests. The outbox and the delivery
// queue each have another one while they have work.
type conn struct {
	caller
	tls        *tls.Conn
	out        *outbox
	deliveries deliveryQueue
	// delivering lets one wildcard subscription at a time read bodies. Its holder can wait for a peer, and simulated
	// time stands still while a goroutine waits for a mutex, so this is a channel.
	delivering chan struct{}
	cancel     func() // cancels the caller's context
	cutting    sync.Once

	inFlight atomic.Int32  // requests whose reply is not in the outbox yet
	settled  atomic.Uint64 // applied acks, nacks and extends, counted before their replies are sent
	// quiet counts the checks for silence since the client's last frame. After a ping, it counts down from -1.
	quiet   atomic.Int32
	streaks streaks

	decoded decoded                    // used by the reading goroutine only
	limited map[senderKey]firstRefused // used by the reading goroutine only
	window  sessionWindow

	profile atomic.Pointer[profile] // nil until the hello is accepted

	mu                 sync.Mutex
	greeted            bool           // the hello is complete, and its deadline was lifted
	readStopped        bool           // reading has stopped permanently
	open               map[uint32]int // sizes of the requests without a reply, by request id
	openBytes          int
	receivers          map[uint32]*receiver        // by the request id of their subscribe or pull
	patterns           map[uint32]*patternReceiver // by request id
	subscriptionCounts map[[2][16]byte]int         // number of subscriptions, by mailbox and receiver id
	ended              endedReceivers
	noKey              map[[16]byte][]uint32 // by mailbox: the epochs whose keys the client has reported missing
}

func newConn(s *Server, raw net.Conn, config *tls.Config) *conn {
	ctx, cancel := context.WithCancel(context.Background())
	out := newOutbox(s.outboxes)
	return &conn{
		caller: caller{
			server: s, ctx: ctx, remote: raw.RemoteAddr(), address: hostOf(raw.RemoteAddr().String()),
			awaitWritable: out.awaitRoom,
			auditSlots:    make(chan struct{}, maxAuditWritesPerConn), jobs: jobs{one: make(chan struct{}, 1)},
			browseSlot: make(chan struct{}, 1),
		},
		tls: tls.Server(&socket{Conn: raw}, config), out: out, cancel: cancel, delivering: make(chan struct{}, 1),
		open: map[uint32]int{}, receivers: map[uint32]*receiver{}, subscriptionCounts: map[[2][16]byte]int{},
	}
}

// handshake performs the TLS handshake within the time limit for authentication, and fills in the caller.
func (c *conn) handshake() error {
	c.tls.SetDeadline(time.Now().Add(wire.PreAuthMillis * time.Millisecond))
	err := c.tls.Handshake()
	if err == nil {
		state := c.tls.ConnectionState()
		certificate := state.PeerCertificates[0]
		c.issuedMillis, c.expires = pki.IssuedAt(certificate).UnixMilli(), certificate.NotAfter
		c.tlsKey = sha256.Sum256(certificate.RawSubjectPublicKeyInfo)
		c.replacement = pki.ReplacementOf(certificate)
		c.certificate, err = pki.PeerCertificate(state)
		if err == nil {
			c.principal = c.certificate.Name.Principal()
		}
		if err == nil && c.certificate.Name.Role == pki.Person {
			err = c.readIssuance(state)
		}
	}
	if err == nil {
		return nil
	}
	c.server.metrics.refused.Inc()
	c.logRefused(err)
	return err
}

// readIssuance completes a caller that is a person.
func (c *conn) readIssuance(state tls.ConnectionState) error {
	by, err := pki.PeerIssuance(state)
	if err != nil {
		return err
	}
	c.issuance = issuance{
		by.Issuer.Name.Principal(), by.Issuer.Issued.UnixMilli(), sha256.Sum256(by.Issuer.PublicKey()), by.Account,
	}
	if by.From.IsValid() {
		c.address = by.From
	}
	return nil
}

// run serves the connection from the end of the handshake until it is closed, and then calls done. It may return before
// that. If refused is not nil, the hello is answered with that error and the connection is closed.
func (c *conn) run(refused error, done func()) {
	c.out.open(pieceWriter{c.tls}, c.closeNow) // a failed write ends the reader too
	newReader(c, refused, done).run()
}

// shutDown ends the receivers, writes the rest of the outbox and closes the connection. It is called once reading has
// stopped. If err is not nil, the client is told the reason first.
func (c *conn) shutDown(err error) {
	told := c.sendCloseReason(err)
	c.endReceivers()
	c.out.close()
	c.deliveries.close()
	c.out.awaitWriter()
	if told {
		c.linger()
	} else {
		c.tls.Close()
	}
	c.closeNow()
	c.jobs.all.Wait()
}

// translateReadError converts a read error into the error for the client. It returns nil if the client has disconnected
// or was asked to disconnect.
func (c *conn) translateReadError(err error) error {
	var frame *wire.FrameError
	var refused *requestError
	c.mu.Lock()
	left := c.readStopped
	c.mu.Unlock()
	switch {
	case left:
		return nil
	case errors.As(err, &frame), errors.As(err, &refused):
		return err
	case errors.Is(err, os.ErrDeadlineExceeded):
		return refusal(wire.CodeIdle, "a frame did not arrive completely within the time limit")
	}
	return nil
}

// sendCloseReason tells the client why its connection is closed, unless the reply to its hello has done so. It returns
// false if there is no error to report.
func (c *conn) sendCloseReason(err error) bool {
	if err == nil || errors.Is(err, errHelloRefused) {
		return err != nil
	}
	code, _ := wire.CodeOf(err)
	var refused *requestError
	if errors.As(err, &refused) {
		code = refused.code
	}
	c.server.metrics.failureCounter(code).Inc()
	c.logRefused(err)
	c.send(0, &wire.Failure{Code: code, Detail: clipText(err.Error())})
	return true
}

// handleHello checks a client's hello and replies with the node's capabilities and limits. If refused is not nil, or
// the client is not admitted, it replies with a failure and returns errHelloRefused.
func (c *conn) handleHello(request uint32, payload []byte, refused error) error {
	var h wire.Hello
	if err := h.Decode(payload); err != nil {
		return err
	}
	o := &c.server.o
	fail := func(code wire.Code, detail string) error {
		c.server.metrics.refused.Inc()
		c.server.metrics.failureCounter(code).Inc()
		c.logRefused(refusal(code, "%s", detail))
		f := &wire.Failure{Code: code, Detail: detail}
		if code == wire.CodeUnsupportedVersion {
			f.MinVersion, f.MaxVersion = wire.Version, wire.Version
		}
		c.send(request, copyHint(f, refused))
		return errHelloRefused
	}
	if _, ok := h.Common(); !ok {
		return fail(wire.CodeUnsupportedVersion, "this node supports only protocol version 1")
	}
	if h.Capabilities&wire.ClientCapabilities != wire.ClientCapabilities {
		return fail(wire.CodeUnsupportedVersion,
			"this node does not serve clients of SealMQ 0.4.0 and older: upgrade this client to "+release.Version)
	}
	if h.Cluster != ([16]byte{}) && h.Cluster != o.Cluster {
		return fail(wire.CodeWrongCluster, "this node belongs to another cluster")
	}
	if refused == nil {
		refused = cmp.Or(c.checkClusterOpen(), c.checkNotBlocked(), c.refuseIfAside(), c.checkNameNotNested())
	}
	var no *requestError
	if errors.As(refused, &no) {
		c.reportIfDenied(refused)
		return fail(no.code, no.detail)
	}
	reply := &wire.HelloReply{
		Version: wire.Version, Capabilities: wire.NodeCapabilities, Cluster: o.Cluster,
		Incarnation: c.server.node.Incarnation(), Node: o.Node,
		Proofs: wire.ProofCertificate, TimeMillis: c.server.node.NowMillis(), Principal: c.principal,
		Limits: wire.Limits{
			BodyBytes: uint32(o.BodyBytes), FrameBytes: wire.FrameBytes, BatchItems: wire.BatchItems,
			InFlightRequests: requestsInFlight, InFlightBytes: requestBytesInFlight,
			Subscriptions: subscriptionsPerConn, WaitMillis: wire.WaitMillis,
			NotAfterMaxMillis: uint64(timeToLive / time.Millisecond),
		},
	}
	if !h.Unsaved() {
		c.server.names.Certificates.NoteSaved(c.certificate)
	}
	if c.server.names.Certificates.HasUrgentRenewal(c.certificate) {
		reply.SetUrgentRenewal()
	}
	if origin := o.Backups.Origin(); origin.PointMillis != 0 {
		reply.SetRestoredFrom(wire.RestoredFrom(origin))
	}
	rand.Read(reply.Nonce[:])
	c.window.setCapacity(h.SessionWindow())
	// The profile makes the connection visible to listings. It is stored while the reply is queued, so that nobody
	// finds and closes the connection before that, or misses it afterwards.
	p := newProfile(c.principal, c.remote.String(), &h)
	return c.out.append(func(dst []byte) []byte {
		c.profile.Store(p)
		return wire.AppendFrame(dst, request, reply)
	})
}

// errHelloRefused ends a connection whose hello was answered with a failure.
var errHelloRefused = errors.New("hello refused")

// beginRequest registers a request as in flight. An error that wraps wire.ErrRequestID closes the connection. Any other
// error is the reply to the request.
func (c *conn) beginRequest(request uint32, bytes int) error {
	c.mu.Lock()
	_, open := c.open[request]
	if !open {
		c.open[request] = bytes
		c.openBytes += bytes
	}
	full := len(c.open) > requestsInFlight || c.openBytes > requestBytesInFlight
	c.mu.Unlock()
	if open {
		return fmt.Errorf("%w: a request with this id is already in flight", wire.ErrRequestID)
	}
	c.inFlight.Add(1)
	switch {
	case c.leaving.Load():
		return refusal(wire.CodeShuttingDown, "the node is closing this connection and accepts no new requests on it")
	case full:
		return errTooMuchOpen
	}
	return nil
}

var errTooMuchOpen = refusal(wire.CodeOverloaded, "this connection has too many requests or bytes in flight")

// addRequestBytes adds bytes to the size that a request in flight counts for. An error is the reply to the request.
func (c *conn) addRequestBytes(request uint32, bytes int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open[request] += bytes
	c.openBytes += bytes
	if c.openBytes > requestBytesInFlight {
		return errTooMuchOpen
	}
	return nil
}

// endRequest unregisters a request. It returns false if the request was not in flight, in which case it must not be
// answered.
func (c *conn) endRequest(request uint32) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	bytes, open := c.open[request]
	if open {
		c.openBytes -= bytes
		delete(c.open, request)
	}
	return open
}

// send appends one frame to the outbox.
func (c *conn) send(request uint32, m wire.Message) error {
	return c.out.append(func(dst []byte) []byte { return wire.AppendFrame(dst, request, m) })
}

// sendIf sends a message that can become outdated. It calls still while the outbox is locked, and sends the message
// only if still returns true. still must neither block nor lock.
func (c *conn) sendIf(still func() bool, request uint32, m wire.Message) (sent bool, err error) {
	err = c.out.append(func(dst []byte) []byte {
		sent = still()
		if sent {
			dst = wire.AppendFrame(dst, request, m)
		}
		return dst
	})
	return sent, err
}

// answer completes a request with its reply. Any goroutine may call it. Every request must be answered exactly once.
func (c *conn) answer(request uint32, m wire.Message) {
	if !c.endRequest(request) {
		c.server.log.Error("dropped a second reply to the same request", "type", m.Type().String())
		return
	}
	c.send(request, m)
	if c.inFlight.Add(-1) == 0 && c.leaving.Load() {
		c.stopReading()
	}
}

// fail answers a request with the failure for err. g is the group that the request was for, or nil. fail always returns
// nil, so that a handler can return its result.
func (c *conn) fail(request uint32, g Group, err error) error {
	c.answer(request, c.reportFailure(g, err))
	return nil
}

const (
	// writeTimeout is how long a client may take to receive writePiece bytes before its connection ends.
	writeTimeout = 30 * time.Second
	writePiece   = 64 << 10
	// lingerTime and lingerBytes limit how long and how much the node reads from a client after rejecting it.
	lingerTime  = 250 * time.Millisecond
	lingerBytes = 1 << 20
)

// pieceWriter gives every piece of a write a deadline of its own, so that a client may read slowly, but may not stop
// reading.
type pieceWriter struct{ to *tls.Conn }

func (w pieceWriter) Write(b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		if err = w.to.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
			break
		}
		var wrote int
		wrote, err = socketOf(w.to).writeThrough(w.to, b[n:min(n+writePiece, len(b))])
		n += wrote
	}
	return n, err
}

// setFrameDeadline sets the deadline for reading the rest of a frame. It has no effect before the hello is complete,
// because the hello has its own deadline, or after stopReading has stopped reading.
func (c *conn) setFrameDeadline(t time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.greeted && !c.readStopped {
		c.tls.SetReadDeadline(t)
	}
}

// completeHello notes that the hello is done, and lifts its deadline.
func (c *conn) completeHello() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.greeted = true
	if !c.readStopped {
		c.tls.SetReadDeadline(time.Time{})
	}
}

// goAway asks the client to disconnect and ends its receivers. Requests in flight are answered, and new requests are
// rejected.
func (c *conn) goAway(code wire.Code, grace time.Duration) {
	if c.leaving.Swap(true) {
		return
	}
	c.send(0, &wire.GoAway{Code: code, GraceMillis: uint32(max(grace, 0).Milliseconds())})
	c.endReceivers()
	if c.inFlight.Load() == 0 {
		c.stopReading()
	}
}

// dismiss asks the client to disconnect, and closes the connection after blockedGrace even if the client does not
// cooperate.
func (c *conn) dismiss(code wire.Code) {
	c.goAway(code, blockedGrace)
	time.AfterFunc(blockedGrace, c.closeNow)
}

// stopReading stops reading. The connection closes when the outbox has been written.
func (c *conn) stopReading() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readStopped = true
	c.tls.SetReadDeadline(time.Now())
}

// closeNow closes the connection immediately.
func (c *conn) closeNow() {
	c.cutting.Do(func() {
		c.cancel()
		c.tls.NetConn().Close()
	})
}

// linger keeps reading briefly after a rejection. Closing a socket with unread bytes resets it, and the client might
// then never see the reason.
func (c *conn) linger() {
	raw := socketOf(c.tls).Conn
	c.tls.CloseWrite()
	if tcp, ok := raw.(interface{ CloseWrite() error }); ok {
		tcp.CloseWrite()
	}
	raw.SetReadDeadline(time.Now().Add(lingerTime))
	io.CopyN(io.Discard, raw, lingerBytes)
}

// serveRenewals serves a connection on which renewed certificates are uploaded or fetched. The client's certificate may
// have expired. The connection keeps counting as unauthenticated, and each request has the time limit of a handshake.
func (c *conn) serveRenewals() {
	defer c.closeNow()
	frames := wire.NewFrameReader(c.tls)
	if c.isOperator() && time.Now().Before(c.certificate.Until) { // A full StatementPut must fit.
		frames.SetLimit(wire.FrameBytes)
	}
	for {
		c.tls.SetDeadline(time.Now().Add(wire.PreAuthMillis * time.Millisecond))
		t, request, payload, err := frames.Next()
		if err != nil {
			return
		}
		answer, err := c.handleRenewalRequest(t, payload)
		if err != nil {
			c.reportIfDenied(err)
			failure := c.server.toFailure(c.server.control, err)
			c.server.metrics.failureCounter(failure.Code).Inc()
			answer = failure
		}
		if _, err := c.tls.Write(wire.AppendFrame(nil, request, answer)); err != nil {
			return
		}
	}
}

// handleRenewalRequest decodes a request on a connection for certificate renewal, and returns its handler's reply.
func (c *conn) handleRenewalRequest(t wire.Type, payload []byte) (wire.Message, error) {
	h := renewalHandlers.find(t)
	if h == nil {
		return nil, refusal(wire.CodeUnsupported, "this connection serves only certificate renewal")
	}
	m, err := wire.Decode(t, payload)
	if err != nil {
		return nil, decodeError(err)
	}
	return h.serve(&request{caller: &c.caller}, m)
}
