package server

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/sys/prefetch"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// patterns has the subscriptions by pattern of one group, and knows which of their mailboxes have something ready. It
// learns that from a search when a subscription begins, and from outcomes afterwards. A mailbox without messages costs
// nothing here.
type patterns struct {
	nonEmpty atomic.Bool // all is not empty

	// mu also guards the matches, and the state of the receivers.
	mu      sync.Mutex
	all     []*patternReceiver // replaced, never changed
	version uint64             // grows whenever a mailbox may match more receivers than before
	turns   uint64             // counts the leases that have brought messages
	boxes   map[[16]byte]*watchedMailbox
	others  map[[16]byte]struct{} // mailboxes that match no receiver
}

// othersKept bounds patterns.others, which is emptied when full.
const othersKept = 64 << 10

// watchedMailbox is a mailbox that some receivers match.
type watchedMailbox struct {
	ref         wire.MailboxRef
	number      uint64
	name, owner string
	version     uint64 // of the patterns, when matches was complete
	// ready is an estimate, which the outcome of each lease corrects. It is never 0 for long while a message is ready.
	ready   uint64
	claimed uint64 // by lease commands on their way
	behind  uint16 // see [machine.Outcome.Behind], as of its last lease
	size    int64  // of its last messages on average, 0 if unknown
	matches []*match

	// Most mailboxes have one match, which is then in the same piece of memory.
	room  [1]*match
	first match
}

// match is a mailbox as one receiver has it.
type match struct {
	box      *watchedMailbox
	receiver *patternReceiver
	epochs   []epochRange // whose keys the client has; empty until it joins the mailbox
	turn     int          // counts up to choose a range of epochs
	misses   int          // ranges asked for in vain since something became ready
	asked    bool         // the client is told of the mailbox, and has not answered
	queued   bool
	used     bool // since the last look for idle ones
	dropped  bool

	leasedMillis int64 // the group's time at which the receiver last got messages
}

// unclaimed returns how many ready messages no lease command in flight has asked for.
func (b *watchedMailbox) unclaimed() uint64 { return b.ready - min(b.ready, b.claimed) }

// add registers a wildcard subscription, and returns those that were registered before it.
func (w *patterns) add(p *patternReceiver) (before []*patternReceiver) {
	w.mu.Lock()
	defer w.mu.Unlock()
	before = w.all
	if len(before) == 0 {
		w.others = map[[16]byte]struct{}{}
	}
	w.all = append(slices.Clip(before), p)
	w.nonEmpty.Store(true)
	w.invalidateMatches()
	return before
}

// invalidateMatches makes the next wake-up of each mailbox compare it with all patterns again. The caller holds the
// lock.
func (w *patterns) invalidateMatches() {
	w.version++
	clear(w.others)
}

// remove forgets a receiver that has ended. It stays in all until its leases are complete, so that a successor can wait
// for them.
func (w *patterns) remove(p *patternReceiver) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range p.matches {
		w.dropMatch(m)
	}
	p.setQuotaCharge(0)
	select {
	case <-p.leasing:
	default:
		go func() {
			<-p.leasing
			w.remove(p)
		}()
		return
	}
	w.all = slices.DeleteFunc(slices.Clone(w.all), func(other *patternReceiver) bool { return other == p })
	if len(w.all) == 0 {
		w.nonEmpty.Store(false)
		w.boxes, w.others = nil, nil
	}
}

func (w *patterns) receivers() []*patternReceiver {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.all
}

