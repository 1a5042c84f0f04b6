package server

import "sync"

// takeovers knows which receiver has taken over from which, in one group. A client that has lost its connection comes
// back under its receiver id, or repeats its pull, and gets the messages that it has leased. Often this node does not
// know yet that the old connection is gone. After a takeover, the messages that the old receiver was to deliver belong
// to the new one, so the old one must neither deliver them nor give them back.
type takeovers struct {
	mu sync.Mutex
	by map[receiverKey]*succession
}

// receiverKey is what a client comes back under: its receiver id alone, or with the attempt id of a pull.
type receiverKey struct {
	principal                  string
	mailbox, receiver, attempt [16]byte
}

// succession is what all receivers of one key have in common.
type succession struct {
	known   int           // receivers that have not ended
	turn    uint64        // grows whenever a receiver takes over from all before it
	pending int           // their commands on the way that lease messages or give them back
	settled chan struct{} // closed when no such command is on its way; nil if nobody waits for that
}

// place is the place of a receiver in a succession. Another receiver has taken over if the succession has another turn
// by now.
type place struct {
	key        receiverKey
	succession *succession
	turn       uint64
}

// closedChannel is a closed channel, for a caller that has nothing to wait for.
var closedChannel = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

// receiverKeyOf returns the key of a receiver id alone.
func receiverKeyOf(r *receiver) receiverKey {
	return receiverKey{r.conn.principal, r.mailbox.ID, r.id, [16]byte{}}
}

// join registers a receiver under its receiver id, without taking over from earlier receivers.
func (h *takeovers) join(r *receiver) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.joinSuccession(r, receiverKeyOf(r))
}

// takeOver notes a subscription, which takes over from all earlier receivers with its id, or a pull, which takes over
// from earlier ones with its attempt id. The channel is closed when the commands of those receivers are complete.
func (h *takeovers) takeOver(r *receiver) <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	key := receiverKeyOf(r)
	if r.pull {
		h.joinSuccession(r, key)
		if r.attempt == ([16]byte{}) {
			return closedChannel
		}
		key.attempt = r.attempt
	}
	p := h.joinSuccession(r, key)
	p.succession.turn++
	p.turn = p.succession.turn
	if p.succession.pending == 0 {
		return closedChannel
	}
	if p.succession.settled == nil {
		p.succession.settled = make(chan struct{})
	}
	return p.succession.settled
}

// joinSuccession gives a receiver a place in the succession of a key. The caller holds the lock.
func (h *takeovers) joinSuccession(r *receiver, key receiverKey) *place {
	x := h.by[key]
	if x == nil {
		x = &succession{}
		if h.by == nil {
			h.by = map[receiverKey]*succession{}
		}
		h.by[key] = x
	}
	x.known++
	r.places = append(r.places, place{key, x, x.turn})
	return &r.places[len(r.places)-1]
}

// leave forgets a receiver that has ended.
func (h *takeovers) leave(r *receiver) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range r.places {
		p := &r.places[i]
		p.succession.known--
		h.forgetIfUnused(p)
	}
	r.places = nil
}

// forgetIfUnused forgets a key when it has neither receivers nor commands on the way. The caller holds the lock.
func (h *takeovers) forgetIfUnused(p *place) {
	if p.succession.known == 0 && p.succession.pending == 0 && h.by[p.key] == p.succession {
		delete(h.by, p.key)
	}
}

// isTakenOver reports whether another receiver has taken over from r.
func (h *takeovers) isTakenOver(r *receiver) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return r.isTakenOverLocked()
}

// isTakenOverLocked reports whether another receiver has taken over from r. The caller holds the lock of the takeovers.
func (r *receiver) isTakenOverLocked() bool {
	for i := range r.places {
		if p := &r.places[i]; p.turn != p.succession.turn {
			return true
		}
	}
	return false
}

// beginRelease notes a command with which a receiver gives messages back. If ok is false, another receiver has taken
// over, and the command must not be proposed.
func (h *takeovers) beginRelease(r *receiver) (on pending, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if r.isTakenOverLocked() {
		return pending{}, false
	}
	return h.addPending(r), true
}

// beginLease registers a command with which a receiver leases messages. If ok is false, another receiver has taken
// over, and the command must not be proposed. A pull may lease even after a subscription has taken over its receiver
// id. The subscription took over only what was leased before, and does not know the messages that the pull gets from
// here on.
func (h *takeovers) beginLease(r *receiver) (on pending, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range r.places {
		if p := &r.places[i]; r.pull && p.key.attempt == ([16]byte{}) {
			p.turn = p.succession.turn
		}
	}
	if r.isTakenOverLocked() {
		return pending{}, false
	}
	return h.addPending(r), true
}

// pending is a command that is on its way.
type pending struct {
	takeovers *takeovers
	places    []place
}

// addPending counts a command of a receiver as in flight, until done is called on the result. The caller holds the
// lock.
func (h *takeovers) addPending(r *receiver) pending {
	for i := range r.places {
		r.places[i].succession.pending++
	}
	return pending{h, r.places}
}

// done notes that the command is complete, or was never proposed.
func (p pending) done() {
	if p.takeovers == nil {
		return
	}
	p.takeovers.mu.Lock()
	defer p.takeovers.mu.Unlock()
	for i := range p.places {
		at := &p.places[i]
		at.succession.pending--
		if at.succession.pending > 0 {
			continue
		}
		if at.succession.settled != nil {
			close(at.succession.settled)
			at.succession.settled = nil
		}
		p.takeovers.forgetIfUnused(at)
	}
}

// takeOverAll takes over from all receivers, because this node no longer leads the group. Clients that come back to the
// new leader get there what was leased here.
func (h *takeovers) takeOverAll() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, x := range h.by {
		x.turn++
	}
}
