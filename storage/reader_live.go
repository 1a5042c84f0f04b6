package storage

import (
	"encoding/binary"
	"errors"
	"sort"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sealmq/sealmq/internal/codec"
)

// EachLive calls fn, mailbox by mailbox, with each live message of a group whose body is in one of the entries in
// [from, to). Retained messages are live. It also calls fn with each shared body of these messages (see [Placed]). fn
// must not retain the message. Use EachLive on a snapshot.
func (r Reader) EachLive(from, to uint64, fn func(m *Placed)) error {
	return r.eachLive(&liveSearch{from: from, to: to, found: fn})
}

// Live is like [Reader.EachLive], but returns approximately the first limit messages, in address order. The bodies of
// all remaining messages are in entries at or above upTo.
func (r Reader) Live(from, to uint64, limit int) (live []Placed, upTo uint64, err error) {
	w := LiveWalk{From: from, To: to, Limit: limit}
	live, err = w.Next(r)
	return live, w.From, err
}

// liveSearch says which messages to look for. to may become lower during the search.
type liveSearch struct {
	from, to uint64 // entries
	found    func(*Placed)
	one      Placed // reused for every call of found, to save allocations

	onlyShared bool // look for shared bodies only
	seen       map[sharedPlace]struct{}
}

func (r Reader) eachLive(l *liveSearch) (err error) {
	iter, err := r.state.NewIter(&pebble.IterOptions{
		LowerBound: r.key(nil, tableAddress), UpperBound: r.key(nil, tableAddress+1),
	})
	if err != nil {
		return err
	}
	defer func() { err = closeAfter(iter, err) }()
	table := r.key(nil, tableState)
	var s MailboxState
	return r.scan(table, after(table), func(k, row []byte) error {
		if emptyState(row) {
			return nil
		}
		if err := s.decode(row); err != nil || l.onlyShared && s.Shared == 0 {
			return err
		}
		number := binary.BigEndian.Uint64(k[3:])
		if err := l.searchMailbox(r, iter, number, &s); err != nil || s.Features.Retained.Messages == 0 {
			return err
		}
		return l.searchRetained(r, number, &s)
	})
}

// emptyState reports whether the row of a mailbox state says that no message is left. It does not read the rest.
func emptyState(row []byte) bool {
	r := codec.NewReader(row)
	version := r.U8()
	parked := uint64(0)
	if version == taggedVersion {
		return false
	}
	if n := moreCounts(version); n > 0 {
		r.Uvarint()
		r.Uvarint()
		for range n - 2 {
			parked |= r.Uvarint()
		}
	}
	r.Uvarint()
	r.Uvarint()
	return r.Uvarint() == 0 && parked == 0 && r.Err() == nil
}

// searchMailbox searches one mailbox. Later messages never came in earlier entries, so a binary search finds the page
// where the wanted entries begin.
func (l *liveSearch) searchMailbox(r Reader, iter *pebble.Iterator, number uint64, s *MailboxState) error {
	head, last := s.Head/PageSeqs, (s.Next-1)/PageSeqs
	upper := r.key(nil, tableAddress).u64(number + 1)
	var failed error
	// read returns the row of addresses at the iterator, or nil if it belongs to another mailbox or cannot be read.
	read := func(there bool) (first uint64, row addressRow) {
		if !there || string(iter.Key()) >= string(upper) {
			return 0, nil
		}
		value, err := iter.ValueAndErr()
		if err == nil {
			err = row.decode(value)
		}
		if err != nil {
			failed = err
			return 0, nil
		}
		return binary.BigEndian.Uint64(iter.Key()[11:]), row
	}
	var k [maxKey]byte
	seek := func(page uint64) (first uint64, row addressRow) {
		return read(iter.SeekGE(r.key(k[:], tableAddress).u64(number).u64(FirstAddress(s, page))))
	}
	skip := sort.Search(int(last-head), func(i int) bool {
		_, row := seek(head + uint64(i) + 1)
		return row == nil || row[0].Index >= l.from
	})
	page := pageCursor{reader: r, number: number, state: s}
	for first, row := seek(head + uint64(skip)); row != nil && row[0].Index < l.to; first, row = read(iter.Next()) {
		if err := l.reportMessages(&page, first, row); err != nil {
			return err
		}
	}
	if err := errors.Join(failed, iter.Error()); err != nil {
		return err
	}
	if err := l.reportMessages(&page, s.InlineFirst(), s.Inline); err != nil || !s.Parked.Any() {
		return err
	}
	return l.searchParked(r, number, s.Next)
}

