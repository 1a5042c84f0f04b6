package client

import (
	"context"
	"fmt"
	"net"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/wire"
)

type dialFunc = func(ctx context.Context, address string) (net.Conn, error)

func TestSlowLookupLeavesTimeToConnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 2)
		o := f.options(t, "alice")
		delete(o.Nodes, "n2")
		o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			httptrace.ContextClientTrace(ctx).DNSStart(httptrace.DNSStartInfo{})
			if beat.Sleep(ctx, 20*time.Second) != nil {
				return nil, &net.DNSError{IsTimeout: true}
			}
			return f.dial(ctx, address)
		}
		for _, n := range connect(t, o).transport.Members() {
			ctx, cancel := n.LimitAfterLookup(t.Context(), time.Second)
			if _, err := n.Connect(ctx); err != nil {
				t.Errorf("%s: %v", n.ID, err)
			}
			cancel()
		}
	})
}

func TestUnfinishedLookupIsNamed(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	silent := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		cancel()
		<-t.Context().Done()
		return nil, net.ErrClosed
	}}
	o := newFake(t, 1).options(t, "alice")
	o.Nodes["n1"] = "node.test:7420"
	o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		return (&net.Dialer{Resolver: silent}).DialContext(ctx, "tcp", address)
	}
	if _, err := Connect(ctx, o); !strings.Contains(fmt.Sprint(err), "DNS lookup of node.test") {
		t.Error(err)
	}
}

func TestConnectNamesTheStepThatFailed(t *testing.T) {
	for step, dial := range map[string]dialFunc{
		"DNS lookup of n1 failed": func(context.Context, string) (net.Conn, error) {
			return nil, &net.DNSError{IsNotFound: true}
		},
		"TCP connection to n1:7420 timed out": func(ctx context.Context, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		},
		"TLS handshake with n1:7420 failed": func(context.Context, string) (net.Conn, error) {
			return closingConn(), nil
		},
		"TLS handshake with n1:7420 timed out": func(context.Context, string) (net.Conn, error) {
			near, _ := net.Pipe()
			return near, nil
		},
	} {
		for _, timeout := range []time.Duration{time.Second, 22 * time.Second} {
			synctest.Test(t, func(t *testing.T) {
				o := newFake(t, 1).options(t, "alice")
				o.Dial, o.GiveUpRefused = dial, 2*time.Second
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				if _, err := Connect(ctx, o); !strings.Contains(fmt.Sprint(err), step) || errs.As(err).Hint == "" {
					t.Errorf("%s, within %v: %v", step, timeout, err)
				}
			})
		}
	}
}

func TestAnotherNodesCertificateIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 2)
		o := f.options(t, "alice")
		o.Nodes = map[string]string{"n1": f.nodes["n2"].address}
		_, err := Connect(t.Context(), o)
		if !errs.Is(err, CodeTimeout) || !strings.Contains(err.Error(), "names node n2") {
			t.Error(err)
		}
		if len(taken[*wire.SlotMap](f)) > 0 {
			t.Error("the other node got a request")
		}
	})
}

func TestSubscriptionOutlastsStaleAddresses(t *testing.T) {
	for _, ownCluster := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f, there := newFake(t, 2), newFake(t, 2)
			there.setCertificate(there.ca.Issue("svc/web"))
			if ownCluster {
				there = f
			}
			_, bob := pair(t, f)
			stop := subscribe(t, bob, doNothing)
			time.Sleep(time.Second)
			synctest.Wait()
			staleUntil := time.Now().Add(15 * time.Second)
			bob.transport.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				if time.Now().After(staleUntil) {
					return f.dial(ctx, address)
				}
				return there.dial(ctx, strings.NewReplacer("n1", "n2", "n2", "n1").Replace(address))
			}
			for node := range f.nodes {
				f.setDown(node, true)
				f.setDown(node, false)
			}
			time.Sleep(30 * time.Second)
			if err := stop(); err != nil || len(taken[*wire.Subscribe](f)) < 2 {
				t.Errorf("own cluster %v: it has not subscribed again: %v", ownCluster, err)
			}
		})
	}
}

