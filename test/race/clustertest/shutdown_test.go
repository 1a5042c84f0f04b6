package clustertest

import (
	"context"
	"errors"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/sys/network"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// TestShutdownAnswersWhatIsInFlight checks that a node that shuts down answers every request that it has taken and
// refuses new ones before it closes the connection.
func TestShutdownAnswersWhatIsInFlight(t *testing.T) { Simulate(t, testShutdownAnswersWhatIsInFlight) }

func testShutdownAnswersWhatIsInFlight(t *testing.T) {
	c := StartCluster(t, 1, 1, nil)
	box := c.Owned(t, "inflight", "inflight.box")
	conn := c.Leading(t, "inflight", "inflight.box")
	s := NewSender(box)
	open := map[uint32]bool{}
	for range 200 {
		open[conn.Request(s.Batch(Sealed(2000)))] = true
	}
	waiting := Pull(box)
	waiting.WaitMillis, waiting.EpochLow, waiting.EpochHigh = 60_000, 9, 9
	open[conn.Request(waiting)] = true
	open[conn.Request(&wire.Subscribe{Mailbox: box, EpochLow: 9, EpochHigh: 9, CreditMessages: 1,
		CreditBytes: 1})] = true
	conn.Call(&wire.Ping{}) // when this is answered, the node has taken all requests before it
	if err := c.Stop("n1"); err != nil {
		t.Error(err)
	}
	next := func() (f Frame, err error) {
		if len(conn.Early) == 0 {
			return conn.Read()
		}
		f, conn.Early = conn.Early[0], conn.Early[1:]
		return f, nil
	}
	stored, away := 0, false
	for {
		f, err := next()
		if err != nil {
			if !IsEnd(err) {
				t.Error(err)
			}
			break
		}
		if g, ok := f.Message.(*wire.GoAway); ok {
			away = g.Code == wire.CodeShuttingDown
			continue
		}
		if !open[f.Request] {
			t.Errorf("request %d was answered twice, or never made", f.Request)
		}
		delete(open, f.Request)
		switch m := f.Message.(type) {
		case *wire.SendReply:
			Results(t, m, wire.CodeOK)
			stored++
		case *wire.Failure:
			if m.Code.Outcome() != wire.Definite || !m.Code.Retryable() {
				t.Errorf("%d: %v", f.Request, m.Code)
			}
		case *wire.SubscriptionEnd:
			if m.Code != wire.CodeShuttingDown && m.Code != wire.CodeNotLeader && m.Code != wire.CodeUnavailable {
				t.Errorf("the subscription ended with %v", m.Code)
			}
		default:
			t.Errorf("%d: %T", f.Request, m)
		}
	}
	if !away || len(open) > 0 {
		t.Errorf("goaway %v, %d without an answer", away, len(open))
	}
	if err := c.Start("n1"); err != nil {
		t.Fatal(err)
	}
	info := Retry[*wire.MailboxInfo](t, c.Leading(t, "inflight", "inflight.box"),
		&wire.MailboxShow{Name: "inflight.box"})
	if int(info.Ready) < stored {
		t.Errorf("%d were acknowledged, %d are there", stored, info.Ready)
	}
}

// TestShutdownEndsWithItsContext checks that a shutdown ends with its context although a client does not read, and that
// closing again does nothing.
func TestShutdownEndsWithItsContext(t *testing.T) {
	b := withStubbornClient(t)
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	began := time.Now()
	if err := b.Shutdown(ctx); err != nil && !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
	if took := time.Since(began); took > Patience/2 {
		t.Errorf("it took %v", took)
	}
	var all sync.WaitGroup
	for range 3 {
		all.Go(func() { b.Close() })
		all.Go(func() { b.Shutdown(ctx) })
	}
	all.Wait()
}

// TestCloseEndsAShutdown checks that Close does not wait for the clients that a shutdown waits for.
func TestCloseEndsAShutdown(t *testing.T) {
	b := withStubbornClient(t)
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	var down sync.WaitGroup
	down.Go(func() { b.Shutdown(ctx) })
	awaitCall(t, "(*listener).drain")
	if b.Close(); ctx.Err() != nil {
		t.Error("it waited for the client")
	}
	down.Wait()
}

// awaitCall waits until a goroutine of this process is in a call of a function.
func awaitCall(t testing.TB, function string) {
	t.Helper()
	stacks := make([]byte, 1<<20)
	Eventually(t, function+" to be called", func() bool {
		n := runtime.Stack(stacks, true)
		for n == len(stacks) {
			stacks = make([]byte, 2*len(stacks))
			n = runtime.Stack(stacks, true)
		}
		return strings.Contains(string(stacks[:n]), function)
	})
}

// withStubbornClient returns a node with a client that does not read the messages that it has subscribed to. It needs
// the buffers of real sockets, and looks at all goroutines of the process, so its callers do not run in parallel.
func withStubbornClient(t *testing.T) *Node {
	t.Helper()
	c := StartCluster(t, 1, 1, nil)
	box := c.Owned(t, "stubborn", "stubborn.box")
	conn := c.Leading(t, "stubborn", "stubborn.box")
	s := NewSender(box)
	for range 30 {
		Results(t, conn.Call(s.Batch(Sealed(500_000))), wire.CodeOK)
	}
	m := Subscribe(box)
	m.CreditBytes = wire.CreditBytes
	// With a larger buffer, the system could take all that the node has sent.
	if err := conn.Tls.NetConn().(*net.TCPConn).SetReadBuffer(4096); err != nil {
		t.Fatal(err)
	}
	conn.Request(m)                       // brings 15 MB that nobody reads
	awaitCall(t, "(*pollDesc).waitWrite") // the node can send no more
	return c.Take("n1")
}

// TestOpenHalfwayLeavesNothing checks that nothing runs on and that every port is free after Open has failed, for
// whatever reason.
func TestOpenHalfwayLeavesNothing(t *testing.T) { SimulateAlone(t, testOpenHalfwayLeavesNothing) }

func testOpenHalfwayLeavesNothing(t *testing.T) {
	c := StartCluster(t, 1, 1, nil)
	if err := c.Stop(); err != nil {
		t.Fatal(err)
	}
	taken := Occupied(t)
	listeners := func() (o broker.Options, all []net.Listener) {
		o = c.Nodes["n1"]
		for _, to := range []*net.Listener{&o.ClientListener, &o.PeerListener, &o.OperatorListener} {
			l, err := network.Listen("127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			*to = l
			all = append(all, l)
		}
		return o, all
	}
	for name, change := range map[string]func(*broker.Options){
		"options":        func(o *broker.Options) { o.Groups = 0 },
		"certificates":   func(o *broker.Options) { o.Client.TLS.Cert = "none" },
		"a listener":     func(o *broker.Options) { o.OperatorListener, o.Operator.Address = nil, taken },
		"the data":       func(o *broker.Options) { o.DataDir = TempDir(t) },
		"the groups":     func(o *broker.Options) { o.Groups = 2 },
		"the root key":   func(o *broker.Options) { o.RootKey = "none" },
		"the membership": func(o *broker.Options) { o.Node = "n2" },
		"the peer's port": func(o *broker.Options) {
			o.PeerListener.Close()
			o.PeerListener, o.Peer.Address = nil,
				taken
		},
	} {
		open := func() {
			o, all := listeners()
			change(&o)
			if b, err := broker.Open(t.Context(), o); err == nil {
				b.Close()
				t.Errorf("%s: it starts", name)
			}
			for _, l := range all {
				if l != o.ClientListener && l != o.PeerListener && l != o.OperatorListener {
					l.Close() // change has replaced it, so it is still the test's
					continue
				}
				again, err := network.Listen(l.Addr().String())
				if err != nil {
					t.Errorf("%s: %v", name, err)
					continue
				}
				again.Close()
			}
		}
		// The nodes that other tests share may elect leaders and connect anew meanwhile. What Open leaves is there each
		// time.
		var left error
		for range 10 {
			before := goleak.IgnoreCurrent()
			open()
			if left = goleak.Find(before); left == nil {
				break
			}
		}
		if left != nil {
			t.Errorf("%s: %v", name, left)
		}
	}
}
