package transport

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/wire"
)

// hedgeFailingAfter is the result of hedgeAfter for a failing node. Each node that hangs can cost that much.
const hedgeFailingAfter = 2 * time.Second

// maxAddresses limits how many addresses the client remembers for a node, including those that other nodes hinted at.
const maxAddresses = 4

// Node is one node of the cluster, with the connection to it if there is one.
type Node struct {
	t          *Transport
	ID         string // AnyName for the cluster's own address, which never has a connection of its own
	configured bool   // guarded by the lock of the routes

	elected  atomic.Bool             // it has won an election since the last dial, so the pause ends
	attempt  atomic.Pointer[attempt] // nil unless one is under way
	dialling Flight[*Conn]
	keeping  sync.Mutex // held while a new connection is started; taken before mu

	mu        sync.Mutex
	addresses []string // the one that worked last comes first
	conn      *Conn
	failed    error
	failedAt  time.Time
	redial    redial
	refusedAt time.Time // since when every address has refused connections; zero if one did not the last time
}

// suggestAddress adds an address. It is trusted only once the server there has shown a certificate that names the node.
func (n *Node) suggestAddress(address string) {
	if address == "" {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if !slices.Contains(n.addresses, address) {
		n.addresses = append(n.addresses[:min(len(n.addresses), maxAddresses-1)], address)
	}
}

// liveConn returns the connection if it takes requests, else nil.
func (n *Node) liveConn() *Conn {
	n.mu.Lock()
	c := n.conn
	n.mu.Unlock()
	if c != nil && c.isUsable() {
		return c
	}
	return nil
}

// Connect returns the connection to the node, and opens one if necessary. The attempt continues if the caller stops
// waiting.
func (n *Node) Connect(ctx context.Context) (*Conn, error) {
	if c := n.liveConn(); c != nil {
		return c, nil
	}
	n.mu.Lock()
	failed, recent := n.failed, n.remainingPauseLocked() > 0
	n.mu.Unlock()
	if failed != nil && recent {
		return nil, failed
	}
	return n.dialling.Do(ctx, n.t, n.dial)
}

// LimitAfterLookup returns a context for requests to the node. It first begins to connect, and waits for the DNS lookup
// for up to half of the time that ctx has left. A short limit would otherwise blame the node for a slow name server.
func (n *Node) LimitAfterLookup(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	patience := network.LookupTimeout
	if deadline, ok := ctx.Deadline(); ok {
		patience = time.Until(deadline) / 2
	}
	for began := time.Now(); ctx.Err() == nil && time.Since(began) < patience; {
		moment, cancel := context.WithTimeout(ctx, min(askNext, patience))
		_, err := n.Connect(moment)
		cancel()
		if a := n.attempt.Load(); !errs.Is(err, errs.CodeTimeout) || a == nil || a.currentStep() != stepLookup {
			break
		}
	}
	return context.WithTimeout(ctx, limit)
}

// remainingPauseLocked returns for how much longer callers get the last error instead of a new dial.
func (n *Node) remainingPauseLocked() time.Duration {
	if n.elected.Swap(false) || n.t.Certificate.renewedSince(n.failedAt) {
		n.redial.at = time.Time{}
	}
	if !n.refusedAt.IsZero() && n.t.GiveUpRefused > 0 { // A call must not give up because of an old refusal.
		return redialAfter - time.Since(n.failedAt)
	}
	return time.Until(n.redial.at)
}

// crowdedFor returns the rest of the pause if the node seemed crowded.
func (n *Node) crowdedFor() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.redial.crowded == 0 {
		return 0
	}
	return n.remainingPauseLocked()
}

