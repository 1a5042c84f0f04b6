package storage

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// Dead is a dead letter and the reason why it was dead-lettered.
type Dead struct {
	Message
	Reason                  DeadReason
	FirstFailed, LastFailed uint32 // Unix seconds, 0 if unknown
}

func newDead(m Message, s *Span) Dead { return Dead{m, s.Reason, s.FirstFailed, s.LastFailed} }

// Dead returns, in order, up to limit dead letters of a mailbox with sequence numbers above after. Use it on a
// snapshot.
func (r Reader) Dead(number, after uint64, limit int) (out []Dead, err error) {
	s, err := r.MailboxState(number)
	if err != nil || s.Dead == 0 || after >= s.Next {
		return nil, err
	}
	if s.Parked.Dead > 0 {
		err = r.ParkedIn(number, ParkedKey{ParkedDead, 0, after}, func(a *Parked) error {
			out = append(out, newDead(a.toMessage(), &a.Page.Spans[0]))
			if len(out) == limit {
				return ErrStop
			}
			return nil
		})
	}
	if err != nil || s.Dead == s.Parked.Dead {
		return out, err
	}
	inQueue, err := r.readDeadInQueue(number, &s, after, limit)
	out = append(out, inQueue...)
	slices.SortFunc(out, func(a, b Dead) int { return cmp.Compare(a.Seq, b.Seq) })
	return out[:min(len(out), limit)], err
}

// readDeadInQueue returns up to limit dead letters above the sequence number after that are still in the queue instead
// of being parked. They died before the cluster had feature level 3.
func (r Reader) readDeadInQueue(number uint64, s *MailboxState, after uint64, limit int) (out []Dead, err error) {
	from := s
	if page := after / PageSeqs; page > s.Head/PageSeqs {
		from = &MailboxState{Head: page*PageSeqs - 1, Next: s.Next} // what comes before is not read
	}
	err = r.Pages(number, from, func(page uint64, p *Page) error {
		for _, span := range p.Spans {
			if span.State != SpanDead || page*PageSeqs+uint64(span.Last) <= after {
				continue
			}
			messages, err := r.readMessages(number, s, page, span)
			if err != nil {
				return err
			}
			messages = slices.DeleteFunc(messages, func(m Message) bool { return m.Seq <= after })
			for _, m := range messages[:min(len(messages), limit-len(out))] {
				out = append(out, newDead(m, &span))
			}
			if len(out) == limit {
				return ErrStop
			}
		}
		return nil
	})
	if errors.Is(err, ErrStop) {
		err = nil
	}
	return out, err
}

// DeadCounts counts a group's dead letters, the ones that expire soon, and the mailboxes that contain the latter.
type DeadCounts struct{ All, Soon, MailboxesSoon uint64 }

// CountDead counts the dead letters of a group. Soon counts the ones that expire before the Unix minute beforeMinute,
// except for messages that were dead-lettered before feature level 3. Use it on a snapshot.
func (r Reader) CountDead(beforeMinute uint32) (n DeadCounts, err error) {
	table := r.key(nil, tableState)
	var s MailboxState
	err = r.scan(table, prefixEnd(table), func(k, row []byte) error {
		if isEmptyStateRow(row) {
			return nil
		}
		if err := s.decode(row); err != nil || s.Dead == 0 {
			return err
		}
		n.All += s.Dead
		number := binary.BigEndian.Uint64(k[3:])
		before := n.Soon
		upTo := ParkedKey{Order: ParkedByExpiry, By: uint64(beforeMinute)}
		err := r.ParkedKeys(number, ParkedKey{Order: ParkedByExpiry}, upTo, func(k ParkedKey) error {
			a, err := r.Parked(number, k.Seq)
			if err == nil && a.Page.Spans[0].State == SpanDead {
				n.Soon++
			}
			return err
		})
		if n.Soon > before {
			n.MailboxesSoon++
		}
		return err
	})
	return n, err
}

// Scheduled is a message that was sent with a delay, and is not due yet.
type Scheduled struct {
	Message
	DueMillis int64
}

// Scheduled returns up to limit messages of a mailbox that were sent with a delay and are not due yet, ordered by due
// time. For after, pass the last result of the previous call, or the zero value to start. Use it on a snapshot.
func (r Reader) Scheduled(number uint64, after Scheduled, limit int) (out []Scheduled, err error) {
	err = r.ParkedIn(number, ParkedKey{ParkedDelayed, uint64(after.DueMillis), after.Seq}, func(a *Parked) error {
		span := &a.Page.Spans[0]
		if span.Attempts > 0 || a.Wait.HandedBack {
			return nil // a receiver has put it off
		}
		out = append(out, Scheduled{a.toMessage(), span.Due})
		if len(out) == limit {
			return ErrStop
		}
		return nil
	})
	return out, err
}

// ParkedBelow calls fn with the parked messages of a mailbox whose sequence numbers are below before, from the highest
// number to the lowest, until fn returns false.
func (r Reader) ParkedBelow(number, before uint64, fn func(a *Parked) bool) (err error) {
	iter, err := r.state.NewIter(&pebble.IterOptions{
		LowerBound: r.key(nil, tableParked).u64(number), UpperBound: r.key(nil, tableParked).u64(number).u64(before),
	})
	if err != nil {
		return err
	}
	defer func() { err = closeAfter(iter, err) }()
	for ok := iter.Last(); ok; ok = iter.Prev() {
		a := Parked{Seq: binary.BigEndian.Uint64(iter.Key()[11:])}
		row, err := iter.ValueAndErr()
		if err == nil {
			err = a.decode(row)
		}
		if err != nil || !fn(&a) {
			return err
		}
	}
	return iter.Error()
}
