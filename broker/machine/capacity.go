package machine

import (
	"math"

	"github.com/sealmq/sealmq/storage"
)

// claim describes the capacity that a new message or piece needs.
type claim struct {
	size            uint64 // not above the mailbox's limit
	piece, imported bool
	// Of a piece or a large message: the number of the newest piece of its upload, the bytes of the pieces before it,
	// and the bytes of the pieces that it replaces.
	upload, before, replaced uint64

	quota QuotaTerms
	rules *storage.Rules // of a message that is sent, if it has any
}

// makeRoom frees capacity for a claim, and reports whether the message may be stored. It removes retained and expired
// messages, oldest first. If that would be enough, it also removes idle uploads, and unleased messages of a mailbox
// with overflow=drop-oldest. From levelAdmission on, an import removes only what has expired.
//
// From levelWholeSend on, a claim that has removed anything unexpired always succeeds. A piece therefore drops no
// message, because its upload may never finish. With drop-oldest, the byte limit applies to messages and to uploads
// separately.
func (mb *mailbox) makeRoom(rows mailboxRows, c claim) bool {
	set, whole := mb.settings, rows.level >= levelWholeSend
	drops := set.dropOldest && !(c.imported && rows.level >= levelWholeImport)
	apart := drops && whole // uploads are counted apart from messages
	sparesRetained := apart && c.piece || c.imported && rows.level >= levelAdmission
	limit, maxBytes := set.messages, set.bytes-c.size
	if c.piece && drops {
		limit = math.MaxUint64
	}
	var messages, bytes uint64
	fits := func() bool { return messages < limit && bytes <= maxBytes }
	leasesLeaveRoom := func(uncounted uint64) bool {
		return mb.counts.leased < limit && mb.leasedBytes(rows)+mb.piecesInUse(rows)-uncounted <= maxBytes
	}
	removed := false
	for before := mb.epochs.countLive(); rows.err == nil; {
		waiting := mb.epochs.countLive()
		uncounted := c.replaced
		messages = waiting - mb.counts.parked.Pieces
		bytes = mb.counts.bytes
		if apart && c.piece {
			bytes = mb.counts.parked.UploadBytes
		} else if apart {
			uncounted = mb.counts.parked.UploadBytes - c.before
		}
		bytes -= min(bytes, uncounted)
		if fits() {
			return true
		}
		if before-waiting < MaxDropped && mb.expireFirstParked(rows) {
			continue
		}
		// Retained messages give way first, unless that would be in vain.
		if r := &mb.features.Retained; r.Messages > 0 && before-waiting < MaxDropped && !sparesRetained &&
			(messages-r.Messages < limit && bytes-min(bytes, r.Bytes) <= maxBytes ||
				drops && leasesLeaveRoom(uncounted)) {
			mb.removeOldestRetained(rows)
			removed = true
			continue
		}
		p, span, ok := mb.oldestUnleased(rows)
		if before-waiting >= MaxDropped {
			return removed
		}
		var addresses []storage.Address
		ok = ok && !(apart && c.piece)
		if ok {
			addresses = p.addressesOf(p.seq(span.First), p.seq(span.Last))
		}
		gone := func(a *storage.Address) bool { return mb.goneByExpiry(rows, p, span, a) }
		past := ok && gone(&addresses[0])
		if !past && (!ok || !drops || !leasesLeaveRoom(uncounted)) {
			if removed || c.imported || messages >= limit || apart && !c.piece ||
				!mb.evictIdleUploads(rows, bytes-maxBytes, c.upload) {
				return removed
			}
			removed = true
			continue
		}
		n := 0
		for n < len(addresses) && !fits() && gone(&addresses[n]) == past {
			messages--
			bytes = bytes - uint64(addresses[n].Length)
			n++
		}
		span.Last = span.First + uint8(n-1)
		if past {
			mb.expireSpan(rows, p, span)
		} else {
			mb.noteDisplaced(rows, p, span, c.rules)
			mb.dropSpan(rows, p, span)
			removed = whole
		}
	}
	return false
}

