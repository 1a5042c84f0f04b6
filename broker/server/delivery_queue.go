package server

import "sync"

// deliveryQueue delivers the messages that a connection's receivers have leased, one lease after the other. So bodies
// are read only while the client takes what was sent before, and session headers are sent in the order in which the
// session window notes them. What waits in the queue has the addresses of bodies, not the bodies. The queue has a
// goroutine only while there is something to deliver.
type deliveryQueue struct {
	mu      sync.Mutex
	waiting []queuedDelivery
	running bool
	closed  bool
	work    sync.WaitGroup
}

type queuedDelivery struct {
	to   *receiver
	what *leasedMessages
}

// enqueue queues leased messages for delivery to a receiver, and starts the queue's goroutine if necessary. It never
// blocks. It returns false once the queue is closed.
func (k *deliveryQueue) enqueue(to *receiver, what *leasedMessages) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closed {
		return false
	}
	k.waiting = append(k.waiting, queuedDelivery{to, what})
	if !k.running {
		k.running = true
		k.work.Go(k.run)
	}
	return true
}

// run delivers the queued messages in order, and returns when the queue is empty.
func (k *deliveryQueue) run() {
	for {
		p, ok := k.dequeue()
		if !ok {
			return
		}
		p.to.deliver(p.what)
	}
}

// dequeue removes and returns the oldest entry. If there is none, it marks the queue's goroutine as stopped and returns
// false.
func (k *deliveryQueue) dequeue() (queuedDelivery, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.waiting) == 0 {
		k.running, k.waiting = false, nil
		return queuedDelivery{}, false
	}
	p := k.waiting[0]
	k.waiting[0] = queuedDelivery{}
	k.waiting = k.waiting[1:]
	return p, true
}

// close waits until the queue is empty. The outbox must be closed before: whatever is still in the queue then cannot be
// sent, and is given back.
func (k *deliveryQueue) close() {
	k.mu.Lock()
	k.closed = true
	k.mu.Unlock()
	k.work.Wait()
}
