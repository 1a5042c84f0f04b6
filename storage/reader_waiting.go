package storage

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"
)

// Occupied scans up to limit mailboxes, starting at mailbox number from, and calls fn with each one that contains
// messages. It returns the number to continue from, or 0 at the end. fn must not retain its arguments. Use it on a
// snapshot.
func (r Reader) Occupied(from uint64, limit int, fn func(*Mailbox, *MailboxState) error) (rest uint64, err error) {
	if g, err := r.Group(); err == nil && g.Bytes == 0 {
		return 0, nil
	}
	// Both tables are in the order of numbers. Walking them side by side is much cheaper than looking rows up.
	table := r.key(nil, tableMailbox)
	boxes, err := r.state.NewIter(&pebble.IterOptions{LowerBound: table, UpperBound: prefixEnd(table)})
	if err != nil {
		return 0, err
	}
	defer func() { err = closeAfter(boxes, err) }()
	var (
		buf [maxKey]byte
		m   Mailbox
		s   MailboxState
	)
	err = r.scan(r.key(nil, tableState).u64(from), prefixEnd(r.key(nil, tableState)), func(k, state []byte) error {
		m.Number = binary.BigEndian.Uint64(k[3:])
		limit--
		if limit < 0 {
			rest = m.Number
			return ErrStop
		}
		if isEmptyStateRow(state) {
			return nil
		}
		if at := r.key(buf[:], tableMailbox).u64(m.Number); !boxes.SeekGE(at) || !bytes.Equal(boxes.Key(), at) {
			return boxes.Error()
		}
		row, err := boxes.ValueAndErr()
		if err == nil {
			err = errors.Join(m.decode(row), s.decode(state))
		}
		if err != nil {
			return err
		}
		return fn(&m, &s)
	})
	return rest, err
}

// Surveyed is like [Reader.Occupied], but also calls fn with each empty mailbox.
func (r Reader) Surveyed(from uint64, limit int, fn func(*Mailbox, *MailboxState) error) (rest uint64, err error) {
	table := r.key(nil, tableState)
	states, err := r.state.NewIter(&pebble.IterOptions{LowerBound: table, UpperBound: prefixEnd(table)})
	if err != nil {
		return 0, err
	}
	defer func() { err = closeAfter(states, err) }()
	var (
		buf [maxKey]byte
		m   Mailbox
		s   MailboxState
	)
	mailboxes := r.key(nil, tableMailbox)
	err = r.scan(r.key(nil, tableMailbox).u64(from), prefixEnd(mailboxes), func(k, row []byte) (err error) {
		m.Number = binary.BigEndian.Uint64(k[3:])
		limit--
		if limit < 0 {
			rest = m.Number
			return ErrStop
		}
		var state []byte // A mailbox that never had a message has no such row.
		if at := r.key(buf[:], tableState).u64(m.Number); states.SeekGE(at) && bytes.Equal(states.Key(), at) {
			state, err = states.ValueAndErr()
		}
		if err = errors.Join(err, states.Error(), m.decode(row)); err != nil {
			return err
		}
		s = NewMailboxState()
		if state != nil {
			if err := s.decode(state); err != nil {
				return err
			}
		}
		return fn(&m, &s)
	})
	return rest, err
}

// Waiter is an unacknowledged message that is ready, leased, or delayed by a receiver.
type Waiter struct {
	Seq                uint64 // 0 if there is no such message
	SinceMillis        int64
	Attempts, Failures uint32
	Lease              PageLease // zero if it is not leased
	NotAfterMinutes    uint32    // set only in Oldest and HandedBack of a [Front]
}

func newWaiter(seq uint64, sinceMillis int64, p *Page, s *Span) Waiter {
	w := Waiter{Seq: seq, SinceMillis: sinceMillis, Attempts: s.Attempts, Failures: s.Failures}
	if s.State == SpanLeased {
		w.Lease = p.Leases[s.Ref]
	}
	return w
}

// Front describes the first messages of a mailbox in each state.
type Front struct {
	// Oldest is the message that has waited longest since it was stored, became due or was requeued.
	Oldest Waiter
	// HandedBack is the longest-waiting message that a receiver has delayed without reporting a failure.
	HandedBack Waiter
	// Undated is a message that became due or was requeued before feature level 4, at an unknown time.
	Undated   Waiter
	DueMillis int64 // when the next parked delayed message is due
	// DueNotAfterMinutes is when that message expires.
	DueNotAfterMinutes uint32
	DueIsScheduled     bool  // that message was sent with a delay
	DiedMillis         int64 // earliest time at which the highest-numbered dead letter can have been dead-lettered
}

// Front returns the first messages of a mailbox in each state. It reads only a few rows. Use it on a snapshot.
func (r Reader) Front(number uint64, s *MailboxState) (f Front, err error) {
	if s.Ready()+s.Leased > s.Parked.Ready+s.Parked.Leased {
		f.Oldest, err = r.firstInQueue(number, s)
	}
	all := s.Parked.Leased + s.Parked.Ready + s.Parked.Delayed
	for _, in := range [...]struct {
		order ParkedOrder
		count uint64
	}{
		{ParkedWaiting, all}, {ParkedHandedBack, all},
		{ParkedLeased, s.Parked.Leased}, {ParkedReady, s.Parked.Ready}, {ParkedDelayed, s.Parked.Delayed},
	} {
		if left := frontScheduled; err == nil && in.count > 0 {
			err = r.ParkedIn(number, ParkedKey{Order: in.order}, func(a *Parked) error {
				span := &a.Page.Spans[0]
				if in.order == ParkedDelayed && f.DueMillis == 0 {
					f.DueMillis, f.DueNotAfterMinutes = span.Due, a.Address.NotAfterMinutes
					f.DueIsScheduled = span.Attempts == 0
				}
				left--
				if f.addParked(a) || left == 0 {
					return ErrStop
				}
				return nil
			})
		}
	}
	if err == nil && s.Parked.Dead > 0 {
		f.DiedMillis, err = r.lastDeadLetterMillis(number)
	}
	return f, err
}

