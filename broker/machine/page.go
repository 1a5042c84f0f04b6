package machine

import (
	"slices"
	"sort"

	"github.com/sealmq/sealmq/storage"
)

// spanFresh is the state of numbers that no span covers: ready and never leased.
const spanFresh storage.SpanState = 0

// maxAcked is how many leases a page remembers under which messages were acked. If there is one more, the page forgets
// half of them.
const maxAcked = 32

// page is a page of delivery states in memory, with the addresses of its messages. Both are read from the store only
// when they are needed: a page to which sends only append needs neither.
type page struct {
	number uint64
	// addresses are the addresses of the page's messages from the number known on. Unless addressesRead is set, earlier
	// ones may be only in the store. rows has the offsets at which the rows of these addresses begin; the newest
	// addresses may not have a row yet.
	addresses     []storage.Address
	room          []storage.Address // where addresses begin while the page is being filled; nil in other pages
	known         uint64
	rows          []uint8
	statesRead    bool
	addressesRead bool
	dirty         bool           // states differ from the row
	parked        *parkedMessage // the owner of this page; nil for a page of the queue

	storage.Page
}

// tailPage is the page that is being filled, with room for the addresses that stay in memory when the others have rows.
type tailPage struct {
	page
	room [2 * maxInlineAddresses]storage.Address
}

func newTailPage(number uint64) *page {
	t := &tailPage{page: page{number: number}}
	t.page.room = t.room[:0]
	t.addresses = t.page.room
	return &t.page
}

// withoutAddresses returns a copy of the page that references no address memory.
func (p *page) withoutAddresses() *page {
	b := *p
	b.addresses = nil
	b.room = nil
	return &b
}

// start returns the sequence number at offset 0 of the page.
func (p *page) start() uint64 { return p.number * storage.PageSeqs }

// first returns the lowest number of the page: numbers begin at 1.
func (p *page) first() uint64 { return max(p.start(), 1) }

// end returns the last sequence number that belongs to the page.
func (p *page) end() uint64 { return p.start() + storage.PageSeqs - 1 }

// offset returns the place of a sequence number in this page, as spans count it.
func (p *page) offset(seq uint64) uint8 { return uint8(seq - p.start()) }

// seq returns the sequence number at an offset in the page.
func (p *page) seq(offset uint8) uint64 { return p.start() + uint64(offset) }

// spanFrom returns the index of the first span that ends at or after offset, len(p.Spans) if there is none.
func (p *page) spanFrom(offset uint8) int {
	// Most commands are about the newest messages, and the spans of the others are far from the processor.
	for n := len(p.Spans); n > len(p.Spans)-6; n-- {
		if n == 0 || p.Spans[n-1].Last < offset {
			return n
		}
	}
	return sort.Search(len(p.Spans), func(i int) bool { return p.Spans[i].Last >= offset })
}

// spanAt returns the longest span of one state that starts at offset first and ends at or before last.
func (p *page) spanAt(first, last uint8) storage.Span {
	i := p.spanFrom(first)
	if i == len(p.Spans) || p.Spans[i].First > last {
		return storage.Span{First: first, Last: last}
	}
	s := p.Spans[i]
	if s.First > first {
		return storage.Span{First: first, Last: s.First - 1}
	}
	s.First = first
	s.Last = min(s.Last, last)
	return s
}

// setSpan gives the numbers from s.First to s.Last the state of s, which must not be spanFresh.
func (p *page) setSpan(s storage.Span) {
	p.dirty = true
	from := p.spanFrom(s.First)
	to := from
	for to < len(p.Spans) && p.Spans[to].First <= s.Last {
		to++
	}
	var room [3]storage.Span
	put := room[:0]
	if from < to && p.Spans[from].First < s.First {
		left := p.Spans[from]
		left.Last = s.First - 1
		put = append(put, left)
	} else if from > 0 {
		from-- // the span before s, which s may continue
		put = append(put, p.Spans[from])
	}
	right, cut := storage.Span{}, false
	if to > 0 && p.Spans[to-1].Last > s.Last && p.Spans[to-1].First <= s.Last {
		right = p.Spans[to-1]
		cut = true
		right.First = s.Last + 1
	} else if to < len(p.Spans) {
		right = p.Spans[to]
		cut = true
		to++
	}
	put = joinSpan(put, s)
	if cut {
		put = joinSpan(put, right)
	}
	p.Spans = slices.Replace(p.Spans, from, to, put...)
}

// joinSpan appends s, or lengthens the last span if s continues it.
func joinSpan(spans []storage.Span, s storage.Span) []storage.Span {
	if n := len(spans); n > 0 && int(spans[n-1].Last)+1 == int(s.First) && spans[n-1].Alike(s) {
		spans[n-1].Last = s.Last
		return spans
	}
	return append(spans, s)
}

