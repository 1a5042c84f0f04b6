package storage

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"
)

// Deadline is the time at which the lease or delay of consecutive messages in a mailbox expires.
type Deadline struct {
	Mailbox  uint64 // mailbox number
	First    uint64
	Count    uint32
	AtMillis int64
	Leased   bool // false means delayed
}

// Deadlines calls fn with the deadlines of the group, which a new leader must load. Among the parked messages of each
// mailbox, it reports only the earliest deadlines.
func (r Reader) Deadlines(fn func(Deadline) error) error {
	table := r.key(nil, tableState)
	err := r.scan(table, prefixEnd(table), func(k, row []byte) error {
		if isEmptyStateRow(row) { // In a large group, most mailboxes are empty.
			return nil
		}
		var s MailboxState
		if err := s.decode(row); err != nil {
			return err
		}
		number := binary.BigEndian.Uint64(k[3:])
		if err := r.eachParkedDeadline(number, &s, 0, fn); err != nil {
			return err
		}
		return eachPageDeadline(number, s.Head/PageSeqs, &s.Page, fn)
	})
	if err != nil {
		return err
	}
	table = r.key(nil, tablePage)
	var p Page
	return r.scan(table, prefixEnd(table), func(k, row []byte) error {
		if err := p.decode(row); err != nil {
			return err
		}
		return eachPageDeadline(binary.BigEndian.Uint64(k[3:]), binary.BigEndian.Uint64(k[11:]), &p, fn)
	})
}

// DeadlinesOf calls fn with the deadlines of one mailbox. For parked messages, it reports the deadlines up to upTo and
// the earliest ones after that time.
func (r Reader) DeadlinesOf(number uint64, upTo int64, fn func(Deadline) error) error {
	s, err := r.MailboxState(number)
	if err != nil || s.Leased+s.Delayed == 0 {
		return err
	}
	err = r.Pages(number, &s, func(page uint64, p *Page) error { return eachPageDeadline(number, page, p, fn) })
	if err != nil {
		return err
	}
	return r.eachParkedDeadline(number, &s, upTo, fn)
}

// eachParkedDeadline calls fn with the deadlines of a mailbox's leased, spilled and delayed parked messages. In each of
// the three indexes, it stops after the first deadline beyond upTo.
func (r Reader) eachParkedDeadline(number uint64, s *MailboxState, upTo int64, fn func(Deadline) error) error {
	for _, in := range [...]struct {
		order ParkedOrder
		count uint64
	}{
		{ParkedLeased, s.Parked.Leased}, {ParkedSpilled, s.Features.Spilled.Messages},
		{ParkedDelayed, s.Parked.Delayed},
	} {
		if in.count == 0 {
			continue
		}
		var failed error
		err := r.ParkedKeys(number, ParkedKey{Order: in.order}, ParkedKey{Order: in.order + 1},
			func(k ParkedKey) error {
				d := Deadline{Mailbox: number, First: k.Seq, Count: 1, AtMillis: int64(k.By)}
				d.Leased = in.order != ParkedDelayed
				failed = fn(d)
				if failed != nil || d.AtMillis > upTo {
					return ErrStop
				}
				return nil
			})
		if err = errors.Join(failed, err); err != nil {
			return err
		}
	}
	return nil
}

// eachPageDeadline calls fn with the deadline of each leased or delayed span in a page.
func eachPageDeadline(number, page uint64, p *Page, fn func(Deadline) error) error {
	for _, s := range p.Spans {
		h := Deadline{Mailbox: number, First: page*PageSeqs + uint64(s.First), Count: uint32(s.Last-s.First) + 1}
		switch s.State {
		case SpanLeased:
			h.AtMillis = p.Leases[s.Ref].DeadlineMillis
			h.Leased = true
		case SpanDelayed:
			h.AtMillis = s.Due
		default:
			continue
		}
		if err := fn(h); err != nil {
			return err
		}
	}
	return nil
}

// Message describes a stored message: its sequence number, the address of its body, and its delivery and failure
// counts.
type Message struct {
	Seq uint64
	Address
	Attempts, Failures uint32
	Crashes            uint8
	AfterGap           bool // see [Parked.AfterGap]
	Key                KeyTag
}

// Leased holds messages under one lease with one deadline.
type Leased struct {
	Lease          [8]byte
	Attempt        [16]byte
	DeadlineMillis int64
	Messages       []Message
}

