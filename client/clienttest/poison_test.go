package clienttest_test

import (
	"context"
	"fmt"
	"slices"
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

	mu      sync.Mutex
	crashes int
	handled map[string]int // the failures that each message had when it was done
}

// run starts one process after the other until ctx ends. Closing a client settles nothing, as in a crash.
func (p *crashing) run(ctx context.Context, identity client.Options) {
	for ctx.Err() == nil {
		c, err := client.Connect(ctx, identity)
		if err != nil {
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
				time.Sleep(20 * time.Millisecond)
				crash()
			}
			select {
			case <-crashed:
				return context.Canceled
			case <-time.After(150 * time.Millisecond):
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
				p := &crashing{work: tc.work, handled: map[string]int{}}
				ctx, stop := context.WithTimeout(t.Context(), time.Minute)
				var processes sync.WaitGroup
				defer processes.Wait()
				defer stop()
				for range tc.processes {
					identity := cluster.Identity("billing")
					processes.Go(func() { p.run(ctx, identity) })
				}
				var dead uint64
				for _, b := range boxes {
					m := cluster.WaitIdle(b.name)
					for ; m.Parked > 0 && ctx.Err() == nil; m = cluster.WaitIdle(b.name) {
						time.Sleep(20 * time.Millisecond)
					}
					dead += m.Dead
				}
				p.mu.Lock()
				defer p.mu.Unlock()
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