// frontScheduled bounds the search, among messages that are not due yet, for one that a receiver delayed before feature
// level 4. Such a message has no [Wait] that would lead to it.
const frontScheduled = 16

// addParked updates the front with a parked message, and reports whether that message is waiting.
func (f *Front) addParked(a *Parked) bool {
	span, wait := &a.Page.Spans[0], a.Wait
	if wait.SinceMillis == 0 {
		switch {
		case span.FirstFailed != 0:
			wait.SinceMillis = int64(span.FirstFailed) * 1000
		case span.State != SpanDelayed:
			f.Undated = newWaiter(a.Seq, 0, &a.Page, span)
			return true
		case span.Attempts == 0:
			return false
		default: // too early if it was sent with a delay, but no row has a later time
			wait = Wait{a.Address.StoredMillis, true}
		}
	}
	w := newWaiter(a.Seq, wait.SinceMillis, &a.Page, span)
	w.NotAfterMinutes = a.Address.NotAfterMinutes
	f.Oldest.KeepOlder(w)
	if wait.HandedBack {
		f.HandedBack.KeepOlder(w)
	}
	return true
}

// KeepOlder replaces w with other if that has waited longer.
func (w *Waiter) KeepOlder(other Waiter) {
	if w.Seq == 0 || other.Seq != 0 && other.SinceMillis < w.SinceMillis {
		*w = other
	}
}

// frontPages bounds the search for the first message in the queue. It is the head, unless that died or was delayed
// before feature level 3.
const frontPages = 64

// firstInQueue returns the first ready or leased message in a mailbox's queue, or the zero value if there is none
// within frontPages pages.
func (r Reader) firstInQueue(number uint64, s *MailboxState) (Waiter, error) {
	w, p := Waiter{Seq: s.Head}, &s.Page
	for page := s.Head / PageSeqs; ; {
		for i := range p.Spans {
			span, base := &p.Spans[i], page*PageSeqs
			switch {
			case w.Seq < base+uint64(span.First) || w.Seq > base+uint64(span.Last):
			case span.State == SpanReturned || span.State == SpanLeased:
				w = newWaiter(w.Seq, 0, p, span)
			default:
				w.Seq = base + uint64(span.Last) + 1
			}
		}
		if w.Seq >= s.Next || page-s.Head/PageSeqs == frontPages {
			return Waiter{}, nil
		}
		if w.Seq/PageSeqs == page {
			break
		}
		page++
		p = new(Page)
		if err := r.Page(number, page, p); err != nil && !errors.Is(err, ErrNotFound) {
			return Waiter{}, err
		}
	}
	addresses, err := r.addressesFrom(number, s, w.Seq)
	if err != nil {
		return Waiter{}, err
	}
	w.SinceMillis, w.NotAfterMinutes = addresses[0].StoredMillis, addresses[0].NotAfterMinutes
	return w, nil
}

// lastDeadLetterMillis returns the earliest time at which the highest-numbered parked dead letter can have died, or 0
// if there is none.
func (r Reader) lastDeadLetterMillis(number uint64) (millis int64, err error) {
	iter, err := r.state.NewIter(&pebble.IterOptions{
		LowerBound: r.key(nil, tableParkedOrder).parked(number, ParkedKey{Order: ParkedDead}),
		UpperBound: r.key(nil, tableParkedOrder).parked(number, ParkedKey{Order: ParkedDead + 1}),
	})
	if err != nil {
		return 0, err
	}
	defer func() { err = closeAfter(iter, err) }()
	if !iter.Last() {
		return 0, iter.Error()
	}
	k := iter.Key()
	a, err := r.Parked(number, binary.BigEndian.Uint64(k[len(k)-8:]))
	if err != nil {
		return 0, err
	}
	return max(int64(a.Page.Spans[0].LastFailed)*1000, a.Address.StoredMillis), nil
}

// OldestMillis returns when the oldest unacknowledged message of a mailbox was stored, 0 if there is none.
func (r Reader) OldestMillis(number uint64) (int64, error) {
	s, err := r.MailboxState(number)
	if err != nil {
		return 0, err
	}
	oldest := int64(0)
	// A piece may belong to a retained message. Otherwise its message is about as old, and follows it.
	retains, skipped := s.Features.Retained.Messages > 0, 0
	if s.Parked.Any() && (!retains || s.Parked != ParkedCounts{Pieces: s.Parked.Pieces}) {
		err = r.ParkedFrom(number, 1, s.Next, func(a *Parked) error {
			skipped++
			if retains && a.Address.NotAfterMinutes == Endless && skipped < browseSkips {
				return nil
			}
			oldest = a.Address.StoredMillis
			return ErrStop
		})
	}
	if err != nil || s.Head == s.Next {
		return oldest, err
	}
	addresses, err := r.addressesFrom(number, &s, s.Head)
	if err != nil {
		return 0, err
	}
	if first := addresses[0].StoredMillis; oldest == 0 || first < oldest {
		oldest = first
	}
	return oldest, nil
}
