package backend

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/test/testkit"
)

func TestReceiving(t *testing.T) {
	b := newBench(t, clienttest.Options{})

	// The node must forget such polls, or they would lease messages, and pile up until they block the connection.
	for name, poll := range map[string]Poll{"gone": {}, "gone-named": {SQSRules: true, AttemptID: "x"}} {
		poll.Wait, poll.Lease = time.Hour, time.Hour
		b.run(name, func(b bench, box string) {
			ctx, leave := context.WithCancel(b.Context())
			var polls sync.WaitGroup
			for range mailboxTurns {
				polls.Go(func() {
					if _, err := b.Receive(ctx, box, poll); err == nil {
						b.Error("the poll of a caller who has gone has succeeded")
					}
				})
			}
			b.awaitPollsAtNode(box, mailboxTurns)
			leave()
			polls.Wait()
			b.awaitPollsAtNode(box, 0)
			b.post(box, "late")
			if _, err := b.Receive(ctx, box, poll); err == nil {
				b.Error("a caller who had gone before has received")
			}
			b.take(box, "late", 1)
		})
	}

	// A node up to version 0.5.0 keeps the pull of a caller who has gone, as does one that the news does not reach.
	// Such pulls must not pile up until they block the connection.
	b.run("impatient", func(b bench, box string) {
		var writing sync.RWMutex
		impatient := b.as("shop", func(c *Config) {
			c.Client.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
				return gatedConn{conn, &writing}, err
			}
		})
		ctx, leave := context.WithCancel(b.Context())
		var polls sync.WaitGroup
		for range mailboxTurns {
			polls.Go(func() { impatient.Receive(ctx, box, Poll{Wait: time.Hour, Lease: time.Hour}) })
		}
		b.awaitPollsAtNode(box, mailboxTurns)
		writing.Lock()
		resume := sync.OnceFunc(writing.Unlock)
		defer resume()
		leave()
		polls.Wait()
		polls.Go(func() { impatient.take(box, "late", 1) })
		harness.Eventually(b.T, "the next poll waits", func() bool {
			return impatient.waiting(box) > mailboxTurns || impatient.pulls.Load() > mailboxTurns
		})
		if n := impatient.pulls.Load(); n > mailboxTurns {
			b.Errorf("%d polls use the connection", n)
		}
		resume()
		b.awaitPollsAtNode(box, 1)
		b.post(box, "late")
		polls.Wait()
	})

	b.run("gone-pattern.a", func(b bench, box string) {
		ctx, leave := context.WithCancel(b.Context())
		var poll sync.WaitGroup
		poll.Go(func() { b.Receive(ctx, "shop.gone-pattern.*", Poll{Wait: time.Hour, Lease: time.Hour}) })
		harness.Eventually(b.T, "the poll waits", func() bool { return b.waiting("shop.gone-pattern.*") == 1 })
		leave()
		poll.Wait()
		b.post(box, "late")
		b.take(box, "late", 1)
	})

	// A sidecar that stops keeps its connection for the grace period.
	b.run("draining", func(b bench, box string) {
		stopping := b.as("shop")
		var poll sync.WaitGroup
		poll.Go(func() { stopping.Receive(b.Context(), box, Poll{Wait: time.Hour, SQSRules: true, AttemptID: "x"}) })
		b.awaitPollsAtNode(box, 1)
		stopping.Drain()
		poll.Wait()
		b.awaitPollsAtNode(box, 0)
		b.post(box, "late")
		b.take(box, "late", 1)
	})

	b.run("unwritten", func(b bench, box string) {
		for _, body := range []string{"acked", "first", "second"} {
			b.post(box, body, client.OrderKey("k"))
		}
		d, err := b.Receive(b.Context(), box, Poll{Max: 10, PerKey: 10, Lease: time.Hour})
		if b.ok(err); len(d.Messages) != 3 {
			b.Fatalf("%d messages", len(d.Messages))
		}
		b.ok(b.Ack(b.Context(), d.Handles[0])...)
		if d.Done(errors.New("broken pipe")); d.Messages[1].Body != nil {
			b.Error("the body is still in memory")
		}
		b.ok(b.Ack(b.Context(), b.take(box, "first", 1))...)
		b.take(box, "second", 1)
	})

	b.run("memory", func(b bench, box string) {
		body := strings.Repeat("x", 100<<10)
		b.post(box, body, client.OrderKey("k"))
		b.post(box, "small", client.OrderKey("k"))
		b.memory.tryTake(b.memory.size)
		polled := make(chan string)
		go func() {
			defer close(polled)
			polled <- b.take(box, body, 1)
		}()
		harness.Eventually(b.T, "the receive waits for memory", func() bool { return !b.memory.bytes.TryAcquire(0) })
		if shown := b.show(box); shown.Leased != 0 {
			b.Errorf("%d messages are leased while there is no memory for them", shown.Leased)
		}
		b.memory.give(b.memory.size)
		b.ok(b.Ack(b.Context(), <-polled)...)
		b.take(box, "small", 1)
	})

	b.run("share", func(b bench, box string) {
		for range 3 {
			b.post(box, strings.Repeat("x", receiveBytesLeast))
		}
		for i, others := range []int64{1000, 0} {
			b.pulls.Add(others)
			d, err := b.Receive(b.Context(), box, Poll{Max: 10})
			b.pulls.Add(-others)
			if b.ok(err); len(d.Messages) != i+1 {
				b.Errorf("beside %d other receives, one gets %d messages", others, len(d.Messages))
			}
			d.Done(nil)
		}
	})

	b.run("refused", func(b bench, box string) {
		_, err := b.cluster.Client("mallory").Send(b.Context(), box, []byte("forged"))
		b.ok(err)
		pins := client.NewPins()
		genuine, err := envelope.NewIdentity("mallory")
		b.ok(err)
		_, err = pins.Add("mallory", genuine.PublicKey(), "")
		b.ok(err)
		b = b.as("shop", func(c *Config) { c.Client.Pins = pins })
		_, err = b.Receive(b.Context(), box, Poll{})
		b.fails(client.CodeKeyChanged, err)
		b.post(box, "genuine")
		b.take(box, "genuine", 1)
	})

	b.run("recreated", func(b bench, box string) {
		batch := []Outgoing{{Body: []byte("old")}}
		b.ok(b.SendBatch(b.Context(), box, batch)[0].Err)
		handle := b.take(box, "old", 1)
		other := b.as("shop")
		b.ok(other.Client().DeleteMailbox(b.Context(), box))
		other.create(box)
		batch[0].Body = []byte("new")
		b.ok(b.SendBatch(b.Context(), box, batch)[0].Err)
		b.take(box, "new", 1) // it has the sequence number of the old one
		_, err := b.Open(b.Context(), handle)
		b.fails(client.CodeLeaseLost, err)
		if b.Ack(b.Context(), handle)[0] == nil || b.show(box).Leased != 1 {
			b.Error("a handle has settled a message of the new mailbox")
		}
	})

	polls := testkit.Size(t, 100, 1000, 1000)
	// A thousand patterns' subscriptions would exceed the principal's quota at the node.
	b.run("thousand", func(b bench, box string) { b.pollAtOnce(polls, []string{box}, box) })
	b.run("pattern.a", func(b bench, box string) { b.pollAtOnce(polls, []string{"shop.pattern.*"}, box) })
	b.run("many", func(b bench, _ string) {
		var specs []client.MailboxSpec
		var boxes []string
		for i := range testkit.Size(b, 20, 200, 1000) {
			boxes = append(boxes, fmt.Sprint("shop.many.", i))
			specs = append(specs, client.MailboxSpec{Name: boxes[i]})
		}
		_, err := b.Client().EnsureMailboxes(b.Context(), specs...)
		b.ok(err)
		b.pollAtOnce(polls, boxes, boxes...)
	})
}

