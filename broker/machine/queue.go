package machine

import (
	"fmt"
	"slices"
	"sort"

	"github.com/sealmq/sealmq/storage"
)

// queue holds the states and body addresses of the messages that are not parked, in pages of consecutive sequence
// numbers.
type queue struct {
	pages []*page // those in memory, ascending; always inlinePage if it has states
	head  uint64  // the lowest number that is not done
	next  uint64  // the number that the next message gets
	base  uint64  // in the page that base is in, addresses begin at base
	// The state row has the states of inlinePage, and the last inlineAddresses addresses of the page that is being
	// filled. inlinePage is the page that head is in, except while head moves.
	inlinePage      uint64
	inlineAddresses int
}

const (
	// maxInlineAddresses is how many of the newest messages' addresses stay in the state row. So messages that come one
	// by one share a row of addresses.
	maxInlineAddresses = 8
	// keptPages is how many pages before the head's page keep their row, so that an ack that is repeated late still
	// gets its first answer.
	keptPages = 1
)

func pageOf(seq uint64) uint64 { return seq / storage.PageSeqs }

// firstKeptSeq returns the lowest number whose page still has a row.
func (l *queue) firstKeptSeq() uint64 {
	number := pageOf(l.head)
	return (number - min(number, keptPages)) * storage.PageSeqs
}

// cachedPage returns the page with a number, or nil if it is not in memory. It also returns the index at which the page
// is in l.pages, or belongs.
func (l *queue) cachedPage(number uint64) (*page, int) {
	n := len(l.pages)
	if n == 0 || l.pages[n-1].number < number {
		return nil, n
	}
	i := n - 1
	if l.pages[i].number != number {
		i = sort.Search(n, func(i int) bool { return l.pages[i].number >= number })
	}
	if i < n && l.pages[i].number == number {
		return l.pages[i], i
	}
	return nil, i
}

// getPage returns the page with a number without reading the store. Use loadPage for its states and readAddresses for
// its addresses.
func (l *queue) getPage(number uint64) *page {
	p, i := l.cachedPage(number)
	if p != nil {
		return p
	}
	if number == pageOf(l.next) {
		p = newTailPage(number)
	} else {
		p = &page{number: number}
	}
	if p.first() >= l.next {
		p.statesRead = true
		p.addressesRead = true // it has no messages yet, so the store has nothing of it
	}
	p.known = min(p.end()+1, l.next)
	if number == l.inlinePage {
		p.statesRead = true // they were read with the state row
	}
	l.pages = slices.Insert(l.pages, i, p)
	return p
}

// loadPage returns the page with a number, and reads its delivery states if necessary.
func (l *queue) loadPage(rows mailboxRows, number uint64) *page {
	p := l.getPage(number)
	if !p.statesRead {
		p.statesRead = true
		rows.readPage(number, &p.Page)
	}
	return p
}

// readAddresses reads the addresses of a page's messages if necessary. The rows of addresses form a chain: each begins
// where the one before ends.
func (l *queue) readAddresses(rows mailboxRows, p *page) {
	if p.addressesRead {
		return
	}
	p.addressesRead = true
	var addresses []storage.Address
	var begin []uint8
	start := max(p.start(), l.base)
	for first := start; first < p.known; first = start + uint64(len(addresses)) {
		row := rows.readAddresses(first)
		if rows.err != nil {
			return
		}
		begin = append(begin, p.offset(first))
		addresses = append(addresses, row...)
	}
	if len(addresses) > 0 && start+uint64(len(addresses)) != p.known {
		rows.recordError(fmt.Errorf("%w: the address rows of a page are not contiguous", storage.ErrDamaged))
		return
	}
	if len(addresses) > 0 {
		p.known = start
		p.addresses = append(addresses, p.addresses...)
		p.rows = append(begin, p.rows...)
	}
}

// appendAddress gives the next number to a message with the address a.
func (l *queue) appendAddress(rows mailboxRows, a storage.Address) (seq uint64) {
	seq = l.next
	p := l.getPage(pageOf(seq))
	p.addresses = append(p.addresses, a)
	l.inlineAddresses++
	l.next++
	if seq == p.end() {
		l.putAddresses(rows, p)
	}
	return seq
}

// finishAppend moves the inline addresses to a row of their own if the state row has too many. Call it after a
// command's last new message.
func (l *queue) finishAppend(rows mailboxRows) {
	if l.inlineAddresses > maxInlineAddresses {
		l.putAddresses(rows, l.getPage(pageOf(l.next)))
	}
}

