package client

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/wire"
)

const (
	// maxSuspects is the number of suspects that calls of Receive hold at once, as in a single mailbox.
	maxSuspects = schema.MaxSuspects
	// maxSuspectDelay limits how long a suspect is postponed if the client cannot take it.
	maxSuspectDelay = schema.MaxSuspectDelayMillis * time.Millisecond
)

// suspects keeps apart the suspected poison messages that a client holds. The nodes do that within each mailbox, but
// only the client knows that one process handles the messages of several mailboxes.
type suspects struct {
	isolating chan struct{} // full while a subscription handles a suspect alone
	some      atomic.Bool   // held is not empty

	mu   sync.Mutex
	held map[heldKey]*heldSuspect // Receive has returned these, and they are not settled
}

type heldSuspect struct {
	lease *lease
	stage wire.SuspectStage
}

// admit records that Receive is about to return a suspect. It returns false if the suspect has to wait for others.
func (s *suspects) admit(l *lease, seq uint64, stage wire.SuspectStage) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := heldKey{l.mailbox.ID, seq}
	delete(s.held, key) // Its earlier lease is over.
	n, others := s.pruneAndCount()
	if n > 0 && (others != stage || stage == wire.StageTrial) || n >= maxSuspects || len(s.isolating) > 0 {
		return false
	}
	if s.held == nil {
		s.held = map[heldKey]*heldSuspect{}
	}
	s.held[key] = &heldSuspect{l.clone(), stage}
	s.some.Store(true)
	return true
}

// pruneAndCount forgets the suspects whose leases have expired. It returns the number of the others, and the stage that
// they share. The caller holds the lock.
func (s *suspects) pruneAndCount() (n int, stage wire.SuspectStage) {
	for key, h := range s.held {
		if h.lease.deadline().After(h.lease.rig.Now()) {
			stage = h.stage
		} else {
			delete(s.held, key)
		}
	}
	s.some.Store(len(s.held) > 0)
	return len(s.held), stage
}

// trackVerdict returns op, changed so that its result also updates the record of a suspect.
func (s *suspects) trackVerdict(key settleKey, op settleOp) settleOp {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := heldKey{key.mailbox.ID, op.seq}
	h := s.held[id]
	switch {
	case h == nil || h.lease.id != key.lease:
	case key.verdict.kind != verdictExtend:
		then := op.then
		op.then = func(err error) {
			if err == nil { // Until the node has the verdict, a crash would still count against the message.
				s.forget(id, h)
			}
			then(err)
		}
	case op.lease == nil:
		op.lease = h.lease
	default:
		h.lease = op.lease
	}
	return op
}

// forget removes a held suspect, unless another has taken its key meanwhile.
func (s *suspects) forget(key heldKey, h *heldSuspect) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held[key] == h {
		delete(s.held, key)
		s.some.Store(len(s.held) > 0)
	}
}

// awaitTurn waits until no subscription handles a suspect and calls of Receive hold none. It reports false if ctx ends
// first. Otherwise the client takes no other suspect until endTurn.
func (s *suspects) awaitTurn(ctx context.Context) bool {
	select {
	case s.isolating <- struct{}{}:
	case <-ctx.Done():
		return false
	}
	for s.countHeld() > 0 {
		if beat.Sleep(ctx, releasePause) != nil {
			s.endTurn()
			return false
		}
	}
	return true
}

func (s *suspects) endTurn() { <-s.isolating }

// isTaken reports whether awaitTurn would have to wait.
func (s *suspects) isTaken() bool { return len(s.isolating) > 0 || s.countHeld() > 0 }

// countHeld returns how many suspects calls of Receive hold.
func (s *suspects) countHeld() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, _ := s.pruneAndCount()
	return n
}

// postponeSuspect releases message i of a delivery with a delay, if it is a suspect that the client cannot take now.
func (c *Client) postponeSuspect(d *delivery, i int) bool {
	item := &d.Items[i]
	h, _ := item.History()
	if h.Stage == wire.StageNone || c.suspects.admit(d.lease, item.Seq, h.Stage) {
		return false
	}
	v := postponeVerdict(d.lease)
	c.queueVerdict(settleKey{d.lease.mailbox, d.lease.id, v}, settleOp{seq: item.Seq, then: func(error) {}})
	return true
}

// postponeVerdict returns a release with a delay for a suspect. There are only a few different delays, so that the
// releases share frames.
func postponeVerdict(l *lease) verdict {
	delay := min(l.duration(), maxSuspectDelay) * time.Duration(1+rand.IntN(8)) / 8
	return verdict{kind: verdictNack, nack: wire.NackRelease, delayMillis: uint32(delay.Milliseconds())}
}
