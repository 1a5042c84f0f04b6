package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/wire"
)

// idleSubscriber returns the only client of a cluster whose pongs have a value for option 1, the ping interval.
func idleSubscriber(t *testing.T, interval []byte) (*fakeCluster, *Client) {
	f := newFake(t, 2)
	if interval != nil {
		f.pong.Options = f.pong.Options.Set(1, interval)
	}
	f.lead("n1")
	alice, bob := pair(t, f)
	if err := alice.Close(); err != nil {
		t.Fatal(err)
	}
	subscribed(t, bob)
	return f, bob
}

var tenSeconds = []byte{0, 0, 0x27, 0x10}

func TestSubscriberPingsAsTheNodeAsks(t *testing.T) {
	for name, test := range map[string]struct {
		interval []byte
		want     time.Duration
	}{
		"none":        {nil, 2 * time.Second},
		"ten seconds": {tenSeconds, 10 * time.Second},
		"too short":   {[]byte{0, 0, 0, 1}, 2 * time.Second},
		"too long":    {[]byte{255, 255, 255, 255}, 30 * time.Second},
		"malformed":   {[]byte{0, 0, 0x27, 0x10, 0}, 2 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			f, _ := idleSubscriber(t, test.interval)
			pings := make(chan time.Time, 100)
			f.onRequest(func(r *fakeRequest) fault {
				if r.t == wire.TypePing && r.node.id == "n1" {
					pings <- time.Now()
				}
				return fault{}
			})
			first := <-pings
			if got := (<-pings).Sub(first); got != test.want {
				t.Errorf("%s: pings are %v apart, want %v", name, got, test.want)
			}
		})
	}
}

// A long ping interval delays the failover only of a client that does nothing but wait.
func TestHungLeaderWithLongPingInterval(t *testing.T) {
	for sends, most := range map[bool]time.Duration{true: 3 * time.Second, false: 11 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			f, bob := idleSubscriber(t, tenSeconds)
			time.Sleep(2500 * time.Millisecond) // The first pong has just arrived.
			moved := make(chan time.Time, 100)
			f.onRequest(func(r *fakeRequest) fault {
				if r.t == wire.TypeSubscribe && r.node.id == "n2" {
					moved <- time.Now()
				}
				return fault{silent: r.node.id == "n1"}
			})
			f.mu.Lock()
			for group := range f.leaders { // Unlike lead, this does not end the subscription.
				f.leaders[group] = "n2"
			}
			f.mu.Unlock()
			began := time.Now()
			if sends {
				mustSend(t, bob, "box", "1")
			}
			if took := (<-moved).Sub(began); took > most || took < most/2 {
				t.Errorf("sending %v: the subscription moved after %v, want almost %v", sends, took, most)
			}
		})
	}
}

// Other traffic prevents pings, and so the pongs that would tell the client that the node is no longer crowded.
func TestPingIntervalExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, bob := idleSubscriber(t, tenSeconds)
		time.Sleep(2500 * time.Millisecond) // The first pong has just arrived.
		pings := make(chan struct{}, 100)
		f.onRequest(func(r *fakeRequest) fault {
			if r.t == wire.TypePing && r.node.id == "n1" {
				pings <- struct{}{}
			}
			return fault{}
		})
		for range 20 {
			mustSend(t, bob, "box", "1")
			time.Sleep(5 * time.Second)
		}
		if len(pings) != 1 {
			t.Errorf("the client sent %d pings in 100 s, want 1", len(pings))
		}
	})
}

// A serverless platform freezes a process between calls, and the network forgets its connections without a reset. Here
// the client looks at its connections too rarely to notice that, as if it were frozen.
func TestThawedClientDialsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 2)
		f.lookEvery = day
		alice, _ := pair(t, f)
		sender := alice.Sender("box")
		for name, send := range map[string]func(context.Context) error{
			"Send": func(ctx context.Context) error {
				_, err := alice.Send(ctx, "box", nil)
				return err
			},
			"Sender": func(ctx context.Context) error {
				_, err := sender.Send(ctx, nil).Wait(ctx)
				return err
			},
		} {
			if err := send(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(65 * time.Second)
			f.deafenConns()
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			if err := send(ctx); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			cancel()
		}
	})
}

// deafenConns makes the nodes answer nothing on the connections that exist.
func (f *fakeCluster) deafenConns() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, n := range f.nodes {
		for c := range n.conns {
			c.mu.Lock()
			c.deaf = true
			c.mu.Unlock()
		}
	}
}

func TestIdleClientKeepsItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		alice, _ := pair(t, f)
		f.mu.Lock()
		f.nodes["n1"].down = true // It refuses new connections only.
		f.mu.Unlock()
		for pause := time.Second; pause < 3*time.Minute; pause += 7 * time.Second {
			time.Sleep(pause)
			mustSend(t, alice, "box", "1")
		}
	})
}
