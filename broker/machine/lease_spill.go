package machine

import (
	"bytes"
	"maps"
	"math"
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// A mailbox keeps the leases of MaxResident messages in memory, and some commands read all these resident messages.
// From levelSpill on, further messages are spilled when they are leased: they are parked, and only the store indexes
// their leases. Neither the memory of a mailbox nor the work of a command grows with their number.
//
// Suspects that must be kept apart are always resident, and so are the messages of a strict mailbox. Nobody looks for
// the oldest spilled messages of a receiver, so all of them count as being handled when their lease expires.

// spillFrom is MaxResident, except in tests.
var spillFrom = uint64(MaxResident)

// maxLeased returns how many messages of one mailbox may be leased at a time.
func (t *transaction) maxLeased() uint64 {
	if t.level < levelSpill {
		return MaxResident
	}
	return MaxInFlight
}

// countResident counts the leased messages that are tracked in memory, which are those that are not spilled.
func (mb *mailbox) countResident() uint64 { return mb.counts.leased - mb.features.Spilled.Messages }

// mustSpill reports whether n more leased messages do not fit into memory.
func (mb *mailbox) mustSpill(rows mailboxRows, n uint64) bool {
	return mb.countResident()+n > spillFrom && rows.level >= levelSpill && !mb.settings.strict
}

// spilledCopy returns a lease as a spilled message has it.
func spilledCopy(l storage.PageLease) storage.PageLease {
	l.Spilled = true
	if l.Workers != storage.NoneAtWork {
		l.Workers = 0
	}
	return l
}

// keepsApart reports whether the messages of a span are suspects that later lease commands must know of.
func (op *leasing) keepsApart(s *storage.Span) bool {
	return op.lease.Blame == storage.BlameNone && s.Crashes >= SuspectCrashes ||
		op.lease.Blame == storage.BlameShared && op.mailbox.stageOf(s) != StageNone
}

// hasRoomFor reports whether the messages of a span can be spilled, or fit into the reserve of resident messages.
func (op *leasing) hasRoomFor(s *storage.Span) bool {
	return op.mailbox.countResident()+storage.PageSeqs <= MaxResident+leaseReserve || !op.keepsApart(s)
}

// countSpilled adds messages to the counts of spilled ones if sign is 1, and subtracts them if it is -1.
func (mb *mailbox) countSpilled(rows mailboxRows, p *page, s seqSpan, sign int) {
	c := &mb.features.Spilled
	if m := p.parked; m != nil {
		c.PieceBytes += uint64(sign) * m.link.Bytes
		if m.rules.Ordered {
			mb.keyQueueFor(rows, m).spilled += sign
		}
	}
	for _, a := range p.addressesOf(s.first, s.last) {
		c.Messages += uint64(sign)
		c.Bytes += uint64(sign) * uint64(a.Length)
	}
}

// noteSpilled indexes newly spilled messages until the next write.
func (ps *parkedSet) noteSpilled(l *storage.PageLease, s seqSpan) {
	if ps.spilled == nil {
		ps.spilled = map[uint64][]uint64{}
	}
	by := storage.HolderIndex(l.Receiver, l.Attempt)
	for seq := s.first; seq <= s.last; seq++ {
		ps.spilled[by] = append(ps.spilled[by], seq)
	}
}

// listSpilled returns the spilled messages whose leases are wanted and have a [storage.HolderIndex] from low to high.
// It returns the first limit of them, in the order of that index.
func (mb *mailbox) listSpilled(
	rows mailboxRows, low, high uint64, limit int, wanted func(*storage.PageLease) bool,
) (all []*parkedMessage) {
	found := map[storage.ParkedKey]*parkedMessage{}
	add := func(by, seq uint64) {
		m := mb.parked.get(rows, seq)
		if m == nil || !m.IsSpilled(*m.span()) {
			return
		}
		if l := &m.Leases[m.span().Ref]; wanted(l) && storage.HolderIndex(l.Receiver, l.Attempt) == by {
			found[storage.ParkedKey{By: by, Seq: seq}] = m
		}
	}
	rows.recordError(rows.reader.ParkedKeysBy(rows.mailbox, storage.ParkedSpilledByHolder, low, high,
		func(k storage.ParkedKey) error {
			if len(found) == limit {
				return storage.ErrStop
			}
			add(k.By, k.Seq)
			return nil
		}))
	pending := mb.parked.spilled
	if low == high {
		pending = map[uint64][]uint64{low: pending[low]}
	}
	for by, seqs := range pending {
		for i := 0; i < len(seqs) && low <= by && by <= high; i++ {
			add(by, seqs[i])
		}
	}
	for _, k := range slices.SortedFunc(maps.Keys(found), compareParkedKeys)[:min(limit, len(found))] {
		all = append(all, found[k])
	}
	return all
}

// listSpilledOfAttempt returns the spilled messages of a receiver's attempt whose leases are wanted, in the order of
// their numbers. The zero attempt has none.
func (mb *mailbox) listSpilledOfAttempt(
	rows mailboxRows, receiver, attempt [16]byte, wanted func(*storage.PageLease) bool,
) []*parkedMessage {
	if mb.features.Spilled.Messages == 0 || attempt == [16]byte{} {
		return nil
	}
	by := storage.HolderIndex(receiver, attempt)
	return mb.listSpilled(rows, by, by, MaxResident, func(l *storage.PageLease) bool {
		return l.Receiver == receiver && l.Attempt == attempt && wanted(l)
	})
}

// listLeasesOfAttempt returns the leases that have the command's attempt id, including those that are spilled whole.
func (op *leasing) listLeasesOfAttempt() []*lease {
	mb := op.mailbox
	all := mb.leases.ofAttempt(op.lease.Attempt)
	unknown := func(l *storage.PageLease) bool { return l.Principal == op.lease.Principal && !mb.leases.has(l.ID) }
	for _, m := range mb.listSpilledOfAttempt(op.rows, op.lease.Receiver, op.lease.Attempt, unknown) {
		l := &m.Leases[m.span().Ref]
		if !slices.ContainsFunc(all, func(have *lease) bool { return have.id == l.ID }) {
			all = append(all, &lease{
				id: l.ID, principal: l.Principal, receiver: l.Receiver, attempt: l.Attempt, first: math.MaxUint64,
			})
		}
	}
	return all
}

// loadSpilled reads which messages of a queue are spilled. The queue was not in memory, so none of them has changed.
func (q *keyQueue) loadSpilled(rows mailboxRows) {
	by := storage.KeyIndex(q.key, 0).By
	rows.recordError(rows.reader.ParkedKeysBy(rows.mailbox, storage.ParkedSpilledByKey, by, by,
		func(k storage.ParkedKey) error {
			q.leased = append(q.leased, k.Seq)
			q.spilled++
			return nil
		}))
}

// PlanReleases returns the commands that release all messages of a mailbox that are leased to a principal, or to
// anybody if principal is "".
func PlanReleases(rows storage.Reader, mb *storage.Mailbox, principal string) (all []Release, err error) {
	who := storage.Hash16(principal)
	held := map[[16]byte]int{}
	err = rows.CountLeased(mb.Number, func(l *storage.PageLease, span *storage.Span) {
		if principal == "" || l.Principal == who {
			held[l.Receiver] += int(span.Last-span.First) + 1
		}
	})
	compare := func(a, b [16]byte) int { return bytes.Compare(a[:], b[:]) }
	for _, receiver := range slices.SortedFunc(maps.Keys(held), compare) {
		for left := held[receiver]; left > 0; left -= MaxResident {
			all = append(all, Release{Principal: principal, Mailbox: mb.ID, Receiver: receiver})
		}
	}
	return all, err
}
