package transport

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// redialAfter is how long after a failed attempt the node is not dialled again. Callers get the last error instead.
const redialAfter = 50 * time.Millisecond

// redialMost is what that time grows to while a node turns the client away after the handshake, which is costly for
// both. A restored cluster may do so for hours, to all its clients.
const redialMost = 5 * time.Second

// A node closes connections during the handshake if thousands of clients come at once. The time before the next dial
// is then random, up to a bound that doubles from crowdedFirst to crowdedMost.
const crowdedFirst, crowdedMost = 500 * time.Millisecond, 4 * time.Second

// hedgeFailingAfter is the result of hedgeAfter for a failing node. Each node that hangs can cost that much.
const hedgeFailingAfter = 2 * time.Second

// maxAddresses limits how many addresses the client remembers for a node, including those that other nodes hinted at.
const maxAddresses = 4

// Node is one node of the cluster, with the connection to it if there is one.
type Node struct {
	t          *Transport
	ID         string // AnyName for the cluster's own address, which never has a connection of its own
	configured bool   // guarded by the lock of the routes

	elected  atomic.Bool // it has won an election since the last dial, so a crowded pause ends
	dialling Flight[*Conn]
	keeping  sync.Mutex // held while a new connection is started; taken before mu

	mu           sync.Mutex
	addresses    []string // the one that worked last comes first
	conn         *Conn
	failed       error
	failedAt     time.Time
	pause        time.Duration // after failedAt, before the next dial
	crowded      time.Duration // the bound for pause; zero unless the node closed the last connection in the handshake
	turnedAwayAt time.Time     // since when the node turns the client away; zero if it did not the last time
	refusedAt    time.Time     // since when every address has refused connections; zero if one did not the last time
}

