package storage

import "slices"

// Blocker is the first message of an ordering key or of a strict mailbox, if other messages wait for it and it is dead,
// is delayed, or was delivered or requeued before.
type Blocker struct {
	Peeked
	Waiting uint64 // the number of messages behind it
}

// blockerRows is how many messages a search reads of each index or queue.
const blockerRows = 256

// Stalls reports whether a message is dead or was handed back, so that those which expire behind it become dead
// letters. That includes a message with [Parked.SealedMinutes], which receivers refuse without counting an attempt.
func (s *Span) Stalls(requeued bool) bool {
	returned := s.Attempts > 1 || s.Attempts == 1 && s.State != SpanLeased || s.Crashes > 0
	return returned || requeued || s.State == SpanDead
}

// Stalls is like [Span.Stalls].
func (p *Peeked) Stalls() bool {
	s := Span{State: p.State, Attempts: p.Attempts, Crashes: p.Crashes}
	return s.Stalls(p.Parked != nil && p.Parked.SealedMinutes != 0)
}

func (p *Peeked) blocksKey() bool { return p.Stalls() || p.State == SpanDelayed }

// KeyBlockers returns up to limit blockers that wanted accepts, from the first messages of some indexes. Use it on a
// snapshot.
func (r Reader) KeyBlockers(number uint64, limit int, wanted func(*Parked) bool, indexes ...ParkedOrder,
) (out []Blocker, err error) {
	for _, index := range indexes {
		read := 0
		err := r.ParkedIn(number, ParkedKey{Order: index}, func(a *Parked) error {
			read++
			if read > blockerRows || len(out) == limit {
				return ErrStop
			}
			p := a.peeked()
			if !a.Rules.Ordered || !p.blocksKey() || !wanted(a) ||
				slices.ContainsFunc(out, func(b Blocker) bool { return b.Seq == a.Seq }) {
				return nil
			}
			queue, err := r.OrderKey(number, a.Rules.Key)
			if queue.First == a.Seq && queue.Count > 1 {
				out = append(out, Blocker{p, queue.Count - 1})
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}

// awaitingAck contains the states of messages that are neither dead nor acknowledged.
var awaitingAck = StatesOf(SpanFresh, SpanReturned, SpanLeased, SpanDelayed, SpanBehind)

// StrictBlockers returns the blocker of a strict mailbox, if it has one. Use it on a snapshot.
func (r Reader) StrictBlockers(number uint64, s *MailboxState, passDead bool) ([]Blocker, error) {
	order := &s.Features.Order
	q := Query{From: max(order.StrictDead, order.StrictDelayed, 1), Limit: 1, States: awaitingAck}
	messages := s.Ready() + s.Leased + s.Delayed + s.Parked.Behind
	if !passDead {
		q.States |= StatesOf(SpanDead)
		messages += s.Dead
	}
	if messages < 2 {
		return nil, nil
	}
	first, _, err := r.Browse(number, q)
	if err != nil || len(first) == 0 || !first[0].blocksKey() {
		return nil, err
	}
	return []Blocker{{first[0], messages - 1}}, nil
}

// FirstToExpire returns the message that expires first among the next ones behind a blocker, without dead letters. Its
// Seq is 0 if there is none. Use it on a snapshot.
func (r Reader) FirstToExpire(number uint64, b *Blocker, strict bool) (first Message, err error) {
	var behind []Peeked
	if strict {
		behind, _, err = r.Browse(number, Query{From: b.Seq + 1, Limit: blockerRows, States: awaitingAck})
	} else {
		err = r.Queued(number, b.Parked.Rules.Key, b.Seq+1, func(seq uint64) error {
			if len(behind) == blockerRows {
				return ErrStop
			}
			a, err := r.Parked(number, seq)
			if err == nil {
				behind = append(behind, a.peeked())
			}
			return err
		})
	}
	for i := range behind {
		if p := &behind[i]; p.State != SpanDead && (first.Seq == 0 || p.NotAfterMinutes < first.NotAfterMinutes) {
			first = p.Message
		}
	}
	return first, err
}