// oldestUnleased returns the oldest span of messages that are not leased, and reads the addresses of its page.
func (mb *mailbox) oldestUnleased(rows mailboxRows) (p *page, span storage.Span, ok bool) {
	ready := mb.startPicking(rows, everyEpoch)
	p, seqs := ready.nextReady(storage.PageSeqs)
	if mb.epochs.advanceFresh(everyEpoch, ready.fresh) {
		mb.dirty = true
	}
	before := mb.queue.next
	if p != nil {
		before = seqs.first
	}
	if waits, at := mb.firstWaiting(rows, before); waits != nil {
		p = waits
		seqs = at
	}
	if p == nil || rows.err != nil {
		return nil, span, false
	}
	p.makeRoom()
	mb.queue.readAddresses(rows, p)
	return p, p.spanAt(p.offset(seqs.first), p.offset(seqs.last)), rows.err == nil
}

// isWaiting reports whether a message in a state is neither ready nor leased, and can be dropped.
func isWaiting(s storage.SpanState) bool {
	return s == storage.SpanDelayed || s == storage.SpanDead || s == storage.SpanBehind
}

// firstWaiting returns the first delayed, dead or behind messages below a sequence number, and their page, which is nil
// if there are none. The next search starts where this one ended.
func (mb *mailbox) firstWaiting(rows mailboxRows, before uint64) (found *page, at seqSpan) {
	c := &mb.counts
	parked := c.parked.Delayed + c.parked.Dead
	inQueue := c.delayed + c.dead - parked
	for seq := max(mb.noneWaits, mb.queue.head); inQueue > 0 && seq < before && rows.err == nil; {
		p := mb.queue.loadPage(rows, pageOf(seq))
		span := p.spanAt(p.offset(seq), p.offset(min(p.end(), before-1)))
		if isWaiting(span.State) {
			found = p
			at = seqSpan{seq, p.seq(span.Last)}
			before = seq
			break
		}
		seq = p.seq(span.Last) + 1
	}
	if parked+c.parked.Behind > 0 {
		if m := mb.parked.firstWaiting(rows, mb.noneWaits, before); m != nil {
			found = &m.page
			before = m.seq()
			at = seqSpan{before, before}
		}
	}
	mb.noneWaits = max(mb.noneWaits, before)
	return found, at
}

// leasedBytes returns the size of the body records of all leased messages. Only a full mailbox with
// overflow=drop-oldest needs it, so the sum is computed on first use and maintained from then on.
func (mb *mailbox) leasedBytes(rows mailboxRows) uint64 {
	if mb.leased.known || mb.settings.bytes == math.MaxUint64 {
		return mb.leased.bytes
	}
	mb.leased = leasedSum{known: true, bytes: mb.features.Spilled.Bytes}
	inQueue := mb.counts.leased > mb.counts.parked.Leased
	for number := pageOf(mb.queue.head); inQueue && number <= pageOf(mb.leases.lastSeq()); number++ {
		p := mb.queue.loadPage(rows, number)
		for _, s := range p.Spans {
			if s.State != storage.SpanLeased {
				continue
			}
			mb.queue.readAddresses(rows, p)
			if rows.err != nil {
				return 0
			}
			for _, a := range p.addressesOf(p.seq(s.First), p.seq(s.Last)) {
				mb.leased.bytes += uint64(a.Length)
			}
		}
	}
	for _, m := range mb.parkedUnderLeases(rows, func(*storage.PageLease) bool { return true }) {
		mb.leased.bytes += uint64(m.address[0].Length)
	}
	return mb.leased.bytes
}

// leasedSum is the size of the body records of all leased messages, once somebody has asked for it.
type leasedSum struct {
	known bool
	bytes uint64
}

// add increases the sum of leased bytes, unless that sum has not been computed yet.
func (l *leasedSum) add(bytes uint64) {
	if l.known {
		l.bytes += bytes
	}
}
