package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/fixture"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/test/sim/simnet"
	"github.com/sealmq/sealmq/wire"
)

func TestServerMustProveItsName(t *testing.T) {
	f := newFake(t, 2)
	other := newFake(t, 1)
	good := f.options(t, "alice")
	tests := map[string]struct {
		change func(*Options)
		code   Code
	}{
		"a service's certificate": {func(*Options) { f.setCertificate(f.ca.Issue("svc/n1")) }, CodeUnauthenticated},
		"another authority":       {func(o *Options) { o.CA = other.ca.Pool }, CodeUnauthenticated},
		"another cluster's node": {func(*Options) {
			f.setCertificate(other.ca.Issue("node/n1"))
		}, CodeUnauthenticated},
		"another cluster": {func(o *Options) { o.Cluster = strings.Repeat("ab", 16) }, CodeUnauthenticated},
	}
	configs := []*tls.Config{f.nodes["n1"].config, f.nodes["n2"].config}
	for name, tt := range tests {
		o := good
		tt.change(&o)
		c, err := Connect(context.Background(), o)
		if err == nil {
			c.Close()
		}
		if e := asErrorOrNil(err); e == nil || e.Code != tt.code || e.Retryable || e.Outcome != Definite {
			t.Errorf("%s: %v", name, err)
		}
		f.nodes["n1"].config, f.nodes["n2"].config = configs[0], configs[1]
	}
}

// setCertificate gives every node the same certificate.
func (f *fakeCluster) setCertificate(pair tls.Certificate) {
	for _, n := range f.nodes {
		config := n.config.Clone()
		config.Certificates = []tls.Certificate{pair}
		n.config = config
	}
}

func TestClientMustBeKnown(t *testing.T) {
	f := startFake(t, 1, true)
	o := f.options(t, "alice")
	pair := fixture.NewCA(f.id).Issue("svc/alice")
	o.Certificate = &pair
	_, err := Connect(context.Background(), o)
	if e := asErrorOrNil(err); e == nil || e.Code != CodeUnauthenticated || e.Retryable {
		t.Errorf("%v", err)
	}
}

// A hint counts only if the node at the address proves to be the one that the hint names.
func TestHintedAddressMustProveItself(t *testing.T) {
	f := newFake(t, 2)
	alice, bob := pair(t, f)
	f.lead("n2")
	elsewhere := newFake(t, 1)
	elsewhere.nodes["n1"].address = "evil:1"
	var dialled atomic.Int32
	alice.transport.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		if address == "evil:1" {
			dialled.Add(1)
			return elsewhere.dial(ctx, address)
		}
		return f.dial(ctx, address)
	}
	var sends atomic.Int32
	f.onRequest(func(r *fakeRequest) fault {
		if r.t == wire.TypeSend && sends.Add(1) == 1 {
			return fault{failure: &wire.Failure{
				Code: wire.CodeNotLeader, Leader: wire.Leader{Node: "n9", Address: "evil:1"},
			}}
		}
		return fault{}
	})
	mustSend(t, alice, "box", "x")
	if dialled.Load() == 0 {
		t.Error("the hint was never followed: nothing was put to the test")
	}
	elsewhere.mu.Lock()
	defer elsewhere.mu.Unlock()
	if len(elsewhere.observed) != 0 {
		t.Error("a request went to a node that could not prove its name")
	}
	_ = bob
}

func TestNotANode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		simnet.New(t, simnet.Options{})
		l, err := network.Listen("127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				c.Write([]byte("HTTP/1.1 400 Bad Request\r\n\r\n"))
				c.Close()
			}
		}()
		f := newFake(t, 1)
		o := f.options(t, "alice")
		o.Nodes, o.Dial = map[string]string{"n1": l.Addr().String()}, nil
		ctx, stop := context.WithTimeout(context.Background(), 300*time.Millisecond)
		defer stop()
		_, err = Connect(ctx, o)
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "no connection to node n1") {
			t.Errorf("%v", err)
		}
		l.Close()
		<-done
	})
}