// gatedConn writes nothing while its gate is locked.
type gatedConn struct {
	net.Conn
	gate *sync.RWMutex
}

func (c gatedConn) Write(p []byte) (int, error) {
	c.gate.RLock()
	defer c.gate.RUnlock()
	return c.Conn.Write(p)
}

func (b bench) awaitPollsAtNode(box string, n int) {
	b.Helper()
	harness.Eventually(b.T, fmt.Sprint(n, " polls wait at the node"), func() bool {
		c, err := b.Client().ExplainMailbox(b.Context(), box)
		return err == nil && int(c.Receivers) == n
	})
}

// pollAtOnce starts n long polls on the sources, and sends one message for each to the mailboxes.
func (b bench) pollAtOnce(n int, sources []string, mailboxes ...string) {
	var polls sync.WaitGroup
	var got atomic.Int64
	for i := range n {
		polls.Go(func() {
			d, err := b.Receive(b.Context(), sources[i%len(sources)], Poll{Wait: harness.Patience, Lease: time.Hour})
			if err != nil {
				b.Error(err)
				return
			}
			got.Add(int64(len(d.Messages)))
			d.Done(nil)
		})
	}
	harness.Eventually(b.T, "all polls wait", func() bool {
		waiting := 0
		for _, source := range sources {
			waiting += b.waiting(source)
		}
		return waiting == n
	})
	if used := b.memory.used.Load(); used != 0 {
		b.Errorf("polls that wait take %d bytes", used)
	}
	// A receive that does not wait has no need to queue behind them.
	if d, err := b.Receive(b.Context(), sources[0], Poll{}); err != nil || len(d.Messages) > 0 {
		b.Errorf("got %v, %v", d, err)
	}
	for _, box := range mailboxes {
		for _, r := range b.SendBatch(b.Context(), box, make([]Outgoing, n/len(mailboxes))) {
			b.ok(r.Err)
		}
	}
	if polls.Wait(); got.Load() != int64(n) {
		b.Errorf("%d polls got %d messages", n, got.Load())
	}
}
