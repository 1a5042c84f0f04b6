package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Purge is one bounded step of deleting the messages that are in some states. A message is deleted if the command names
// it and it is in one of the states when the command is applied. Its lease ends, and its pieces are deleted with it.
//
// [Outcome.Codes] has one run of CodeOK with the number of deleted messages, unless that is 0. [Outcome.More] means
// that retained messages are left, so the command should be repeated.
type Purge struct {
	Principal string
	Mailbox   [16]byte
	States    storage.States // a subset of [PurgeStates]
	// Queued names up to [MaxPurgeQueued] sequence numbers, or none. Parked messages among them are not affected.
	Queued SeqRange
	// Parked names up to [MaxPurgeParked] parked messages, in descending order. Deleting the first message of an
	// ordering key makes the next one ready. In ascending order, a purge of ready messages would delete the whole key.
	Parked []uint64
	// RetainedBefore names the retained messages with lower sequence numbers.
	RetainedBefore uint64
}

// PurgeStates contains the states that a [Purge] can select.
var PurgeStates = storage.StatesOf(storage.SpanFresh, storage.SpanReturned, storage.SpanLeased, storage.SpanDelayed,
	storage.SpanDead, storage.SpanBehind, storage.SpanRetained)

// Append appends the command to an entry.
func (c *Purge) Append(dst []byte) []byte {
	start := len(dst)
	dst = append(appendPrincipal(begin(dst, KindPurge), c.Principal), c.Mailbox[:]...)
	dst = codec.AppendU16(dst, uint16(c.States))
	dst = codec.AppendUvarint(codec.AppendUvarint(dst, c.Queued.First), uint64(c.Queued.Count))
	dst = codec.AppendUvarint(dst, uint64(len(c.Parked)))
	for _, seq := range c.Parked {
		dst = codec.AppendUvarint(dst, seq)
	}
	return frame(codec.AppendUvarint(dst, c.RetainedBefore), start)
}

func (c *Purge) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.States = storage.States(r.U16())
	if c.States&^PurgeStates != 0 {
		r.Fail(errUnsupported)
	}
	c.Queued = SeqRange{First: r.Uvarint(), Count: uint32(r.Length(MaxPurgeQueued))}
	if c.Queued.First+uint64(c.Queued.Count) < c.Queued.First {
		r.Fail(errRange)
	}
	c.Parked = make([]uint64, r.Count(MaxPurgeParked, 1))
	for i := range c.Parked {
		c.Parked[i] = r.Uvarint()
		if i > 0 && c.Parked[i] >= c.Parked[i-1] {
			r.Fail(errRange)
		}
	}
	c.RetainedBefore = r.Uvarint()
}

// purgeMessages removes those of the given queued, parked and retained messages that are in one of c.States, and adds a
// CodeOK for each. It sets o.More if retained ones are left to remove, and refuses if the mailbox does not exist.
func (m *Mail) purgeMessages(c *Purge, o *Outcome) {
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	before := mb.measureOccupancy()
	removed := 0
	remove := func(p *page, span storage.Span) {
		if c.States.Has(span.State) {
			mb.moveSpan(rows, p, span, storage.Span{State: storage.SpanDone, Ref: storage.NoRef})
			removed += int(span.Last-span.First) + 1
		}
	}
	end := min(c.Queued.First+uint64(c.Queued.Count), mb.queue.next)
	for seq := max(c.Queued.First, mb.queue.head); seq < end && rows.err == nil; {
		p := mb.queue.loadPage(rows, pageOf(seq))
		span := p.spanAt(p.offset(seq), p.offset(min(end-1, p.end())))
		seq = p.seq(span.Last) + 1
		remove(p, span)
	}
	for _, seq := range c.Parked {
		if a := mb.parked.get(rows, seq); a != nil {
			remove(&a.page, *a.span())
		}
	}
	if c.States.Has(storage.SpanRetained) {
		var n int
		n, o.More = mb.purgeRetained(rows, c.RetainedBefore)
		removed += n
	}
	if removed > 0 {
		o.addCodes(CodeOK, removed)
	}
	mb.finishChange(rows, o, before)
}

// purgeRetained removes the oldest retained messages below a sequence number, and reports whether any are left. A
// reader that has not reached them is told that its position is gone.
func (mb *mailbox) purgeRetained(rows mailboxRows, before uint64) (removed int, more bool) {
	c := &mb.features.Retained
	for work := 0; c.Messages > 0 && c.First < before && rows.err == nil; removed++ {
		if work >= MaxPurgeParked {
			return removed, true
		}
		work += mb.removeOldestRetained(rows)
	}
	return removed, false
}

// Cancel deletes messages that were sent with a delay, before they first become due. Messages are identified by
// sequence number, or by the IDs under which Principal sent them. Any other message gets CodeNotFound and is not
// changed. The outcome lists the results for Ranges before those for IDs. Passing the ID of one of the principal's
// uploads deletes the upload's pieces.
type Cancel struct {
	Principal string
	Mailbox   [16]byte
	Ranges    []SeqRange // may be empty if there are ids
	IDs       [][16]byte
}

// Append appends the command to an entry.
func (c *Cancel) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindCancel)
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.Mailbox[:]...)
	dst = codec.AppendUvarint(dst, uint64(len(c.IDs)))
	for i := range c.IDs {
		dst = append(dst, c.IDs[i][:]...)
	}
	return frame(appendRanges(dst, c.Ranges), start)
}

func (c *Cancel) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.IDs = c.IDs[:0]
	for range r.Count(MaxRangeMessages, 16) {
		c.IDs = append(c.IDs, r.Array16())
	}
	c.Ranges = readSomeRanges(r, c.Ranges)
	if len(c.IDs)+len(c.Ranges) == 0 {
		r.Fail(errRange)
	}
}

// cancelMessages removes delayed messages that have had no attempt, named by number or by their sender's ID. An ID may
// also name an unfinished upload, which is removed. Anything else gets CodeNotFound.
func (m *Mail) cancelMessages(c *Cancel, o *Outcome) {
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	cancel := func(p *page, span storage.Span) Code {
		if span.State != storage.SpanDelayed || span.Attempts > 0 {
			return CodeNotFound
		}
		mb.moveSpan(rows, p, span, storage.Span{State: storage.SpanDone, Ref: storage.NoRef})
		return CodeOK
	}
	if len(c.Ranges) > 0 {
		mb.changeRanges(rows, o, c.Ranges, CodeNotFound, cancel)
	}
	sender := m.names.hash(c.Principal)
	for _, id := range c.IDs {
		code := CodeNotFound
		if a := mb.parked.findByID(rows, senderID(sender, id)); a != nil && a.isPiece() {
			mb.removePiece(rows, a)
			code = CodeOK
		} else if a != nil {
			code = cancel(&a.page, *a.span())
		}
		o.addCodes(code, 1)
	}
	o.Ready = mb.countReady()
	o.Held = mb.counts.leased + mb.counts.delayed
}
