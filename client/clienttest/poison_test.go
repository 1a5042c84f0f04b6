package clienttest_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

// crashing stands for processes that a poison message ends. Other messages take so long that they finish only when
// nothing else has begun in their process for a while.
type crashing struct {
	work func(ctx context.Context, c *client.Client, handle client.BatchHandler)

	crashAfter, job time.Duration // how long a poison message and another message run

	mu      sync.Mutex
	crashes int
	handled map[string]int // the failures that each message had when it was done
}

// run starts one process after the other until ctx ends. Closing a client settles nothing, as in a crash.
func (p *crashing) run(ctx context.Context, identity client.Options) {
	for ctx.Err() == nil {
		c, err := client.Connect(ctx, identity)
		if err != nil {
			time.Sleep(10 * time.Millisecond) // A loop that never waits would stop the virtual clock.
			continue
		}
		crashed := make(chan struct{})
		crash := sync.OnceFunc(func() {
			c.Close()
			p.mu.Lock()
			p.crashes++
			p.mu.Unlock()
			close(crashed)
		})
		p.work(ctx, c, func(_ context.Context, all []*client.Message) error {
			if slices.ContainsFunc(all, func(m *client.Message) bool { return string(m.Body) == "poison" }) {
				time.Sleep(p.crashAfter)
				crash()
			}
			select {
			case <-crashed:
				return context.Canceled
			case <-time.After(p.job):
			}
			p.mu.Lock()
			defer p.mu.Unlock()
			for _, m := range all {
				p.handled[string(m.Body)] = m.Failures
			}
			return nil
		})
		c.Close()
	}
}

// runUntilIdle runs some processes until the mailboxes have only dead letters, and returns the number of those.
func (p *crashing) runUntilIdle(t *testing.T, cluster *clienttest.Cluster, boxes []box, n int) (dead uint64) {
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	var processes sync.WaitGroup
	defer processes.Wait()
	defer stop()
	for range n {
		identity := cluster.Identity("billing")
		processes.Go(func() { p.run(ctx, identity) })
	}
	for _, b := range boxes {
		m := cluster.WaitIdle(b.name)
		for ; m.Parked > 0 && ctx.Err() == nil; m = cluster.WaitIdle(b.name) {
			time.Sleep(20 * time.Millisecond)
		}
		dead += m.Dead
	}
	return dead
}

func TestPoisonKillsNoOtherMessage(t *testing.T) {
	single := func(names ...string) func(context.Context, *client.Client, client.BatchHandler) {
		return func(ctx context.Context, c *client.Client, handle client.BatchHandler) {
			var calls sync.WaitGroup
			for _, name := range names {
				calls.Go(func() {
					c.Work(ctx, name, func(ctx context.Context, m *client.Message) error {
						return handle(ctx, []*client.Message{m})
					}, client.Concurrency(8))
				})
			}
			calls.Wait()
		}
	}
	batches := func(ctx context.Context, c *client.Client, handle client.BatchHandler) {
		c.WorkBatch(ctx, "shop.0", handle, client.Concurrency(2))
	}
	for name, tc := range map[string]struct {
		mailboxes, processes, failures int
		work                           func(context.Context, *client.Client, client.BatchHandler)
	}{
		"one mailbox":       {1, 1, 1, single("shop.0")},
		"several processes": {1, 3, 2, single("shop.0")},
		"batches":           {1, 1, 2, batches},
		"pattern":           {6, 1, 1, single("shop.*")},
		"two calls":         {2, 1, 1, single("shop.0", "shop.1")},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
				var boxes []box
				for i := range tc.mailboxes {
					boxes = append(boxes, newBox(t, cluster, fmt.Sprint("shop.", i),
						client.FailuresSetting(uint64(tc.failures)), client.LeaseSetting(time.Second)))
				}
				for i, body := range []string{"a", "b", "poison", "c", "d", "e"} {
					if _, err := boxes[0].sender.Send(t.Context(), boxes[i%len(boxes)].name, []byte(body)); err != nil {
						t.Fatal(err)
					}
				}
				p := &crashing{
					work: tc.work, handled: map[string]int{},
					crashAfter: 20 * time.Millisecond, job: 150 * time.Millisecond,
				}
				dead := p.runUntilIdle(t, cluster, boxes, tc.processes)
				if dead != 1 || len(p.handled) != 5 || p.crashes > tc.failures+2 {
					t.Errorf("%d are dead after %d crashes, and these were handled: %v", dead, p.crashes, p.handled)
				}
				for body, failures := range p.handled {
					if failures > 0 {
						t.Errorf("%s has paid for %d failures", body, failures)
					}
				}
			})
		})
	}
}

