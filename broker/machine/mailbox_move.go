package machine

import (
	"cmp"

	"github.com/sealmq/sealmq/storage"
)

// append stores a message under the next number, as ready. The caller must have added its key epoch.
func (mb *mailbox) append(rows mailboxRows, a storage.Address) (seq uint64) {
	seq = mb.line.append(rows, a)
	e := mb.epochs.of(a.Epoch)
	e.Waiting++
	e.Ready++
	mb.counts.bytes += uint64(a.Length)
	if a.Shared.Length > 0 {
		mb.share(rows, a.Shared)
	}
	rows.changed(1, int64(a.Length))
	mb.due.add(rows, a.NotAfterMinutes, seq)
	mb.dirty = true
	return seq
}

// expired deals with messages whose not-after has passed, and that nobody has leased.
func (mb *mailbox) expired(rows mailboxRows, p *page, piece storage.Span) {
	mb.expiredAs(rows, p, piece, piece)
}

// expiredAs deals with messages whose not-after has passed, and that would have the state as otherwise. Those that
// were handed back become dead letters (see [transaction.diesOnExpiry]), and so do those whose key was stalled. The
// others are removed.
func (mb *mailbox) expiredAs(rows mailboxRows, p *page, piece, as storage.Span) {
	remove := func(part storage.Span) {
		mb.end(rows, p, part, storage.Ended{Expired: uint64(part.Last-part.First) + 1})
	}
	stalledUntil := mb.pieceStalledUntil(rows, p, piece)
	ended := storage.Span{State: piece.State, Attempts: as.Attempts}
	if stalledUntil == 0 && !rows.diesOnExpiry(ended, &storage.Address{}) {
		remove(piece)
		return
	}
	if as.State != storage.SpanDead {
		as.State, as.Reason, as.Ref, as.Due, as.Crashes = storage.SpanDead, storage.DeadExpired, 0, 0, 0
		as.LastFailed = max(as.LastFailed, uint32(rows.now/1000)) // a message is dead since it last failed
		as.FirstFailed = cmp.Or(as.FirstFailed, as.LastFailed)
	}
	dies := func(a *storage.Address) bool { return rows.diesOnExpiry(ended, a) || expiredInStall(a, stalledUntil) }
	mb.byAddress(rows, p, piece, dies, func(part storage.Span, dies bool) {
		if dies {
			mb.move(rows, p, part, as)
		} else {
			remove(part)
		}
	})
}

// diesOnExpiry reports whether a message in the state s becomes a dead letter when it expires, and so keeps its room.
// That is so if it was delivered, unless its sender set the TTL. A release does not count as a delivery.
func (t *transaction) diesOnExpiry(s storage.Span, a *storage.Address) bool {
	return t.level >= LevelDeadExpiry && s.Attempts > 0 && s.State != storage.SpanDead && !a.SenderTTL
}

// goneByExpiry reports whether a message of a piece has expired, and is not to become a dead letter.
func (mb *mailbox) goneByExpiry(rows mailboxRows, p *page, piece storage.Span, a *storage.Address) bool {
	return rows.past(a.NotAfterMinutes) && !rows.diesOnExpiry(piece, a) &&
		!expiredInStall(a, mb.pieceStalledUntil(rows, p, piece))
}

// dropped removes messages that nobody has acknowledged, to make room for another.
func (mb *mailbox) dropped(rows mailboxRows, p *page, piece storage.Span) {
	mb.end(rows, p, piece, storage.Ended{Dropped: uint64(piece.Last-piece.First) + 1})
}

func (mb *mailbox) end(rows mailboxRows, p *page, piece storage.Span, ended storage.Ended) {
	if rows.level >= LevelCountEnded && piece.State != storage.SpanPiece {
		mb.counts.ended.Add(ended)
		rows.group.Ended.Add(ended)
	}
	if mb.settings.keepMinutes > 0 {
		mb.trimUnread(rows, p, piece)
	}
	mb.noteRemoved(rows, p, piece)
	done := storage.Span{State: storage.SpanDone, Ref: storage.NoRef}
	if p.aside != nil && ended.Expired > 0 {
		done.Reason = storage.DeadExpired // This is for the receipt. The state is never stored.
	}
	mb.move(rows, p, piece, done)
}