// putAddresses moves the addresses that were inline in the state row to a row of their own in page p.
func (l *queue) putAddresses(rows mailboxRows, p *page) {
	n := len(p.addresses) - l.inlineAddresses
	first := p.known + uint64(n)
	rows.putAddresses(first, p.addresses[n:])
	p.rows = append(p.rows, p.offset(first))
	l.inlineAddresses = 0
}

// rewriteAddresses writes the rows of a page again, after its addresses were read and changed. The caller must have the
// state row written too, which has the inline addresses.
func (l *queue) rewriteAddresses(rows mailboxRows, p *page) {
	last := min(p.end(), l.next-1-uint64(l.inlineAddresses))
	for _, at := range slices.Backward(p.rows) {
		rows.putAddresses(p.seq(at), p.addressesOf(p.seq(at), last))
		last = p.seq(at) - 1
	}
}

// deleteAddresses deletes the addresses of a page whose messages are all done. It deletes each row by itself: a range
// tombstone would cost every later read from the memtable more than these deletes cost once.
func (l *queue) deleteAddresses(rows mailboxRows, p *page) {
	for _, at := range p.rows {
		rows.deleteAddresses(p.seq(at))
	}
	if l.next-1 <= p.end() {
		l.inlineAddresses = 0 // this is the page that is being filled
	}
	p.known += uint64(len(p.addresses))
	p.addresses = p.room[:0]
	p.rows = nil
}

// advanceHead moves the head past messages that are done, and deletes rows that are no longer needed.
func (l *queue) advanceHead(rows mailboxRows) {
	before := l.head
	for l.head < l.next {
		p := l.loadPage(rows, pageOf(l.head))
		span := p.spanAt(p.offset(l.head), p.offset(p.end()))
		if span.State != storage.SpanDone {
			break
		}
		l.head = min(p.seq(span.Last)+1, l.next)
	}
	if l.head == before {
		return
	}
	if l.head == l.next {
		l.deleteTailAddresses(rows)
	}
	if from, to := pageOf(before), pageOf(l.head); from != to {
		l.changeHeadPage(rows, from, to)
	}
}

// changeHeadPage moves the states of the head's new page into the state row, and deletes the pages that are no longer
// kept. The page that the head has left is dirty, so the next write gives it a row if it is kept.
func (l *queue) changeHeadPage(rows mailboxRows, from, to uint64) {
	rows.deletePage(to)
	l.inlinePage = to
	if p, _ := l.cachedPage(to); p != nil {
		p.dirty = false
	}
	for number := max(from, keptPages) - keptPages; number+keptPages < to; number++ {
		rows.deletePage(number)
		if p, i := l.cachedPage(number); p != nil {
			l.pages = slices.Delete(l.pages, i, i+1)
		}
	}
}

// deleteTailAddresses deletes the remaining addresses of an empty queue, which are all in its last page.
func (l *queue) deleteTailAddresses(rows mailboxRows) {
	if l.base == l.next {
		return
	}
	if p := l.getPage(pageOf(l.next)); p.first() < l.next {
		l.readAddresses(rows, p)
		l.deleteAddresses(rows, p)
		p.Leases = p.Leases[:0] // none holds anything
	}
	l.base = l.next
}

// forgetAddresses removes addresses from memory that nobody needs soon. The store has those of a backlog, and in memory
// they would push out mailboxes that are in use. Inline addresses stay, because they have no row of their own.
func (l *queue) forgetAddresses() {
	for i, p := range l.pages {
		switch {
		case p.end() >= l.next-1:
			if len(p.addresses) > maxInlineAddresses {
				p.forgetAddresses(l.inlineAddresses)
			}
		case len(p.addresses) > 0 || p.room != nil:
			p.forgetAddresses(0)
			l.pages[i] = p.withoutAddresses()
		}
	}
}

// trimPages removes pages from memory. It keeps the page that is being filled, the head's page, and the few from which
// messages are leased next, beginning with that of nextLeased. It also keeps pages with leases, unless there are too
// many pages.
func (l *queue) trimPages(nextLeased uint64) {
	near := pageOf(nextLeased)
	tail := pageOf(l.next)
	tooMany := len(l.pages) > maxPages
	l.pages = slices.DeleteFunc(l.pages, func(p *page) bool {
		ends := p.number == tail || p.number == l.inlinePage
		soon := p.number >= near && p.number < near+maxIdlePages/2
		held := len(p.Leases) > 0 && !tooMany
		return !ends && !soon && !held
	})
}