// dial connects to the node, and notes the result.
func (n *Node) dial(ctx context.Context) (*Conn, error) {
	if c := n.liveConn(); c != nil {
		return c, nil
	}
	if n.t.Certificate.hasExpired() {
		n.t.fetchRenewal(ctx) // without a renewal, what follows says what is wrong
	}
	c, refused, err := n.tryAddresses(ctx)
	n.mu.Lock()
	again := n.failed != nil
	n.failed, n.failedAt = err, time.Now()
	if err == nil {
		n.redial = redial{}
	} else {
		n.redial.postponeDial(errs.As(err))
	}
	if !refused {
		n.refusedAt = time.Time{}
	} else if n.refusedAt.IsZero() {
		n.refusedAt = n.failedAt
	}
	n.mu.Unlock()
	switch {
	case err == nil:
		n.t.Log.Info("connected", "node", c.Node)
		if c.Hello.UrgentRenewal() {
			select {
			case n.t.urgent <- struct{}{}:
			default:
			}
		}
	case !again && !errors.Is(ctx.Err(), context.Canceled): // log only the first of several failures in a row
		n.t.Log.Warn("cannot connect", "node", n.ID, "error", err)
	}
	return c, err
}

// tryAddresses tries the addresses one after the other. refused reports whether each has refused the connection.
func (n *Node) tryAddresses(ctx context.Context) (c *Conn, refused bool, err error) {
	n.mu.Lock()
	addresses := slices.Clone(n.addresses)
	n.mu.Unlock()
	var failures []error
	refused = len(addresses) > 0
	for _, address := range addresses {
		if c, err = n.open(ctx, address); err == nil {
			return c, false, nil
		}
		n.moveAddressLast(address)
		failures = append(failures, err)
		failure, ok := errors.AsType[*stepError](err)
		refused = refused && ok && failure.isRefusal()
		if ctx.Err() != nil {
			break
		}
	}
	e := dialError(describeNode(n.ID), n.t.Certificate.leaf(), errors.Join(failures...))
	if n.t.routes.hasSlotMap() && n.t.isStranger(e) {
		e.Retryable = true // The configuration has worked, so the address has probably passed to another server.
	}
	return nil, refused, e
}

// isStranger reports whether a dial has reached a TLS server that is not the client port of any node of the cluster.
func (t *Transport) isStranger(err error) bool {
	if e, ok := errors.AsType[*certificateError](err); ok {
		return e.leaf == nil || t.nodeIn(e.leaf) == ""
	}
	alert, _ := alertOf(err)
	return alert == alertNoProtocol
}

// open connects to the node at one address.
func (n *Node) open(ctx context.Context, address string) (*Conn, error) {
	a := n.t.newAttempt(n.ID, address)
	n.attempt.Store(a)
	c, err := a.open(ctx)
	n.attempt.Store(nil)
	if other, ok := errors.AsType[otherNodeError](err); ok {
		err = cmp.Or(n.t.addIfRestored(ctx, other.node, address), err)
	}
	if err != nil {
		return nil, err
	}
	if c.Hello.Capabilities&wire.NodeCapabilities != wire.NodeCapabilities && !n.t.AnyNodeVersion {
		c.End(errs.ErrClosed)
		return nil, outdatedError(c.Node)
	}
	if n.ID == AnyName {
		n = n.t.routes.learnNode(c.Node, "")
		if n == nil {
			c.End(errs.ErrClosed)
			return nil, errors.New("the client knows too many nodes")
		}
	}
	return n.adoptConn(c)
}

// outdatedError returns the error for a node that lacks a capability. It is retryable, because a node of 0.7.0 also
// lacks some while its cluster starts for the first time.
func outdatedError(node string) error {
	e := errs.FromCode(wire.CodeUnavailable, 0, "node "+node+" is too old for this client, or is still starting")
	e.Hint = errs.ForOldNodes
	return e
}

// adoptConn starts a new connection to the node and returns it. If the client has reached the node in another way
// meanwhile, it closes the new connection and returns that one.
func (n *Node) adoptConn(c *Conn) (*Conn, error) {
	n.keeping.Lock()
	defer n.keeping.Unlock()
	if other := n.liveConn(); other != nil && other.Hello.Incarnation == c.Hello.Incarnation {
		c.End(errs.ErrClosed)
		return other, nil
	}
	if err := n.t.startConn(c); err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conn, n.failed, n.failedAt, n.refusedAt = c, nil, time.Now(), time.Time{}
	n.redial = redial{}
	return c, nil
}

// describeNode returns the words that follow "node" in an error: the node's name, or a description for AnyName.
func describeNode(node string) string {
	if node == AnyName {
		return "at the cluster's address"
	}
	return node
}