func TestNodeThatVanishesAfterGoAwayIsLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		alice, _ := pair(t, f)
		mustSend(t, alice, "box", "1")
		f.onRequest(nth(wire.TypeSend, 1, fault{silent: true}))
		sent := alice.Sender("box").Send(t.Context(), []byte("2"))
		synctest.Wait()
		f.mu.Lock()
		for c := range f.nodes["n1"].conns {
			c.answer(0, &wire.GoAway{Code: wire.CodeShuttingDown})
		}
		f.mu.Unlock()
		if _, err := sent.Wait(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// busyConn is the connection of a host whose processor serves all writes of a handshake in turn.
type busyConn struct {
	net.Conn
	processor chan struct{}
	writes    atomic.Int32
}

func (c *busyConn) Write(b []byte) (int, error) {
	if c.writes.Add(1) <= 3 {
		c.processor <- struct{}{}
		time.Sleep(200 * time.Millisecond)
		<-c.processor
	}
	return c.Conn.Write(b)
}

// All handshakes advance at the same slow pace. If clients gave up on them, none would ever be completed.
func TestCrowdConnectsWithOneAttemptEach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clients = 20
		f := newFake(t, 1)
		processor := make(chan struct{}, 1)
		var dials atomic.Int32
		var crowd sync.WaitGroup
		for i := range clients {
			o := f.options(t, fmt.Sprint("service", i))
			o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				dials.Add(1)
				conn, err := f.dial(ctx, address)
				return &busyConn{Conn: conn, processor: processor}, err
			}
			crowd.Go(func() {
				c, err := Connect(t.Context(), o)
				if err != nil {
					t.Error(err)
					return
				}
				c.Close()
			})
		}
		if crowd.Wait(); dials.Load() != clients {
			t.Errorf("%d clients dialled %d times", clients, dials.Load())
		}
	})
}

func TestCrowdedLeaderIsAskedAboutRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 2)
		alice, _ := pair(t, f)
		f.lead("n1")
		mustSend(t, alice, "box", "1")
		synctest.Wait()
		live := surely(alice.transport.LeaderOf(t.Context(), transport.ControlGroup))
		crowdedUntil := time.Now().Add(20 * time.Second)
		alice.transport.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if address == f.nodes["n1"].address && time.Now().Before(crowdedUntil) {
				return closingConn(), nil
			}
			return f.dial(ctx, address)
		}
		before := len(taken[*wire.SlotMap](f))
		live.End(errs.ErrNotSent)
		mustSend(t, alice, "box", "2")
		if n := len(taken[*wire.SlotMap](f)) - before; n > 30 {
			t.Errorf("the client asked %d times in 20 s", n)
		}
	})
}

func TestBusyClientBacksOffWhenRefused(t *testing.T) {
	for name, refuse := range map[string]func(*fakeCluster, *Options){
		"no listener":     func(f *fakeCluster, _ *Options) { f.setDown("n1", true) },
		"bad certificate": func(f *fakeCluster, _ *Options) { f.setCertificate(f.ca.Issue("svc/web")) },
		"another node":    func(f *fakeCluster, o *Options) { o.Nodes = map[string]string{"n2": "n1:7420"} },
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake(t, 1)
			o := f.options(t, "alice")
			refuse(f, &o)
			var dials atomic.Int32
			o.Lazy, o.Dial = true, func(ctx context.Context, address string) (net.Conn, error) {
				dials.Add(1)
				return f.dial(ctx, address)
			}
			c := connect(t, o)
			for range 500 {
				if c.transport.Refresh(t.Context()) == nil {
					t.Fatalf("%s: the client is not refused", name)
				}
				time.Sleep(40 * time.Millisecond)
			}
			if n := dials.Load(); n > 60 {
				t.Errorf("%s: %d dials in 20 s", name, n)
			}
		})
	}
}