// move gives the messages of a piece the state of to, and updates every count that depends on states. All of them must
// be in the state that piece has. Messages change their state in no other way, but for the shortcuts, which must follow
// every change here. Those that become delayed or dead leave the line.
func (mb *mailbox) move(rows mailboxRows, p *page, piece, to storage.Span) {
	leaves := to.State == storage.SpanDelayed || to.State == storage.SpanDead
	mb.moveTo(rows, p, piece, to, p.aside != nil || leaves && rows.level >= LevelAside)
}

// moveTo is move for messages that are aside from then on, or in the line.
func (mb *mailbox) moveTo(rows mailboxRows, p *page, piece, to storage.Span, aside bool) {
	to.First, to.Last = piece.First, piece.Last
	if mb.line.readAddresses(rows, p); rows.err != nil {
		return
	}
	if done := to.State == storage.SpanDone; (p.aside != nil || mb.settings.strict) &&
		(done || to.State == storage.SpanDead && mb.settings.passDead) {
		mb.noteLeaving(rows, p, piece, done && to.Ref != storage.NoRef)
	}
	if p.aside != nil && p.aside.rules.Ordered {
		to.State = mb.takeTurn(rows, p.aside, piece.State, to.State)
	}
	numbers := seqSpan{p.seq(piece.First), p.seq(piece.Last)}
	live := mb.counts.bytes
	p.byEpoch(numbers.first, numbers.last, func(epoch uint32, s seqSpan, sizeBytes uint64) {
		mb.leave(piece.State, epoch, s, sizeBytes, p.aside != nil)
		mb.enter(to.State, epoch, s, sizeBytes, aside)
	})
	if p.aside != nil || mb.passed != (passedOver{}) {
		mb.countPriorities(p.aside, piece.State, to.State)
	}
	if mb.counts.shared > 0 && to.State == storage.SpanDone {
		mb.unshare(rows, p.addressesOf(numbers.first, numbers.last))
	}
	rows.changed(int(numbers.count()), int64(mb.counts.bytes-live))
	if piece.State == storage.SpanLeased {
		mb.leases.unhold(p.Leases[piece.Ref].ID, numbers.count())
	}
	if to.State == storage.SpanLeased {
		mb.leases.hold(&p.Leases[to.Ref], numbers, aside)
	}
	mb.dirty = true
	switch {
	case p.aside != nil:
		mb.changeAside(rows, p.aside, piece, to)
		return
	case aside:
		mb.setAside(rows, p, piece, to)
		to = storage.Span{First: to.First, Last: to.Last, State: storage.SpanDone, Ref: storage.NoRef}
	}
	p.set(to)
	if to.State == storage.SpanDone && p.done() {
		mb.line.deleteAddresses(rows, p)
	}
}

// setAside gives each message of a page that is about to leave the line rows of its own, with the state of to.
func (mb *mailbox) setAside(rows mailboxRows, p *page, from, to storage.Span) {
	for at := int(to.First); at <= int(to.Last); at++ {
		seq := p.seq(uint8(at))
		row := storage.Aside{Seq: seq, Address: p.addressesOf(seq, seq)[0]}
		one := to
		one.First, one.Last = uint8(at), uint8(at)
		if one.State == storage.SpanLeased {
			row.Page.Leases, one.Ref = []storage.PageLease{p.Leases[to.Ref]}, 0
		}
		row.Page.Spans = []storage.Span{one}
		mb.changeAside(rows, newAsideMessage(&row), from, one)
	}
}

// changeAside gives a message aside another state.
func (mb *mailbox) changeAside(rows mailboxRows, m *asideMessage, from, to storage.Span) {
	wasPiece := m.isPiece()
	if m.rules.Receipt.Asked() {
		mb.tellSender(rows, m, from, to)
	}
	m.moves++
	if m.set(to); rows.level >= LevelAges {
		m.wait = m.waitAfter(from, to, rows.now)
	}
	if to.State != storage.SpanDelayed {
		m.id = [16]byte{} // from now on it cannot be cancelled
	}
	switch to.State {
	case storage.SpanDead:
		m.address[0].NotAfterMinutes = mb.deadUntil(rows)
		mb.due.also(rows, mb.line.next, m.address[0].NotAfterMinutes)
	case storage.SpanDone:
		if to.Ref != storage.NoRef && m.seq() >= mb.line.kept() {
			p := mb.line.states(rows, m.number) // still remembers acks
			p.set(storage.Span{First: to.First, Last: to.Last, State: to.State, Ref: p.acked(m.Acked[to.Ref])})
		}
	}
	mb.aside.put(rows, m)
	if m.link.Pieces > 0 && m.done() && !m.bound() {
		mb.takeAlong(rows, m, wasPiece)
	}
}

