package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Prolong is one bounded step of giving waiting messages the mailbox's present TTL, counted from when they were stored.
// It never shortens a life, and leaves alone the messages that have expired or are not in one of [ProlongStates].
//
// No message outlives the expiry time that its sender has sealed. The owner keeps its epoch keys for that time, and the
// time includes a sender's own TTL, of which the rows know only if it was the shorter one.
//
// [Outcome.Codes] has one run of CodeOK with the number of prolonged messages, unless that is 0.
type Prolong struct {
	Principal string
	Mailbox   [16]byte
	Items     []ProlongItem // up to [MaxProlongItems], ascending
}

// ProlongItem names a message, and has the expiry time that the leader has read from its clear header.
type ProlongItem struct {
	Seq           uint64
	SealedMinutes uint32
}

// ProlongStates contains the states in which a message waits for an ack. Pieces live as long as their message.
var ProlongStates = storage.StatesOf(storage.SpanFresh, storage.SpanReturned, storage.SpanLeased, storage.SpanDelayed,
	storage.SpanBehind)

// Append appends the command to an entry.
func (c *Prolong) Append(dst []byte) []byte {
	start := len(dst)
	dst = append(appendPrincipal(begin(dst, KindProlong), c.Principal), c.Mailbox[:]...)
	dst = codec.AppendUvarint(dst, uint64(len(c.Items)))
	for _, it := range c.Items {
		dst = codec.AppendU32(codec.AppendUvarint(dst, it.Seq), it.SealedMinutes)
	}
	return frame(dst, start)
}

func (c *Prolong) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.Items = make([]ProlongItem, r.Count(MaxProlongItems, 5))
	for i := range c.Items {
		c.Items[i] = ProlongItem{r.Uvarint(), r.U32()}
		if i > 0 && c.Items[i].Seq <= c.Items[i-1].Seq {
			r.Fail(errRange)
		}
	}
}

// prolongMessages gives waiting messages a later expiry time, and adds a CodeOK for each that has got one. It skips the
// other items, and refuses if the mailbox does not exist.
func (m *Mail) prolongMessages(c *Prolong, o *Outcome) {
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	var changed []*page
	for _, it := range c.Items {
		p := mb.findWaiting(rows, it.Seq)
		if rows.err != nil {
			return
		}
		if p == nil || !mb.prolongMessage(rows, p, it) {
			continue
		}
		o.addCodes(CodeOK, 1)
		if p.parked != nil {
			mb.parked.markChanged(rows, p.parked)
		} else if len(changed) == 0 || changed[len(changed)-1] != p {
			changed = append(changed, p)
		}
	}
	for _, p := range changed {
		mb.queue.rewriteAddresses(rows, p)
	}
}

// findWaiting returns the page of a message, with its addresses, or nil if it is not in one of ProlongStates.
func (mb *mailbox) findWaiting(rows mailboxRows, seq uint64) *page {
	if mb.queue.head <= seq && seq < mb.queue.next {
		p := mb.queue.loadPage(rows, pageOf(seq))
		if ProlongStates.Has(p.spanAt(p.offset(seq), p.offset(seq)).State) {
			mb.queue.readAddresses(rows, p)
			return p
		}
	}
	if m := mb.parked.get(rows, seq); m != nil && ProlongStates.Has(m.span().State) {
		return &m.page
	}
	return nil
}

// prolongMessage changes the expiry time of a message in memory, and reports whether it has become later.
func (mb *mailbox) prolongMessage(rows mailboxRows, p *page, it ProlongItem) bool {
	a := &p.addressesOf(it.Seq, it.Seq)[0]
	ttl := min(mb.settings.ttlMillis, mb.settings.maxTTLMillis)
	until := min(it.SealedMinutes, minutesUp(a.StoredMillis+ttl))
	if until <= a.NotAfterMinutes || a.SenderTTL || rows.hasExpired(a.NotAfterMinutes) {
		return false
	}
	a.NotAfterMinutes = until
	mb.expiry.addStored(rows, until, it.Seq)
	mb.dirty = true
	return true
}