// suggest adds an address. It is trusted only once the server there has shown a certificate that names the node.
func (n *Node) suggest(address string) {
	if address == "" {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if !slices.Contains(n.addresses, address) {
		n.addresses = append(n.addresses[:min(len(n.addresses), maxAddresses-1)], address)
	}
}

// live returns the connection if it takes requests, else nil.
func (n *Node) live() *Conn {
	n.mu.Lock()
	c := n.conn
	n.mu.Unlock()
	if c != nil && c.usable() {
		return c
	}
	return nil
}

// Connect returns the connection to the node, and opens one if necessary. The attempt continues if the caller stops
// waiting.
func (n *Node) Connect(ctx context.Context) (*Conn, error) {
	if c := n.live(); c != nil {
		return c, nil
	}
	n.mu.Lock()
	failed := n.failed
	recent := time.Since(n.failedAt) < n.pause && !n.t.Certificate.renewedSince(n.failedAt)
	if n.elected.Swap(false) && n.crowded > 0 { // a proxy closes connections in the same way while its node is down
		recent, n.pause = false, 0
	}
	n.mu.Unlock()
	if failed != nil && recent {
		return nil, failed
	}
	return n.dialling.Do(ctx, n.t, n.dial)
}

// dial tries the addresses one after the other.
func (n *Node) dial(ctx context.Context) (*Conn, error) {
	if c := n.live(); c != nil {
		return c, nil
	}
	n.mu.Lock()
	addresses := slices.Clone(n.addresses)
	n.mu.Unlock()
	var c *Conn
	var failures []error
	refused := 0
	if n.t.Certificate.ended() {
		n.t.fetchRenewal(ctx) // without a renewal, what follows says what is wrong
	}
	for _, address := range addresses {
		var err error
		if c, err = n.open(ctx, address); err == nil {
			n.works(address)
			break
		}
		failures = append(failures, fmt.Errorf("%s: %w", address, err))
		if errors.As(err, new(*refusedError)) {
			refused++
		}
	}
	var err error
	if c == nil {
		err = dialError(called(n.ID), n.t.Certificate.leaf(), errors.Join(failures...))
	}
	n.mu.Lock()
	again := n.failed != nil
	n.failed, n.failedAt = err, time.Now()
	n.pause = n.nextPause()
	if refused == 0 || refused < len(addresses) {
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

// nextPause returns how long not to dial after the attempt that has just ended. The caller holds the lock.
func (n *Node) nextPause() time.Duration {
	crowded, since := n.crowded, cmp.Or(n.turnedAwayAt, n.failedAt)
	n.crowded, n.turnedAwayAt = 0, time.Time{}
	switch {
	case errs.Is(n.failed, errs.CodeUnavailable), errors.Is(n.failed, errs.ErrRestored):
		n.turnedAwayAt = since
		return min(max(n.failedAt.Sub(since)/2, redialAfter), redialMost)
	case errors.As(n.failed, new(*closedError)):
		n.crowded = min(max(2*crowded, crowdedFirst), crowdedMost)
		return n.crowded/4 + rand.N(n.crowded*3/4)
	}
	return redialAfter
}

// open connects to the node at one address.
func (n *Node) open(ctx context.Context, address string) (*Conn, error) {
	c, err := n.t.openConn(ctx, n.ID, address)
	if err != nil {
		return nil, n.findSuccessor(ctx, address, err)
	}
	if n.ID == AnyName {
		if n = n.t.routes.node(c.Node, ""); n == nil {
			c.End(errs.ErrClosed)
			return nil, errors.New("the client knows too many nodes")
		}
	}
	return n.keep(c)
}

// keep starts a new connection to the node and returns it. If the client has reached the node in another way meanwhile,
// it closes the new connection and returns that one.
func (n *Node) keep(c *Conn) (*Conn, error) {
	n.keeping.Lock()
	defer n.keeping.Unlock()
	if other := n.live(); other != nil && other.Hello.Incarnation == c.Hello.Incarnation {
		c.End(errs.ErrClosed)
		return other, nil
	}
	if err := n.t.connected(c); err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conn, n.failed, n.failedAt, n.refusedAt = c, nil, time.Now(), time.Time{}
	return c, nil
}

// called returns what follows the word "node" in an error.
func called(node string) string {
	if node == AnyName {
		return "at the cluster's address"
	}
	return node
}

// refuses returns since when every address of the node has refused connections, or the zero time if that is not so. why
// is the error of the last attempt.
func (n *Node) refuses() (since time.Time, why error) {
	if n.live() != nil {
		return time.Time{}, nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.refusedAt, n.failed
}

func (n *Node) refusing() bool {
	since, _ := n.refuses()
	return !since.IsZero()
}

func (n *Node) works(address string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	i := slices.Index(n.addresses, address)
	if i > 0 {
		n.addresses = slices.Insert(slices.Delete(n.addresses, i, i+1), 0, address)
	}
}

// dialError returns the error for a node that cannot be reached by a client with a certificate. It is not retryable if
// one side refused the other. node is the result of called.
func dialError(node string, own *x509.Certificate, err error) *errs.Error {
	var refused *errs.Error
	var certificate *certificateError
	switch {
	case errors.As(err, &refused):
		return refused
	case errors.As(err, &certificate):
		if e := outOfDate(err, "the certificate of node "+node, certificate.leaf); e != nil {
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
		if e := outOfDate(err, "the client's certificate", own); e != nil {
			return e
		}
		e := errs.New(errs.CodeUnauthenticated, err, "node %s refused the client's certificate", node)
		e.Hint = "Check that the cluster's client CA issued it, and check the clocks of this host and the node"
		if own != nil && len(own.URIs) == 1 && strings.HasPrefix(own.URIs[0].Path, "/monitor/") {
			e.Hint = "A monitor can only read metrics from the operator listener. Connect as a service or an operator"
		} else if own != nil && len(own.URIs) == 1 && strings.HasPrefix(own.URIs[0].Path, "/viewer/") {
			e.Hint = "Nodes of version 0.3.0 refuse viewers. Otherwise check the certificate's CA, and the clocks"
		}
		return e
	}
	return errs.Unreachable(err, "no connection to node %s", node)
}

// alertNoProtocol is the TLS alert no_application_protocol. RFC 8446 lists the numbers in section 6.
const alertNoProtocol = 120

// certificateAlerts are the TLS alerts about the client's certificate: bad_certificate to certificate_unknown,
// unknown_ca, access_denied and certificate_required.
var certificateAlerts = []uint64{42, 43, 44, 45, 46, 48, 49, 116}

// failing reports whether the last dial failed, and did so recently.
func (n *Node) failing() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.failed != nil && time.Since(n.failedAt) < handshakeTimeout
}

// hedgeAfter returns how long to wait before a second, parallel attempt that involves the node. That is the usual time,
// unless the node is failing: thousands of clients would then add work to a cluster that is already overloaded. A
// refused connection is no sign of overload.
func (n *Node) hedgeAfter(usual time.Duration) time.Duration {
	if n.failing() && !n.refusing() {
		return hedgeFailingAfter
	}
	return usual
}

// wasLost reports whether the client has wanted a connection to the node, and has none.
func (n *Node) wasLost() bool {
	n.mu.Lock()
	tried := !n.failedAt.IsZero()
	n.mu.Unlock()
	return tried && n.live() == nil
}

// findSuccessor looks into why an address of the node could not be used. The nodes of a restored cluster may have other
// names at the same addresses: such a node is added under the name in its certificate, and the error becomes one that
// passes. It also passes if the node was removed, so that its address is free for another one. Otherwise, another name
// is a mistake.
func (n *Node) findSuccessor(ctx context.Context, address string, err error) error {
	var other otherNodeError
	if !errors.As(err, &other) {
		return err
	}
	if wire.RestoredAt(n.t.Incarnation()).IsZero() {
		if n.t.routes.isRemoved(n.ID) {
			return errs.Unreachable(err, "node %s was removed", n.ID)
		}
		conn, refused := n.t.openConn(ctx, other.node, address)
		if refused != nil {
			return refused // it may not be open yet
		}
		conn.End(errs.ErrClosed)
		if wire.RestoredAt(conn.Hello.Incarnation).IsZero() {
			return err
		}
	}
	n.t.routes.node(other.node, address)
	return errs.Unreachable(errs.ErrRestored, "node %s responded at the address of node %s", other.node, n.ID)
}