// countMatches returns the number of receivers that compete for a mailbox's messages.
func (w *patterns) countMatches(id [16]byte) int {
	if !w.nonEmpty.Load() {
		return 0
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if b := w.boxes[id]; b != nil {
		return len(b.matches)
	}
	return 0
}

// forEachMatch calls f for each match of a mailbox, under the lock.
func (w *patterns) forEachMatch(id [16]byte, f func(*match)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if b := w.boxes[id]; b != nil {
		for _, m := range b.matches {
			f(m)
		}
	}
}

// dropMatch removes a mailbox from one subscription, and queues a notice for its client. The caller holds the lock.
func (w *patterns) dropMatch(m *match) {
	if m.dropped {
		return
	}
	b, p := m.box, m.receiver
	m.dropped, b.version = true, 0
	b.matches = slices.DeleteFunc(b.matches, func(other *match) bool { return other == m })
	if len(b.matches) == 0 {
		delete(w.boxes, b.ref.ID)
	}
	delete(p.matches, b.ref.ID)
	p.left = append(p.left, b.ref.ID)
	p.signal()
}

// dropMailbox removes a deleted mailbox from all subscriptions.
func (w *patterns) dropMailbox(id [16]byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.boxes[id] != nil {
		w.dropMatch(w.boxes[id].matches[0])
	}
}

// prefetch loads the entries of some mailboxes into the CPU cache.
func (w *patterns) prefetch(ids [][16]byte) {
	if len(ids) == 0 || !w.nonEmpty.Load() {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range ids {
		prefetch.Value(w.boxes[id])
	}
}

// wakePatterns offers messages that became ready to the subscriptions by pattern.
func (g *mailGroup) wakePatterns(id [16]byte, ready uint64) {
	w := &g.patterns
	if !w.nonEmpty.Load() {
		return
	}
	w.mu.Lock()
	b, all, version := w.boxes[id], w.all, w.version
	known := b != nil && b.version == version
	if known {
		b.wake(ready)
	} else {
		_, known = w.others[id]
	}
	w.mu.Unlock()
	if known {
		return
	}
	mb, err := g.Lookup(id)
	var takers []*patternReceiver
	for _, p := range all {
		if err == nil && p.wantsMailbox(mb) {
			takers = append(takers, p)
		} else if err != nil && !errors.Is(err, storage.ErrNotFound) {
			p.fail(err) // it would never hear of these messages
		}
	}
	if err == nil {
		ref := wire.MailboxRef{Slot: wire.SlotOf(mb.Name), ID: id}
		b := &watchedMailbox{ref: ref, number: mb.Number, name: mb.Name, owner: mb.Owner}
		for p, err := range w.addMatches(b, takers, version, ready) {
			p.fail(err)
		}
	}
}

// addMatches records that takers match a mailbox, as of a version of the patterns, and wakes them. It returns the
// subscriptions whose principals have no quota left for it, with their errors.
func (w *patterns) addMatches(b *watchedMailbox, takers []*patternReceiver, version, ready uint64,
) (refused map[*patternReceiver]error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	id := b.ref.ID
	if known := w.boxes[id]; known != nil {
		b = known
	}
	for _, p := range takers {
		if p.final == nil && p.matches[id] == nil {
			if err := p.setQuotaCharge(p.quotaCost(1)); err != nil {
				if refused == nil {
					refused = map[*patternReceiver]error{}
				}
				refused[p] = err
				continue
			}
			m := &b.first
			if m.box == nil {
				b.matches = b.room[:0]
			} else {
				m = new(match)
			}
			m.box, m.receiver = b, p
			p.matches[id] = m
			b.matches = append(b.matches, m)
		}
	}
	if len(b.matches) > 0 {
		if w.boxes == nil {
			w.boxes = map[[16]byte]*watchedMailbox{}
		}
		w.boxes[id] = b
		b.version = version
		b.wake(ready)
	} else if version == w.version && len(w.all) > 0 {
		if len(w.others) >= othersKept {
			clear(w.others)
		}
		w.others[id] = struct{}{}
	}
	return refused
}

// wake records that at least ready messages are ready, and schedules the mailbox in each matching subscription. The
// caller holds the lock.
func (b *watchedMailbox) wake(ready uint64) {
	b.ready = max(b.ready, ready)
	for _, m := range b.matches {
		m.misses, m.used = 0, true
		m.schedule()
	}
}

// schedule queues the mailbox for the subscription's next round if it has unclaimed messages. If the client's key
// epochs are unknown or have all been tried in vain, it announces the mailbox to the client instead, once. The caller
// holds the lock.
func (m *match) schedule() {
	p := m.receiver
	switch {
	case m.queued:
	case m.misses < len(m.epochs):
		if m.box.unclaimed() > 0 {
			m.queued = true
			p.queue = append(p.queue, m)
			if len(p.queue) == 1 {
				p.signal()
			}
		}
	case !m.asked:
		m.asked = true
		p.found = append(p.found, m)
		p.signal()
	}
}

// recordLease updates a mailbox's estimates after a lease command that asked for claimed messages, and schedules its
// matches again. o is nil if the command failed or was not proposed. It must be called in the order of the log.
func (w *patterns) recordLease(m *match, claimed uint32, o *machine.Outcome) {
	w.mu.Lock()
	defer w.mu.Unlock()
	b := m.box
	b.claimed -= uint64(claimed)
	m.turn++
	switch {
	case o == nil:
	case o.Code == machine.CodeNoMailbox:
		w.dropMatch(m)
	case o.Empty == machine.EmptyNoKey:
		b.ready = o.Ready
		m.misses++
	case o.Empty != machine.EmptyNotSaid:
		b.ready = 0 // whatever changes that wakes the receivers
	default:
		b.ready, b.behind, m.misses, m.used = o.Ready, o.Behind, 0, true
		if len(o.Deliveries) > 0 {
			w.turns++
			m.leasedMillis = o.TimeMillis
			m.receiver.turn.served = w.turns
			b.size = totalBodyBytes(o.Deliveries) / int64(len(o.Deliveries))
		}
	}
	for _, other := range b.matches {
		other.schedule()
	}
}

func totalBodyBytes(messages []machine.Delivery) (n int64) {
	for i := range messages {
		n += int64(messages[i].Length)
	}
	return n
}

// matchingReceivers returns a stand-in receiver for each wildcard subscription that matches a mailbox. A stand-in has
// only the connection, the key epochs, and some credit if the subscription can take a message.
func (w *patterns) matchingReceivers(mb *storage.Mailbox) (receivers []*receiver) {
	for _, p := range w.receivers() {
		if !p.wantsMailbox(mb) {
			continue
		}
		r := &receiver{conn: p.conn}
		w.mu.Lock()
		if m := p.matches[mb.ID]; m != nil {
			r.epochs = m.epochs
		}
		if p.turn.idle || p.messages > 0 {
			r.messages, r.bytes = 1, 1
		}
		w.mu.Unlock()
		receivers = append(receivers, r)
	}
	return receivers
}
