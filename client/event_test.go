package client

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/client/internal/errs"
)

// watched sets OnEvent, and returns a function that counts the events of a kind so far.
func watched(o *Options) (count func(EventKind) int) {
	var mu sync.Mutex
	kinds := map[EventKind]int{}
	o.OnEvent = func(e Event) {
		mu.Lock()
		defer mu.Unlock()
		kinds[e.Kind]++
	}
	return func(kind EventKind) int {
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		return kinds[kind]
	}
}

// collectErrors sets OnEvent, and returns a function that returns the errors of failures and dead letters so far.
func collectErrors(o *Options) (told func() []error) {
	var mu sync.Mutex
	var all []error
	o.OnEvent = func(e Event) {
		mu.Lock()
		defer mu.Unlock()
		if e.Kind == EventError || e.Kind == EventDead {
			all = append(all, e.Err)
		}
	}
	return func() []error {
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(all)
	}
}

// A client that does nothing notices an outage and its end, each once. An election is no outage.
func TestHealthAndEventsFollowTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		o := f.options(t, "alice")
		count := watched(&o)
		c := connect(t, o)
		after := func(d time.Duration, err error, outages, recoveries int) {
			t.Helper()
			time.Sleep(d)
			if h := c.Health(); !errors.Is(h.Err, err) || count(EventOutage) != outages ||
				count(EventRecovered) != recoveries || err == nil && !slices.Equal(h.Nodes, []string{"n1"}) {
				t.Fatalf("%+v, %d outages, %d recoveries", h, count(EventOutage), count(EventRecovered))
			}
		}
		after(9*time.Second, nil, 0, 0)
		f.lead("")
		after(4*time.Second, nil, 0, 0)
		f.lead("n1")
		after(time.Minute, nil, 0, 0)
		f.lead("")
		after(20*time.Second, CodeNotLeader, 1, 0)
		f.lead("n1")
		after(3*time.Second, nil, 1, 1)
		f.setDown("n1", true)
		after(8*time.Second, CodeUnreachable, 2, 1)
		f.setDown("n1", false)
		after(3*time.Second, nil, 2, 2)
		if count(EventConnected) != 2 || count(EventDisconnected) != 1 {
			t.Errorf("connected %d times, disconnected %d", count(EventConnected), count(EventDisconnected))
		}
		f.onRequest(func(*fakeRequest) fault { return fault{silent: true} })
		after(time.Minute, CodeUnreachable, 3, 2)
		c.Close()
		after(0, CodeClosed, 3, 2)
	})
}

// A dial of a host that hangs takes as long as an outage must last. The election has ended by then.
func TestElectionBesideHangingNodesIsNoOutage(t *testing.T) {
	for _, election := range []time.Duration{time.Second, 3 * time.Second, 4500 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake(t, 3)
			f.lead("n1")
			o := f.options(t, "alice")
			o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				if address == o.Nodes["n1"] {
					return f.dial(ctx, address)
				}
				<-ctx.Done()
				return nil, ctx.Err()
			}
			count := watched(&o)
			c := connect(t, o)
			time.Sleep(9 * time.Second) // The regular check comes a second later.
			f.lead("")
			time.Sleep(time.Second + election)
			f.lead("n1")
			time.Sleep(time.Minute)
			if h := c.Health(); h.Err != nil || count(EventOutage) != 0 {
				t.Errorf("after an election of %v: %+v, %d outages", election, h, count(EventOutage))
			}
			f.lead("")
			time.Sleep(time.Minute)
			if h := c.Health(); !errors.Is(h.Err, CodeNotLeader) || count(EventOutage) != 1 {
				t.Errorf("without a leader: %+v, %d outages", h, count(EventOutage))
			}
		})
	}
}

func TestSlowOnEventHoldsNothingUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		o, stuck := f.options(t, "bob"), make(chan struct{})
		var got []Event
		o.OnEvent = func(e Event) {
			<-stuck
			got = append(got, e)
		}
		c := connect(t, o)
		synctest.Wait() // OnEvent is stuck in the first event.
		m := &Message{Body: make([]byte, 1<<20)}
		for range 100 {
			c.emit(Event{Kind: EventError, Message: m})
		}
		c.emit(Event{Kind: EventRestored})
		mustCreate(t, c, "box")
		close(stuck)
		c.Close()
		if len(got) != 18 || got[0].String() != "connected n1" || got[16].Missed != 84 ||
			got[17].Kind != EventRestored {
			t.Error(got)
		}
	})
}

func TestStartWithoutACluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		_, bob := pair(t, f)
		mustSend(t, bob, "box", "held")
		handle := receiveBody(t, bob, "held").Handle()
		f.setDown("n1", true)
		o := bob.opts
		o.Lazy = true
		count := watched(&o)
		c, idle := connect(t, o), connect(t, o)
		if !errors.Is(c.Health().Err, CodeUnreachable) || c.Principal() != "bob" || c.Cluster() != o.Cluster {
			t.Errorf("%+v, %s, %s", c.Health(), c.Principal(), c.Cluster())
		}
		ctx, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		_, err := c.Send(ctx, "box", nil)
		if err == nil || !errs.As(err).Retryable || errs.As(err).Outcome != Definite {
			t.Error(err)
		}
		ctx = t.Context()
		second := func(_ any, err error) error { return err }
		var calls sync.WaitGroup
		for name, call := range map[string]func() error{
			"send":    func() error { return second(c.Send(ctx, "box", nil, TTL(time.Hour))) },
			"receive": func() error { return second(c.Receive(ctx, "box")) },
			"create":  func() error { return second(c.CreateMailbox(ctx, "new")) },
			"list":    func() error { return second(Collect(c.Mailboxes(ctx, MailboxFilter{}))) },
			"status":  func() error { return second(admin.New(c).Status(ctx)) },
			"grant":   func() error { return second(Collect(admin.New(c).Grants(ctx, admin.GrantFilter{}))) },
			"ack":     func() error { return c.Handles(handle).Ack(ctx)[0] },
		} {
			calls.Go(func() {
				if err := call(); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			})
		}
		time.Sleep(10 * time.Second)
		f.setDown("n1", false)
		calls.Wait()
		time.Sleep(2 * time.Second)
		if h := idle.Health(); h.Err != nil || count(EventRecovered) != 2 || count(EventRestored) != 0 {
			t.Errorf("%+v, %d recoveries, %d restores", h, count(EventRecovered), count(EventRestored))
		}
	})
}