// refusingSince returns since when every address of the node has refused connections, or the zero time if that is not
// so. why is the error of the last attempt.
func (n *Node) refusingSince() (since time.Time, why error) {
	if n.liveConn() != nil {
		return time.Time{}, nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.refusedAt, n.failed
}

func (n *Node) isRefusing() bool {
	since, _ := n.refusingSince()
	return !since.IsZero()
}

// moveAddressLast gives the other addresses their turn before one that has failed, even if a dial has time for only
// one.
func (n *Node) moveAddressLast(address string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if i := slices.Index(n.addresses, address); i >= 0 {
		n.addresses = append(slices.Delete(n.addresses, i, i+1), address)
	}
}

// dialError returns the error for a node that cannot be reached by a client with a certificate. It is not retryable if
// one side refused the other. node is the result of describeNode.
func dialError(node string, own *x509.Certificate, err error) *errs.Error {
	var refused *errs.Error
	var certificate *certificateError
	switch {
	case errors.As(err, &refused):
		return refused
	case errors.As(err, &certificate):
		if e := outOfDateError(err, "the certificate of node "+node, certificate.leaf); e != nil {
			return e
		}
		e := errs.New(errs.CodeUnauthenticated, err, "node %s is not trusted", node)
		e.Hint = "Check that the node's address is correct, and that the context specifies the cluster's CA. " +
			"After a change of CAs, a credentials file needs: sealmq service update FILE"
		return e
	}
	switch alert, ok := alertOf(err); {
	case ok && alert == alertNoProtocol:
		e := errs.New(errs.CodeConfig, err, "the address of node %s is not the client port of a node", node)
		e.Hint = "Check the address in the context: it may be the node's peer or operator port"
		return e
	case ok && slices.Contains(certificateAlerts, alert):
		if e := outOfDateError(err, "the client's certificate", own); e != nil {
			return e
		}
		e := errs.New(errs.CodeUnauthenticated, err, "node %s refused the client's certificate", node)
		e.Hint = "Check that the cluster's client CA issued it, and check the clocks of this host and the node"
		if own != nil && len(own.URIs) == 1 && strings.HasPrefix(own.URIs[0].Path, "/monitor/") {
			e.Hint = "A monitor can only read metrics from the operator listener. Connect as a service or an operator"
		}
		return e
	}
	return noConnectionError(node, err)
}

// alertNoProtocol is the TLS alert no_application_protocol. RFC 8446 lists the numbers in section 6.
const alertNoProtocol = 120

// certificateAlerts are the TLS alerts about the client's certificate: bad_certificate to certificate_unknown,
// unknown_ca, access_denied and certificate_required.
var certificateAlerts = []uint64{42, 43, 44, 45, 46, 48, 49, 116}

// isFailing reports whether the last dial failed, and did so recently.
func (n *Node) isFailing() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.failed != nil && time.Since(n.failedAt) < handshakeTimeout
}

// hedgeAfter returns how long to wait before a second, parallel attempt that involves the node. That is the usual time,
// unless the node is failing, or is slow to finish a handshake that it has answered: thousands of clients would then
// add work to a cluster that is already overloaded. A refused connection is no sign of overload.
func (n *Node) hedgeAfter(usual time.Duration) time.Duration {
	if a := n.attempt.Load(); a != nil && a.currentStep() == stepHello || n.isFailing() && !n.isRefusing() {
		return hedgeFailingAfter
	}
	return usual
}

// wasLost reports whether the client has wanted a connection to the node, and has none.
func (n *Node) wasLost() bool {
	n.mu.Lock()
	tried := !n.failedAt.IsZero()
	n.mu.Unlock()
	return tried && n.liveConn() == nil
}

// addIfRestored adds a node that was found at another node's address, if it belongs to a restored cluster. Such a
// cluster may have other names at the same addresses. It returns the error if that node cannot be asked.
func (t *Transport) addIfRestored(ctx context.Context, node, address string) error {
	conn, err := t.newAttempt(node, address).open(ctx)
	if err != nil {
		return err
	}
	conn.End(errs.ErrClosed)
	if !wire.RestoredAt(conn.Hello.Incarnation).IsZero() {
		t.routes.learnNode(node, address)
	}
	return nil
}