// makeRoom removes leases that hold nothing any more, if the page has many leases. Call it before adding more. It
// moves and renumbers the leases, so the caller must not use spans that it got from the page before.
func (p *page) makeRoom() {
	if len(p.Leases) >= storage.PageSeqs {
		p.Normalize()
	}
	if len(p.Spans) >= gatherFrom && cap(p.Spans) < len(statesRoom{}.spans) {
		room := new(statesRoom)
		p.Leases = append(room.leases[:0], p.Leases...)
		p.Acked = append(room.acked[:0], p.Acked...)
		p.Spans = append(room.spans[:0], p.Spans...)
	}
}

// statesRoom is a single allocation for the states of a page whose messages are leased and acked one by one. Three
// separately growing slices would take twice the memory.
type statesRoom struct {
	leases [4]storage.PageLease
	acked  [maxAcked + 1][8]byte
	spans  [maxAcked + 6]storage.Span
}

// gatherFrom is how many spans a page must have to get a statesRoom.
const gatherFrom = 4

// leaseRef returns the index of a lease of the page, adding it if necessary.
func (p *page) leaseRef(l storage.PageLease) uint16 {
	for i := range p.Leases {
		if p.Leases[i].ID == l.ID && p.Leases[i] == l {
			return uint16(i)
		}
	}
	return p.addLease(l)
}

// addLease adds a lease that the page does not have.
func (p *page) addLease(l storage.PageLease) uint16 {
	p.Leases = append(p.Leases, l)
	return uint16(len(p.Leases) - 1)
}

// ackRef returns the index of a lease under which messages were acked, adding it if necessary.
func (p *page) ackRef(id [8]byte) uint16 {
	if i := slices.Index(p.Acked, id); i >= 0 {
		return uint16(i)
	}
	p.Acked = append(p.Acked, id)
	return uint16(len(p.Acked) - 1)
}

// ackedBy reports whether the page remembers that the messages of span were acked under a lease.
func (p *page) ackedBy(span storage.Span, id [8]byte) bool {
	return span.State == storage.SpanDone && span.Ref != storage.NoRef && p.Acked[span.Ref] == id
}

// forgetAcked removes half of the leases under which messages were acked, if there are too many: those of the lowest
// numbers. Which ones it removes depends on the spans alone, never on the order of the ids in memory. It renumbers the
// leases, so the caller must not use spans that it got from the page before.
func (p *page) forgetAcked() {
	if len(p.Acked) <= maxAcked {
		return
	}
	const n = maxAcked / 2
	p.Normalize() // orders the ids by the spans
	spans := p.Spans[:0]
	for _, s := range p.Spans {
		if s.State == storage.SpanDone && s.Ref != storage.NoRef {
			if int(s.Ref) < n {
				s.Ref = storage.NoRef
			}
		}
		spans = joinSpan(spans, s)
	}
	p.Spans = spans
	p.Normalize()
}

// isDone reports whether the page is full and all of its messages are done.
func (p *page) isDone() bool {
	if n := len(p.Spans); n == 0 || p.Spans[n-1].Last != storage.PageSeqs-1 {
		return false
	}
	next := int(p.offset(p.first()))
	for i := range p.Spans {
		if int(p.Spans[i].First) != next || p.Spans[i].State != storage.SpanDone {
			return false
		}
		next = int(p.Spans[i].Last) + 1
	}
	return next == storage.PageSeqs
}

// addressesOf returns the addresses of the numbers from first to last. They must have been read.
func (p *page) addressesOf(first, last uint64) []storage.Address {
	return p.addresses[first-p.known : last-p.known+1]
}

// forgetAddresses removes all addresses from memory but the last few, which have no row yet.
func (p *page) forgetAddresses(keep int) {
	gone := len(p.addresses) - keep
	kept := p.addresses[gone:]
	p.addresses = append(p.room[:0], kept...)
	p.known += uint64(gone)
	p.rows = p.rows[:0]
	p.addressesRead = false
}

// splitByEpoch divides the numbers from first to last into ranges of one key epoch. It calls fn with each range and the
// size of its body records.
func (p *page) splitByEpoch(first, last uint64, fn func(epoch uint32, s seqSpan, sizeBytes uint64)) {
	for addresses := p.addressesOf(first, last); len(addresses) > 0; {
		epoch := addresses[0].Epoch
		n := 0
		size := uint64(0)
		for n < len(addresses) && addresses[n].Epoch == epoch {
			size += uint64(addresses[n].Length)
			n++
		}
		fn(epoch, seqSpan{first, first + uint64(n) - 1}, size)
		first += uint64(n)
		addresses = addresses[n:]
	}
}

// firstOf returns the first range of the given numbers whose messages all have one of the given key epochs.
func (p *page) firstOf(epochs epochRange, among seqSpan) (found seqSpan, ok bool) {
	ended := false
	p.splitByEpoch(among.first, among.last, func(epoch uint32, s seqSpan, _ uint64) {
		switch {
		case ended:
		case !epochs.has(epoch):
			ended = ok
		case ok:
			found.last = s.last
		default:
			found = s
			ok = true
		}
	})
	return found, ok
}