// Leased returns, in sequence order, the messages of a mailbox that are leased to a principal's receiver. They are
// delivered to the receiver again when it reconnects. Use Leased on a snapshot.
func (r Reader) Leased(number uint64, receiver [16]byte, principal string) ([]Leased, error) {
	who := Hash16(principal)
	wanted := func(l *PageLease) bool { return l.Receiver == receiver && l.Principal == who }
	return r.readLeased(number, wanted, func(read func(seq uint64) error) error {
		low, high := HolderRange(receiver)
		return r.ParkedKeysBy(number, ParkedSpilledByHolder, low, high, func(k ParkedKey) error { return read(k.Seq) })
	})
}

// LeasedUnder returns the messages that one lease of a principal holds, like [Reader.Leased]. It may omit those that
// are not among seqs.
func (r Reader) LeasedUnder(number uint64, lease [8]byte, principal string, seqs []uint64) ([]Leased, error) {
	who := Hash16(principal)
	wanted := func(l *PageLease) bool { return l.ID == lease && l.Principal == who }
	return r.readLeased(number, wanted, func(read func(seq uint64) error) error {
		for _, seq := range seqs {
			if err := read(seq); err != nil && !errors.Is(err, ErrNotFound) {
				return err
			}
		}
		return nil
	})
}

// readLeased returns the messages whose leases are wanted. Of the spilled ones, it reads those that eachSpilled names.
func (r Reader) readLeased(
	number uint64, wanted func(*PageLease) bool, eachSpilled func(read func(seq uint64) error) error,
) (out []Leased, err error) {
	s, err := r.MailboxState(number)
	if err != nil || s.Leased == 0 {
		return nil, err
	}
	addParked := func(a *Parked) {
		if l := &a.Page.Leases[a.Page.Spans[0].Ref]; wanted(l) {
			out = append(out, Leased{l.ID, l.Attempt, l.DeadlineMillis, []Message{a.toMessage()}})
		}
	}
	if s.Features.Spilled.Messages > 0 {
		err = eachSpilled(func(seq uint64) error {
			a, err := r.Parked(number, seq)
			if err == nil && a.Page.IsSpilled(a.Page.Spans[0]) {
				addParked(&a)
			}
			return err
		})
	}
	if err == nil && s.Parked.Leased > 0 {
		err = r.ParkedIn(number, ParkedKey{Order: ParkedLeased}, func(a *Parked) error {
			addParked(a)
			return nil
		})
	}
	if err != nil || s.Leased == s.Parked.Leased {
		return sortLeased(out), err
	}
	err = r.Pages(number, &s, func(page uint64, p *Page) error {
		for _, span := range p.Spans {
			if span.State != SpanLeased || !wanted(&p.Leases[span.Ref]) {
				continue
			}
			messages, err := r.readMessages(number, &s, page, span)
			if err != nil {
				return err
			}
			l := &p.Leases[span.Ref]
			out = append(out, Leased{l.ID, l.Attempt, l.DeadlineMillis, messages})
		}
		return nil
	})
	return sortLeased(out), err
}

// sortLeased orders messages by their numbers, and joins neighbours of the same lease and deadline.
func sortLeased(all []Leased) (out []Leased) {
	slices.SortFunc(all, func(a, b Leased) int { return cmp.Compare(a.Messages[0].Seq, b.Messages[0].Seq) })
	for _, l := range all {
		if n := len(out); n > 0 && out[n-1].Lease == l.Lease && out[n-1].DeadlineMillis == l.DeadlineMillis {
			out[n-1].Messages = append(out[n-1].Messages, l.Messages...)
		} else {
			out = append(out, l)
		}
	}
	return out
}

// readMessages returns the messages of a span in a page, each with its address and the span's delivery counts.
func (r Reader) readMessages(number uint64, s *MailboxState, page uint64, span Span) ([]Message, error) {
	out := make([]Message, 0, int(span.Last-span.First)+1)
	last := page*PageSeqs + uint64(span.Last)
	for seq := page*PageSeqs + uint64(span.First); seq <= last; {
		addresses, err := r.addressesFrom(number, s, seq)
		if errors.Is(err, ErrNotFound) {
			return nil, wrapDamaged("address of a leased message", err)
		}
		if err != nil {
			return nil, err
		}
		for i := 0; seq <= last && i < len(addresses); i++ {
			out = append(out, Message{
				Seq: seq, Address: addresses[i], Attempts: span.Attempts, Failures: span.Failures,
				Crashes: span.Crashes,
			})
			seq++
		}
	}
	return out, nil
}
