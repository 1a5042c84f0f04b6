package main

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
)

// A leaseKeeper extends the leases of the messages that a command has received and that are not settled yet.
//
// A message that was printed with its handle is settled by another process, and the keeper learns of that when an
// extension fails. The reader may also skip a message so that it comes again. So the keeper leaves a printed message to
// its lease once it has been the oldest for the length of a lease, or a later one was settled.
type leaseKeeper struct {
	lease time.Duration // to extend by; 0 for the mailbox's
	added chan struct{}
	stop  func()

	mu   sync.Mutex
	held []*heldMessage // oldest first
}

type heldMessage struct {
	*client.Message
	length   time.Duration // of its lease
	printed  bool
	turnEnds time.Time // zero until it is printed and the oldest
	passed   bool      // its turn is over, and its lease is left to end
}

const (
	// keeperTick is how often a keeper looks at the leases that it has.
	keeperTick = client.LeaseLeast / 10
	// keeperPatience is how long it waits for extensions. The client goes on with those that take longer.
	keeperPatience = time.Second
)

// keepLeases starts a keeper. Its stop ends it.
func keepLeases(ctx context.Context, lease time.Duration) *leaseKeeper {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var running sync.WaitGroup
	k := &leaseKeeper{lease: lease, added: make(chan struct{}, 1), stop: func() { cancel(); running.Wait() }}
	running.Go(func() {
		for ctx.Err() == nil {
			var tick <-chan time.Time
			added := k.added
			if k.count() > 0 {
				tick, added = time.After(keeperTick), nil
			}
			select {
			case <-tick:
				k.extend(ctx, false)
			case <-added:
			case <-ctx.Done():
			}
		}
	})
	return k
}

func (k *leaseKeeper) add(messages ...*client.Message) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, m := range messages {
		k.held = append(k.held, &heldMessage{Message: m, length: max(time.Until(m.LeaseEnds()), client.LeaseLeast)})
	}
	select {
	case k.added <- struct{}{}:
	default:
	}
}

// drop stops extending the leases of messages.
func (k *leaseKeeper) drop(messages ...*client.Message) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.held = slices.DeleteFunc(k.held, func(h *heldMessage) bool { return slices.Contains(messages, h.Message) })
}

// printed notes that another process is to settle m.
func (k *leaseKeeper) printed(m *client.Message) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if i := k.index(m); i >= 0 {
		k.held[i].printed = true
	}
}

// index returns the place of m, or -1. The caller holds the lock.
func (k *leaseKeeper) index(m *client.Message) int {
	return slices.IndexFunc(k.held, func(h *heldMessage) bool { return h.Message == m })
}

func (k *leaseKeeper) count() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.held)
}

// lost reports whether the lease of a message that is not printed yet is known to be lost.
func (k *leaseKeeper) lost(ctx context.Context, m *client.Message) bool {
	if time.Now().After(m.LeaseEnds()) { // the process may have been suspended
		k.extend(ctx, false)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.index(m) < 0
}

// extend extends the leases of which a sixth has passed, or all, and forgets the messages whose lease is lost.
func (k *leaseKeeper) extend(ctx context.Context, all bool) {
	ctx, cancel := context.WithTimeout(ctx, keeperPatience)
	defer cancel()
	var answers sync.WaitGroup
	for _, m := range k.due(all) {
		answers.Go(func() {
			if err := m.Extend(ctx, k.lease); errors.Is(err, client.CodeLeaseLost) {
				k.settled(m)
			}
		})
	}
	answers.Wait()
}

// due returns the messages whose leases are to be extended.
func (k *leaseKeeper) due(all bool) (due []*client.Message) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	k.held = slices.DeleteFunc(k.held, func(h *heldMessage) bool { return h.passed && now.After(h.LeaseEnds()) })
	for i, h := range k.held {
		if i == 0 && h.printed {
			if h.turnEnds.IsZero() {
				h.turnEnds = now.Add(h.length)
			}
			h.passed = h.passed || now.After(h.turnEnds)
		}
		if !h.passed && (all || h.LeaseEnds().Sub(now) < h.length*5/6) {
			due = append(due, h.Message)
		}
	}
	return due
}

// settled forgets a message that its lease does not hold any more.
func (k *leaseKeeper) settled(m *client.Message) {
	k.mu.Lock()
	defer k.mu.Unlock()
	i := k.index(m)
	switch {
	case i < 0:
	case k.held[i].printed: // the reader has come to the earlier ones too
		k.held = slices.Delete(k.held, 0, i+1)
	default:
		k.held = slices.Delete(k.held, i, i+1)
	}
}