// searchParked searches the parked messages of a mailbox. They are in the order of their entries, too.
func (l *liveSearch) searchParked(r Reader, number, next uint64) (err error) {
	first := sort.Search(int(next), func(seq int) bool {
		reached := true
		err = errors.Join(err, r.ParkedFrom(number, uint64(seq), next, func(a *Parked) error {
			reached = a.Address.Index >= l.from
			return ErrStop
		}))
		return reached
	})
	if err != nil {
		return err
	}
	return r.ParkedFrom(number, uint64(first), next, func(a *Parked) error {
		if a.Address.Index >= l.to {
			return ErrStop
		}
		l.reportMessage(number, a.Seq, &a.Address)
		return nil
	})
}

// reportMessages passes the live ones of some consecutive messages to found, if their entries are wanted. first is the
// sequence number of the first.
func (l *liveSearch) reportMessages(page *pageCursor, first uint64, addresses []Address) error {
	for i := range addresses {
		a := &addresses[i]
		if a.Index < l.from || a.Index >= l.to {
			continue
		}
		seq := first + uint64(i)
		done, err := page.hasLeftQueue(seq)
		if err != nil {
			return err
		}
		if !done {
			l.reportMessage(page.number, seq, a)
		}
	}
	return nil
}

// pageCursor reads the delivery states of a mailbox's messages, page by page.
type pageCursor struct {
	reader Reader
	number uint64
	state  *MailboxState
	page   uint64
	spans  []Span
	read   bool

	block, retained uint64 // 1 + the number of the row that isRetained read last, and a bit for each message in it
}

// hasLeftQueue reports whether a message is done or parked.
func (p *pageCursor) hasLeftQueue(seq uint64) (bool, error) {
	if seq < p.state.Head {
		return true, nil
	}
	if page := seq / PageSeqs; !p.read || page != p.page {
		p.page = page
		p.read = true
		p.spans = nil
		if page == p.state.Head/PageSeqs {
			p.spans = p.state.Page.Spans
		} else {
			var states Page
			if err := p.reader.Page(p.number, page, &states); err != nil && !errors.Is(err, ErrNotFound) {
				return false, err
			}
			p.spans = states.Spans
		}
	}
	at := uint8(seq % PageSeqs)
	i := sort.Search(len(p.spans), func(i int) bool { return p.spans[i].Last >= at })
	return i < len(p.spans) && p.spans[i].First <= at && p.spans[i].State == SpanDone, nil
}

// liveness tells whether messages are live. It remembers the mailboxes that it has read, because it is asked about
// messages of many mailboxes in turn.
type liveness struct {
	reader    Reader
	mailboxes map[uint64]*pageCursor // nil if the mailbox was deleted
	shared    sharedLiveness
}

// maxLivenessMailboxes bounds how many mailboxes a liveness remembers.
const maxLivenessMailboxes = 10_000

func newLiveness(r Reader) *liveness {
	return &liveness{reader: r, mailboxes: map[uint64]*pageCursor{}}
}

// isBodyLive reports whether a body is live. It must be asked in the order of their addresses.
func (l *liveness) isBodyLive(m *Placed) (bool, error) {
	if m.IsShared() {
		return l.shared.isBodyLive(l.reader, m)
	}
	return l.isMessageLive(m.Mailbox, m.Seq)
}

func (l *liveness) isMessageLive(number, seq uint64) (bool, error) {
	p, known := l.mailboxes[number]
	if !known {
		if len(l.mailboxes) >= maxLivenessMailboxes {
			clear(l.mailboxes)
		}
		var k [maxKey]byte
		var s MailboxState
		err := get(l.reader.state, l.reader.key(k[:], tableState).u64(number), s.decode)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return false, err
		}
		if err == nil {
			p = &pageCursor{reader: l.reader, number: number, state: &s}
		}
		l.mailboxes[number] = p
	}
	if p == nil {
		return false, nil // deleted: numbers are never used again
	}
	done, err := p.hasLeftQueue(seq)
	if err != nil || !done {
		return !done, err
	}
	if retained, err := p.isRetained(seq); retained || err != nil || !p.state.Parked.Any() {
		return retained, err
	}
	if _, err = l.reader.Parked(number, seq); errors.Is(err, ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}