// A node that sends a GoAway answers the requests that it has. The rest goes to another node.
func TestGoAway(t *testing.T) {
	f := newFake(t, 2)
	alice, bob := pair(t, f)
	s := alice.Sender("box")
	var sends atomic.Int32
	f.onRequest(func(r *fakeRequest) fault {
		if r.t == wire.TypeSend && sends.Add(1)%5 == 0 {
			f.lead([]string{"n1", "n2"}[sends.Load()/5%2])
			f.mu.Lock()
			for c := range r.node.conns {
				c.answer(0, &wire.GoAway{Code: wire.CodeShuttingDown})
			}
			f.mu.Unlock()
		}
		return fault{}
	})
	for range 200 {
		if _, err := s.Send(t.Context(), []byte("x")).Wait(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if m, err := bob.ShowMailbox(t.Context(), "box"); err != nil || m.Ready != 200 {
		t.Errorf("%d messages, %v", m.Ready, err)
	}
}

// The client notices a node that stops answering without closing its connection, and does so soon if another node leads
// in its place.
func TestSilentNodeIsFoundOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 2)
		alice, bob := pair(t, f)
		f.lead("n1")
		mustSend(t, alice, "box", "1")
		f.onRequest(func(r *fakeRequest) fault { return fault{silent: r.node.id == "n1"} })
		time.AfterFunc(time.Second, func() { f.lead("n2") })
		time.Sleep(2 * time.Second)
		began := time.Now()
		if _, err := alice.Send(t.Context(), "box", []byte("2")); err != nil {
			t.Fatal(err)
		}
		if d := time.Since(began); d > transport.AskAfter+transport.SuspectAfter+2*time.Second {
			t.Errorf("it took %v", d)
		}
		_ = bob
	})
}

// A silent node may only be slow: as long as no other node leads in its place, the client waits for the whole timeout.
func TestSlowLeaderIsNotLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 2)
		alice, _ := pair(t, f)
		f.lead("n1")
		mustSend(t, alice, "box", "1")
		f.onRequest(nth(wire.TypeSend, 1, fault{silent: true}))
		began := time.Now()
		mustSend(t, alice, "box", "2")
		if d := time.Since(began); d < transport.AnswerTimeout || d > transport.AnswerTimeout+3*time.Second {
			t.Errorf("it was left after %v", d)
		}
	})
}

// An idle connection stays open, and the client keeps checking it.
func TestIdleConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		f.limits.IdleMillis = 20_000
		alice, _ := pair(t, f)
		time.Sleep(10 * time.Minute)
		mustSend(t, alice, "box", "x")
		f.mu.Lock()
		conns := len(f.nodes["n1"].conns)
		pings := 0
		for _, o := range f.observed {
			if o.message.Type() == wire.TypePing {
				pings++
			}
		}
		f.mu.Unlock()
		if conns != 2 || pings < 60 || pings > 300 {
			t.Errorf("%d connections, %d pings in ten minutes", conns, pings)
		}
	})
}

// A node may send pings, too, and numbers them independently of the client's requests.
func TestNodeAsks(t *testing.T) {
	f := newFake(t, 1)
	alice, bob := pair(t, f)
	mustSend(t, alice, "box", "1")
	f.mu.Lock()
	for c := range f.nodes["n1"].conns {
		for id := range uint32(20) {
			c.answer(id+1, &wire.Ping{})
		}
	}
	f.mu.Unlock()
	waitFor(t, func() bool { return len(taken[*wire.Pong](f)) == 40 })
	mustSend(t, alice, "box", "2")
	if m, err := bob.ShowMailbox(t.Context(), "box"); err != nil || m.Ready != 2 {
		t.Errorf("%+v, %v", m, err)
	}
}

