package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http/httptrace"
	"os"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/wire"
)

const (
	// handshakeTimeout is how long a server may take to show its certificate. It then has AnswerTimeout for the rest of
	// the handshake and the hello: the node is alive, and a new attempt would only add to its load.
	handshakeTimeout = 5 * time.Second
	// dialTimeout limits the attempts at all addresses of a node. It leaves the first address its full time.
	dialTimeout = network.LookupTimeout + 2*network.ConnectTimeout + handshakeTimeout + AnswerTimeout
)

// A step is a part of connecting to a node.
type step int32

const (
	stepConnect step = iota
	stepLookup
	stepHandshake
	stepHello // begins when the server has shown the node's certificate
)

// An attempt opens one connection at one address. Other goroutines may ask how far it has got.
type attempt struct {
	t             *Transport
	node, address string
	reached       atomic.Int32
}

func (t *Transport) newAttempt(node, address string) *attempt {
	return &attempt{t: t, node: node, address: address}
}

func (a *attempt) setStep(s step) { a.reached.Store(int32(s)) }

func (a *attempt) currentStep() step { return step(a.reached.Load()) }

// blameStep attributes an error to the present step.
func (a *attempt) blameStep(err error) *stepError { return &stepError{a.currentStep(), a.address, err} }

// open connects to the node and says hello.
func (a *attempt) open(ctx context.Context) (*Conn, error) {
	c := &Conn{lookEvery: a.t.LookEvery, wake: make(chan struct{}, 1), dead: make(chan struct{})}
	err := a.run(ctx, a.t.tlsConfig(a.node), func(tc *tlsConn) error {
		c.Node, c.tls = a.t.nodeIn(tc.ConnectionState().PeerCertificates[0]), tc
		c.lastRead.born, c.lastLook.born = time.Now(), time.Now()
		c.frames = wire.NewFrameReader(activityReader{tc, &c.lastRead})
		return c.sayHello(&a.t.Config)
	})
	if err != nil {
		return nil, err
	}
	return c, nil
}

// run dials, completes the TLS handshake, and calls exchange for the first request. If it fails, it closes the
// connection and returns a *stepError.
func (a *attempt) run(ctx context.Context, config *tls.Config, exchange func(*tlsConn) error) error {
	raw, err := a.dial(ctx)
	if err != nil {
		return a.blameStep(err)
	}
	a.setStep(stepHandshake)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := time.AfterFunc(handshakeTimeout, func() { cancel(os.ErrDeadlineExceeded) })
	defer late.Stop()
	verify := config.VerifyConnection
	config.VerifyConnection = func(cs tls.ConnectionState) error {
		late.Reset(AnswerTimeout)
		err := verify(cs)
		if err == nil {
			a.setStep(stepHello)
		}
		return err
	}
	stop := context.AfterFunc(ctx, func() { raw.Close() })
	gather := &gatherConn{Conn: raw}
	conn := &tlsConn{tls.Client(gather, config), gather}
	if err = conn.Handshake(); err == nil {
		gather.startGathering()
		err = exchange(conn)
	} else if errors.As(err, new(tls.RecordHeaderError)) {
		err = fmt.Errorf("the server does not use TLS: %w", err)
	}
	if !stop() {
		err = context.Cause(ctx)
	}
	if err != nil {
		raw.Close()
		return a.blameStep(err)
	}
	return nil
}

// dial opens the connection below TLS.
func (a *attempt) dial(ctx context.Context) (raw net.Conn, err error) {
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{ // Package net reports its lookups only in this way.
		DNSStart: func(httptrace.DNSStartInfo) { a.reached.CompareAndSwap(int32(stepConnect), int32(stepLookup)) },
		DNSDone:  func(httptrace.DNSDoneInfo) { a.reached.CompareAndSwap(int32(stepLookup), int32(stepConnect)) },
	})
	if a.t.Dial == nil {
		raw, err = network.Dial(ctx, a.address)
	} else {
		raw, err = a.dialCustom(ctx)
	}
	if errors.As(err, new(*net.DNSError)) {
		a.setStep(stepLookup)
	}
	return raw, err
}

// dialCustom calls the program's own dialer, which has one deadline for the lookup and the connection. It gets a long
// deadline only after a lookup has missed the short one, so that a host that is gone does not cost that much.
func (a *attempt) dialCustom(ctx context.Context) (net.Conn, error) {
	short, cancel := context.WithTimeout(ctx, network.ConnectTimeout)
	defer cancel()
	raw, err := a.t.Dial(short, a.address)
	if lookup, ok := errors.AsType[*net.DNSError](err); !ok || !lookup.IsTimeout {
		return raw, err
	}
	long, cancel := context.WithTimeout(ctx, network.LookupTimeout+network.ConnectTimeout)
	defer cancel()
	return a.t.Dial(long, a.address)
}