// receiving returns a process that calls Receive for each name, and handles all messages concurrently. With an
// identity, each name has a client of its own, so that only the nodes can keep suspects apart, as for clients of
// version 0.2.0.
// A name with the prefix "work:" gets a worker instead.
func receiving(most int, identity *client.Options, names ...string,
) func(context.Context, *client.Client, client.BatchHandler) {
	return func(ctx context.Context, c *client.Client, handle client.BatchHandler) {
		var calls sync.WaitGroup
		defer calls.Wait()
		ctx, crash := context.WithCancel(ctx)
		defer crash()
		for _, name := range names {
			calls.Go(func() {
				defer crash()
				c := c
				if identity != nil {
					var err error
					if c, err = client.Connect(ctx, *identity); err != nil {
						return
					}
					defer c.Close()
				}
				if name, ok := strings.CutPrefix(name, "work:"); ok {
					c.WorkBatch(ctx, name, handle)
					return
				}
				for {
					all, err := c.Receive(ctx, name, client.Max(most), client.Wait(time.Minute))
					if err != nil {
						return
					}
					for _, m := range all {
						calls.Go(func() {
							if handle(ctx, []*client.Message{m}) != nil {
								crash()
							} else {
								m.Ack(ctx)
							}
						})
					}
				}
			})
		}
		<-ctx.Done()
	}
}

// The healthy jobs run for longer than any delay of their mailbox, so chance cannot separate them from the poison.
func TestPoisonKillsNoOtherMessageOfReceive(t *testing.T) {
	for name, tc := range map[string]struct {
		mailboxes, most int
		ownClients      bool
		from, bodies    string
	}{
		"batches":          {1, 10, false, "shop.0", "a poison b"},
		"separate clients": {1, 1, true, "shop.0 shop.0 shop.0", "a poison b"},
		"two poisons":      {1, 10, false, "shop.0", "poison a poison"},
		"pattern":          {3, 10, false, "shop.*", "a poison b"},
		"two calls":        {2, 1, false, "shop.0 shop.1", "a poison"},
		"beside Work":      {2, 1, false, "work:shop.0 shop.1", "a poison"},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
				var boxes []box
				for i := range tc.mailboxes {
					boxes = append(boxes, newBox(t, cluster, fmt.Sprint("shop.", i), client.FailuresSetting(1),
						client.LeaseSetting(time.Second), client.FirstBackOffSetting(100*time.Millisecond),
						client.MaxBackOffSetting(100*time.Millisecond)))
				}
				bodies := strings.Fields(tc.bodies)
				for i, body := range bodies {
					if _, err := boxes[0].sender.Send(t.Context(), boxes[i%len(boxes)].name, []byte(body)); err != nil {
						t.Fatal(err)
					}
				}
				identity := cluster.Identity("billing")
				var own *client.Options
				if tc.ownClients {
					own = &identity
				}
				p := &crashing{
					work: receiving(tc.most, own, strings.Fields(tc.from)...), handled: map[string]int{},
					crashAfter: 300 * time.Millisecond, job: 700 * time.Millisecond,
				}
				dead := p.runUntilIdle(t, cluster, boxes, 1)
				poisons := strings.Count(tc.bodies, "poison")
				if dead != uint64(poisons) || len(p.handled) != len(bodies)-poisons || p.crashes > 6*poisons {
					t.Errorf("%d are dead after %d crashes, and these were handled: %v", dead, p.crashes, p.handled)
				}
			})
		})
	}
}