// The requests and bytes under way stay within what a node allows.
func TestInFlightLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		f.limits.InFlightRequests = transport.SpareRequests + 4
		alice, bob := f.client(t, "alice"), f.client(t, "bob")
		var names []string
		for i := range 20 {
			names = append(names, strings.Repeat("x", i+1))
			mustCreate(t, bob, names[i])
		}
		node, _ := alice.transport.AnyNode(t.Context())
		var most atomic.Int32
		var noting sync.Mutex
		f.onRequest(func(r *fakeRequest) fault {
			time.Sleep(time.Millisecond) // The client sends all that it may meanwhile.
			noting.Lock()
			defer noting.Unlock()
			most.Store(max(most.Load(), int32(node.Pending())))
			return fault{}
		})
		for round := range 20 {
			for _, name := range names {
				box, _ := alice.mailbox(name)
				box.sharedSender().Send(t.Context(), []byte{byte(round)})
			}
		}
		for _, name := range names {
			box, _ := alice.mailbox(name)
			if err := box.sharedSender().Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if n := most.Load(); n > 5 || n < 2 {
			t.Errorf("%d requests were under way, with room for 4 and one more", n)
		}
	})
}

// A leader whose host hangs is left within four seconds, whether the client is connected to it or tries to connect.
func TestHungLeaderIsLeft(t *testing.T) {
	for _, connected := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake(t, 2)
			alice, _ := pair(t, f)
			f.lead("n1")
			mustSend(t, alice, "box", "1")
			f.onRequest(func(r *fakeRequest) fault { return fault{silent: r.node.id == "n1"} })
			if !connected {
				synctest.Wait()
				hung, live := f.nodes["n1"].address,
					surely(alice.transport.LeaderOf(t.Context(), transport.ControlGroup))
				alice.transport.Dial = func(ctx context.Context, address string) (net.Conn, error) {
					if address == hung {
						<-ctx.Done()
						return nil, ctx.Err()
					}
					return f.dial(ctx, address)
				}
				live.End(errs.ErrNotSent)
			}
			time.AfterFunc(2*time.Second, func() { f.lead("n2") })
			began := time.Now()
			if mustSend(t, alice, "box", "2"); time.Since(began) > 3500*time.Millisecond {
				t.Errorf("connected %v: it took %v", connected, time.Since(began))
			}
		})
	}
}

// That a certificate has expired stands first in the error, whoever showed it, and so does a clock that is behind.
func TestCertificateOutOfDate(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	for _, tt := range []struct {
		name, says, hint string
		begin, end       time.Duration
		node             bool
	}{
		{"client, ended", "the client's certificate expired on ", "sealmq renew", -2 * day, -day, false},
		{"client, too early", "the client's certificate is not valid yet", "clock", day, 2 * day, false},
		{"node, ended", "the certificate of node n1 expired on ", "sealmq renew", -2 * day, -day, true},
		{"node, too early", "the certificate of node n1 is not valid yet", "clock", day, 2 * day, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := startFake(t, 1, !tt.node) // over a pipe, a node cannot refuse a client that is writing
			o := f.options(t, "alice")
			if tt.node {
				f.setCertificate(f.ca.IssueFor("node/n1", now.Add(tt.begin), now.Add(tt.end)))
			} else {
				certificate := f.ca.IssueFor("svc/alice", now.Add(tt.begin), now.Add(tt.end))
				o.Certificate = &certificate
			}
			_, err := Connect(context.Background(), o)
			if !errs.Is(err, CodeUnauthenticated) || !strings.HasPrefix(err.Error(), "unauthenticated: "+tt.says) ||
				!strings.Contains(errs.As(err).Hint, tt.hint) {
				t.Errorf("%v, hint %q", err, errs.As(err).Hint)
			}
		})
	}
}

// A client warns in time that its certificate ends. One that is meant to be short is no reason for a warning at first.
func TestCertificateEndsSoon(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	for _, tt := range []struct {
		begin, end time.Duration
		soon       bool
	}{
		{-300 * day, 65 * day, false},
		{-306 * day, 59 * day, true},
		{-time.Hour, 30 * day, false},
		{-21 * day, 9 * day, true},
	} {
		f := newFake(t, 1)
		o := f.options(t, "alice")
		certificate := f.ca.IssueFor("svc/alice", now.Add(tt.begin), now.Add(tt.end), f.home.Unit())
		o.Certificate = &certificate
		var log bytes.Buffer
		o.Logger = slog.New(slog.NewTextHandler(&log, nil))
		c := connect(t, o)
		if at, soon := c.CertificateEnds(); soon != tt.soon || at.Sub(now.Add(tt.end)).Abs() > time.Second {
			t.Errorf("%v to %v: ends at %v, soon %v", tt.begin, tt.end, at, soon)
		}
		c.Close() // it logs nothing any more
		if strings.Contains(log.String(), "certificate expires soon") != tt.soon {
			t.Errorf("%v to %v: %s", tt.begin, tt.end, &log)
		}
	}
}