// waitAfter returns since when a message waits once it has gone from one state to another.
func (m *asideMessage) waitAfter(from, to storage.Span, now int64) storage.Wait {
	w, delayed := m.wait, to.State == storage.SpanDelayed
	switch {
	case to.State == storage.SpanDead, to.State == storage.SpanDone, to.State == storage.SpanPiece,
		delayed && from.State != storage.SpanLeased && to.Attempts == 0 && to.Crashes == 0: // it was sent with a delay
		return storage.Wait{}
	case from.State == storage.SpanDead:
		w.SinceMillis = now
	case w.SinceMillis != 0:
	case from.State == storage.SpanDelayed && from.Attempts == 0:
		w.SinceMillis = from.Due
	default:
		w.SinceMillis = m.address[0].StoredMillis
	}
	if from.State == storage.SpanLeased {
		w.HandedBack = to.Failures == from.Failures && to.Crashes <= from.Crashes && (delayed || w.HandedBack)
	}
	return w
}

func (mb *mailbox) leave(state storage.SpanState, epoch uint32, s seqSpan, sizeBytes uint64, aside bool) {
	n, c, a := s.count(), &mb.counts, &mb.counts.aside
	switch state {
	case spanFresh:
		mb.epochs.of(epoch).Ready -= n
	case storage.SpanReturned:
		e := mb.epochs.of(epoch)
		if e.Ready -= n; aside {
			e.Aside, a.Ready = e.Aside-n, a.Ready-n
			return
		}
		mb.epochs.returnedOf(epoch).remove(s)
		c.returned -= n
	case storage.SpanLeased:
		if c.leased -= n; aside {
			a.Leased -= n
		}
		mb.leased.add(-sizeBytes)
	case storage.SpanDelayed:
		if c.delayed -= n; aside {
			a.Delayed -= n
		}
	case storage.SpanDead:
		if c.dead -= n; aside {
			a.Dead -= n
		}
	case storage.SpanBehind:
		a.Behind -= n
	case storage.SpanPiece:
		a.Pieces -= n
	}
}

func (mb *mailbox) enter(state storage.SpanState, epoch uint32, s seqSpan, sizeBytes uint64, aside bool) {
	n, c, a := s.count(), &mb.counts, &mb.counts.aside
	switch state {
	case storage.SpanReturned:
		e := mb.epochs.of(epoch)
		if e.Ready += n; aside {
			e.Aside, a.Ready = e.Aside+n, a.Ready+n
			return
		}
		mb.epochs.returnedOf(epoch).add(s)
		c.returned += n
	case storage.SpanLeased:
		if c.leased += n; aside {
			a.Leased += n
		}
		mb.leased.add(sizeBytes)
	case storage.SpanDelayed:
		if c.delayed += n; aside {
			a.Delayed += n
		}
		mb.waitsFrom(s.first)
	case storage.SpanDead:
		if c.dead += n; aside {
			a.Dead += n
		}
		mb.waitsFrom(s.first)
	case storage.SpanBehind:
		a.Behind += n
		mb.waitsFrom(s.first)
	case storage.SpanPiece:
		a.Pieces += n
	case storage.SpanDone:
		c.bytes -= sizeBytes
		e := mb.epochs.of(epoch)
		if e.Waiting -= n; e.Waiting == 0 {
			mb.epochs.drop(epoch)
		}
	}
}

// waitsFrom notes that a message has become delayed or dead, or waits for its ordering key.
func (mb *mailbox) waitsFrom(seq uint64) {
	mb.noneWaits = min(mb.noneWaits, seq)
	if ahead := mb.aside.ahead; len(ahead) > 0 && seq <= ahead[len(ahead)-1] {
		mb.aside.ahead = nil
	}
}

// deadUntil returns the not-after of a message that dies now.
func (mb *mailbox) deadUntil(rows mailboxRows) uint32 {
	return uint32((rows.now + mb.settings.deadMillis + minuteMillis - 1) / minuteMillis)
}
