package client

import (
	"cmp"
	"context"
	"slices"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// How a sender carries the copies of fan-outs: a copy has its ID and its header like any message, but no bytes of its
// own. It is sealed for each frame, from the one body that its fan-out has. Memory therefore does not grow with the
// number of mailboxes, and a copy that waits for a full mailbox takes no room from others.
//
// Copies come from calls that overlap, so they have no order. A mailbox that is too full for one may have room for a
// smaller one, which therefore must not wait behind it. The others wait together, because the nodes replicate every
// attempt, and each sender makes its own.

// copySender returns the sender that the mailbox has for copies. Those with [FailFast] have their own, in which no
// message waits for room in the mailbox. A copy that is smaller than those that wait starts a new one.
func (b *mailbox) copySender(failFast bool, bytes int) *Sender {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := &b.patientCopies
	if failFast {
		s = &b.hastyCopies
	}
	if *s == nil || int64(bytes) < (*s).refusedBytes.Load() {
		*s = newCopySender(b)
	}
	return *s
}

// noteFullLocked remembers the size of a copy that does not fit. A node refuses the rest of its frame too, whatever
// the sizes are, so only the first one counts.
func (s *Sender) noteFullLocked(p *Pending) {
	carried := p.batch.carried
	if first := slices.IndexFunc(carried, func(p *Pending) bool { return !p.ended }); first < 0 || carried[first] != p {
		return
	}
	if bytes, least := int64(p.copyOf.sealedBytes), s.refusedBytes.Load(); least == 0 || bytes < least {
		s.refusedBytes.Store(bytes)
	}
}

// sortCopies returns copies with the smallest first, so that none is refused for the sake of a larger one.
func sortCopies(copies []*Pending) []*Pending {
	return slices.SortedStableFunc(slices.Values(copies), func(a, b *Pending) int {
		return cmp.Compare(a.copyOf.sealedBytes, b.copyOf.sealedBytes)
	})
}

// nextCopiesLocked returns the batch that has waited longest for an attempt, or nil if all are under way.
func (s *Sender) nextCopiesLocked() (next *batch) {
	for _, b := range s.batches {
		if !b.inFlight && (next == nil || b.sentAt.Before(next.sentAt)) {
			next = b
		}
	}
	return next
}

func newCopySender(b *mailbox) *Sender {
	s := newSender(b.c, b)
	s.order.concurrent, s.carriesCopies = true, true
	return s
}

// addCopy puts a copy into a batch. It never waits.
func (s *Sender) addCopy(p *Pending, session *sendSession) error {
	now := s.c.now()
	if p.mayBeForgotten(now) {
		return errForgotten
	}
	s.sealing.Lock()
	if !p.keyed || p.copyOf.named != session.mailbox.ID {
		s.sealer.setID(p, session, now)
	}
	if _, err := s.sealer.makeHeader(p, session, now); err != nil {
		s.sealing.Unlock()
		return err
	}
	s.sealer.commitID(p)
	s.mu.Lock()
	s.addToBatchLocked(p, p.copyOf.sealedBytes, now)
	s.sealing.Unlock()
	s.unlockAndSend()
	return nil
}

// sealCopiesLocked seals the copies of a batch for one frame, and returns their memory. If that fails for one, it
// handles the failure and returns nil.
func (s *Sender) sealCopiesLocked(b *batch) *buffer {
	buf := takeBuffer(b.bytes)
	var header [wire.ClearHeaderMaxBytes]byte
	for _, p := range b.items {
		if p.ended {
			continue
		}
		start, content := len(buf.b), p.copyOf.contentFor(p.session)
		sealed, err := p.session.Seal(buf.b, wire.AppendClearHeader(header[:0], &p.header), content)
		if err != nil {
			if s.failAttemptLocked(p, errs.As(sealError(err))) {
				s.haltLocked(s.conn)
			}
			dropSealed(b.items, buf)
			s.cleanUpBatchLocked(b)
			return nil
		}
		buf.b = sealed
		p.sealed, p.sent.SealedBytes = sealed[start:], len(sealed)-start
	}
	return buf
}

// dropSealed frees the sealed bytes of copies.
func dropSealed(copies []*Pending, buf *buffer) {
	for _, p := range copies {
		p.sealed = nil
	}
	buf.recycle()
}

// admitCopies repeats the checks of the mailbox's owner for each copy, and ends those that are refused. It returns the
// session for the others, or nil if none is left.
func (s *Sender) admitCopies(ctx context.Context) (common *sendSession, _ error) {
	for _, r := range s.listCopies() {
		session, err := r.findSession(ctx, nil)
		switch {
		case err == nil:
			r.admitted, common = session, session
		case errs.As(err).Retryable:
			return nil, err
		default:
			s.refuseCopy(&r.Pending, errs.As(err))
		}
	}
	return common, nil
}

// listCopies returns the copies that have no result.
func (s *Sender) listCopies() (all []*recipient) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.batches {
		for _, p := range b.items {
			if !p.ended {
				p.copyOf.doubtSubscriber(p.last)
				all = append(all, p.copyOf)
			}
		}
	}
	return all
}

func (s *Sender) refuseCopy(p *Pending, e *Error) {
	s.mu.Lock()
	defer s.unlock()
	s.endMessageLocked(p, errs.WithOutcome(e, p.unknown))
	s.cleanUpBatchLocked(p.batch)
}

// errNotAdmitted makes a repair begin again, because a copy has not checked the owner of the session.
var errNotAdmitted = errs.Unreachable(nil, "the session with the mailbox has changed")