func TestGetCertificate(t *testing.T) {
	f := newFake(t, 1)
	o := f.options(t, "alice")
	var current atomic.Pointer[tls.Certificate]
	o.Certificate, o.GetCertificate = nil, func() (*tls.Certificate, error) { return current.Load(), nil }
	if _, err := Connect(t.Context(), o); !errs.Is(err, CodeConfig) {
		t.Errorf("without a first certificate: %v", err)
	}
	current.Store(new(f.ca.Issue("svc/alice", f.home.Unit())))
	c := connect(t, o)
	for _, next := range []*tls.Certificate{new(f.ca.Issue("svc/renewed", f.home.Unit())), nil} {
		current.Store(next)
		surely(c.transport.AnyNode(t.Context())).End(errs.ErrConnLost)
		if _, err := admin.New(c).Status(t.Context()); err != nil || c.Principal() != "renewed" {
			t.Errorf("connected as %s, %v", c.Principal(), err)
		}
	}
}

// Connecting to a cluster where nothing listens fails with CodeUnreachable, even if the time for it runs out first.
func TestConnectingSaysThatNobodyIsThere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		f.setDown("n1", true)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if _, err := Connect(ctx, f.options(t, "alice")); !errs.Is(err, CodeUnreachable) {
			t.Errorf("%v", err)
		}
	})
}

// A node that has no room for more handshakes closes new connections. Its clients must not come back at once.
func TestCrowdedNodeIsDialledRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		o := f.options(t, "alice")
		var dials atomic.Int64
		crowdedUntil := time.Now().Add(20 * time.Second)
		o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if time.Now().After(crowdedUntil) {
				return f.dial(ctx, address)
			}
			dials.Add(1)
			return closingConn(), nil
		}
		connect(t, o)
		if n, late := dials.Load(), time.Since(crowdedUntil); n > 24 || late > 5*time.Second {
			t.Errorf("the client dialled %d times in 20 s, and connected %v after that", n, late)
		}
	})
}

// A proxy closes connections while its node is down. That must not delay the client once the node leads.
func TestElectedNodeIsDialledAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 2)
		f.lead("n1")
		o := f.options(t, "alice")
		var down atomic.Bool
		o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if address != f.nodes["n2"].address || !down.Load() {
				return f.dial(ctx, address)
			}
			return closingConn(), nil
		}
		down.Store(true)
		c := connect(t, o)
		mustCreate(t, c, "box")
		nodes := c.transport.KnownNodes()
		n2 := nodes[slices.IndexFunc(nodes, func(n *transport.Node) bool { return n.ID == "n2" })]
		for range 5 {
			time.Sleep(4 * time.Second)
			if _, err := n2.Connect(t.Context()); err == nil {
				t.Fatal("n2 is not down")
			}
		}
		down.Store(false)
		f.lead("n2")
		f.mu.Lock()
		f.elections++
		f.mu.Unlock()
		began := time.Now()
		if mustSend(t, c, "box", "1"); time.Since(began) > 500*time.Millisecond {
			t.Errorf("the send took %v", time.Since(began))
		}
	})
}

// closingConn returns a connection whose other end closes it when the handshake begins.
func closingConn() net.Conn {
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		_, _ = far.Read(make([]byte, 16<<10))
	}()
	return near
}

// While the leader is overloaded, its clients must not keep the other nodes busy with questions. They must still notice
// if another node takes over.
func TestFailingLeaderIsAskedAboutRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 2)
		alice, _ := pair(t, f)
		f.lead("n1")
		mustSend(t, alice, "box", "1")
		synctest.Wait()
		live := surely(alice.transport.LeaderOf(t.Context(), transport.ControlGroup))
		alice.transport.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if address == f.nodes["n1"].address {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return f.dial(ctx, address)
		}
		live.End(errs.ErrNotSent)
		sent := alice.Sender("box").Send(t.Context(), []byte("2"))
		time.Sleep(6 * time.Second) // the first dial has failed
		before := len(taken[*wire.SlotMap](f))
		time.Sleep(10 * time.Second)
		if n := len(taken[*wire.SlotMap](f)) - before; n > 10 {
			t.Errorf("the client asked %d times in 10 s", n)
		}
		f.lead("n2")
		began := time.Now()
		if _, err := sent.Wait(t.Context()); err != nil || time.Since(began) > 2500*time.Millisecond {
			t.Errorf("the send ended %v after the election: %v", time.Since(began), err)
		}
	})
}

// A slow answer is no reason to dial a node that has just timed out, but a node that hangs is.
func TestFailingNodeIsAskedLate(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake(t, 2)
			f.lead("n1")
			f.setDown("n2", true)
			o := f.options(t, "alice")
			o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := f.dial(ctx, address)
				if err != nil {
					err = context.DeadlineExceeded
				}
				return conn, err
			}
			c := connect(t, o)
			n2 := c.transport.KnownNodes()[1]
			if _, err := n2.Connect(t.Context()); err == nil {
				t.Fatal("n2 is not down")
			}
			f.setDown("n2", false)
			var asked atomic.Bool
			f.onRequest(func(r *fakeRequest) fault {
				if r.node.id == "n2" {
					asked.Store(true)
					return fault{}
				}
				time.Sleep(time.Second)
				return fault{silent: hangs}
			})
			began := time.Now()
			err := c.transport.Refresh(t.Context())
			if took := time.Since(began); err != nil || asked.Load() != hangs || took > 2*time.Second {
				t.Errorf("n1 hangs: %v, n2 was asked: %v, took %v: %v", hangs, asked.Load(), took, err)
			}
			f.onRequest(func(*fakeRequest) fault { return fault{} })
			time.Sleep(2 * time.Second)
		})
	}
}

// A member that was down for a moment must not wait behind a removed node, whose address may hang.
func TestRecoveredNodeComesBeforeRemovedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		o := f.options(t, "alice")
		o.Nodes["n9"] = "n9:7420"
		o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if address == "n9:7420" {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return f.dial(ctx, address)
		}
		c := connect(t, o)
		time.Sleep(time.Minute)
		n1 := c.transport.KnownNodes()[0]
		f.setDown("n1", true)
		synctest.Wait()
		if _, err := n1.Connect(t.Context()); err == nil {
			t.Fatal("n1 is not down")
		}
		f.setDown("n1", false)
		time.Sleep(100 * time.Millisecond)
		began := time.Now()
		if _, err := c.transport.AnyNode(t.Context()); err != nil || time.Since(began) > time.Second {
			t.Errorf("connecting took %v: %v", time.Since(began), err)
		}
	})
}

// One address hangs, and the other nodes refuse connections for a moment.
func TestHungAddressDoesNotProlongShortOutage(t *testing.T) {
	for name, use := range map[string]func(*testing.T, *Client){
		"the leader": func(t *testing.T, c *Client) { mustSend(t, c, "box", "2") },
		"any node": func(t *testing.T, c *Client) {
			if _, err := c.transport.AnyNode(t.Context()); err != nil {
				t.Error(err)
			}
		},
	} {
		for range 10 { // The order of the nodes is random.
			synctest.Test(t, func(t *testing.T) {
				f := newFake(t, 3)
				pair(t, f)
				f.lead("n1")
				o := f.options(t, "alice")
				o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
					if address == "n3:7420" {
						<-ctx.Done()
						return nil, ctx.Err()
					}
					return f.dial(ctx, address)
				}
				c := connect(t, o)
				mustSend(t, c, "box", "1")
				time.Sleep(time.Minute)
				for _, node := range []string{"n1", "n2"} {
					f.setDown(node, true)
					time.AfterFunc(300*time.Millisecond, func() { f.setDown(node, false) })
				}
				synctest.Wait()
				began := time.Now()
				if use(t, c); time.Since(began) > time.Second {
					t.Errorf("reaching %s took %v", name, time.Since(began))
				}
			})
		}
	}
}
