package storage

import (
	"encoding/binary"
	"errors"
	"maps"
	"math"
	"slices"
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

// eachLive searches all mailboxes of the group for the live messages that l asks for, whether queued, parked or
// retained, and passes them to l.found.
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
	return r.scan(table, prefixEnd(table), func(k, row []byte) error {
		if isEmptyStateRow(row) {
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

// isEmptyStateRow reports whether the row of a mailbox state says that no message is left. It does not read the rest.
func isEmptyStateRow(row []byte) bool {
	r := codec.NewReader(row)
	version := r.U8()
	parked := uint64(0)
	if version == taggedVersion {
		return false
	}
	if n := numOptionalCounts(version); n > 0 {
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

// searchMailbox reports a mailbox's live queued and parked messages whose bodies are in the wanted entries. Later
// messages never came in earlier entries, so a binary search finds the page where those entries begin.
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

// searchParked reports a mailbox's parked messages whose bodies are in the wanted entries. next is the mailbox's next
// sequence number.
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

// isMessageLive reports whether a message is still queued, retained or parked. The messages of a deleted mailbox are
// not live.
func (l *liveness) isMessageLive(number, seq uint64) (bool, error) {
	p, known := l.mailboxes[number]
	if !known {
		if len(l.mailboxes) >= maxLivenessMailboxes {
			clear(l.mailboxes)
		}
		var k [maxKey]byte
		var s MailboxState
		err := getRow(l.reader.state, l.reader.key(k[:], tableState).u64(number), s.decode)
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

// LiveWalk iterates over the live messages of the entries in [From, To) in address order, about Limit messages at a
// time. Each step scans every mailbox.
type LiveWalk struct {
	From, To uint64
	Limit    int

	onlyShared    bool
	span          uint64 // how many entries the next step looks at; 0 for all
	found, sorted []Placed
	order         []uint64
}

// Next returns the next messages, possibly none, and advances From past their entries. The result is valid until the
// next call. Use it on a snapshot. Each call may use a different snapshot.
func (w *LiveWalk) Next(r Reader) ([]Placed, error) {
	search := &liveSearch{from: w.From, to: w.To, onlyShared: w.onlyShared}
	if w.span > 0 {
		search.to = w.From + min(w.span, w.To-w.From)
	}
	w.found = w.found[:0]
	limit := 2 * w.Limit
	search.found = func(m *Placed) {
		w.found = append(w.found, *m)
		if len(w.found) > limit {
			w.cutToLimit(search)
			limit = max(limit, 2*len(w.found))
		}
	}
	if err := r.eachLive(search); err != nil {
		return nil, err
	}
	w.sortByAddress(w.cutToLimit(search))
	// The next entries are likely to have as many. Without this guess, most of what a step finds would be cut again.
	w.span = 0
	if len(w.sorted) > w.Limit/2 {
		w.span = search.to - w.sorted[0].Index
	}
	w.From = search.to
	if len(search.seen) >= maxSeenShared { // some may have been found twice
		w.sorted = slices.CompactFunc(w.sorted, func(a, b Placed) bool { return compareAddresses(&a, &b) == 0 })
	}
	return w.sorted, nil
}

// cutToLimit drops the found messages of the later log entries until the rest fit the limit, and ends the search before
// those entries. It keeps at least one entry. The result maps each kept entry's index to the number of messages in
// earlier entries.
func (w *LiveWalk) cutToLimit(search *liveSearch) map[uint64]int {
	counts, before := map[uint64]int{}, 0
	for i := range w.found {
		counts[w.found[i].Index]++
	}
	for _, index := range slices.Sorted(maps.Keys(counts)) {
		if before > 0 && before+counts[index] > w.Limit {
			search.to = index
			w.found = slices.DeleteFunc(w.found, func(m Placed) bool { return m.Index >= index })
			break
		}
		counts[index], before = before, before+counts[index]
	}
	return counts
}

// sortByAddress orders the messages by entry, and those of an entry by offset. It moves each only once: they are large.
func (w *LiveWalk) sortByAddress(places map[uint64]int) {
	w.order = slices.Grow(w.order[:0], len(w.found))[:len(w.found)]
	for i := range w.found {
		m := &w.found[i]
		w.order[places[m.Index]] = uint64(m.Offset)<<32 | uint64(i)
		places[m.Index]++
	}
	w.sorted = slices.Grow(w.sorted[:0], len(w.found))
	for first := 0; first < len(w.order); first = len(w.sorted) {
		entry := w.order[first:places[w.found[uint32(w.order[first])].Index]]
		slices.Sort(entry)
		for _, at := range entry {
			w.sorted = append(w.sorted, w.found[uint32(at)])
		}
	}
}

// A shared body belongs to messages of many mailboxes, and is live as long as one of them is. Nothing counts or lists
// these messages, because deleting a mailbox looks at none. Whoever has to know searches the rows for one.

// IsShared reports whether m is a shared body rather than a message.
func (m *Placed) IsShared() bool { return m.Mailbox == 0 }

// Needs reports whether m is the own part of a message whose shared body is at the given address.
func (m *Placed) Needs(shared *Address) bool {
	return m.Index == shared.Index && m.Shared.Offset == shared.Offset
}

type sharedPlace struct {
	index  uint64
	offset uint32
}

// maxSeenShared bounds how many shared bodies a search remembers. It finds any others once for each message.
var maxSeenShared = 1 << 20

// reportMessage passes a live message to found, and its shared body if the search has not found that before.
func (l *liveSearch) reportMessage(number, seq uint64, a *Address) {
	if a.Shared.Length > 0 {
		own, shared := a.Parts()
		l.reportSharedBody(&shared)
		a = &own
	}
	if !l.onlyShared && a.Index < l.to {
		l.one = Placed{number, seq, *a}
		l.found(&l.one)
	}
}

// reportSharedBody passes a shared body to found, unless the search remembers that it has done so before.
func (l *liveSearch) reportSharedBody(a *Address) {
	place := sharedPlace{a.Index, a.Offset}
	if _, seen := l.seen[place]; seen {
		return
	}
	if l.seen == nil {
		l.seen = map[sharedPlace]struct{}{}
	}
	if len(l.seen) < maxSeenShared {
		l.seen[place] = struct{}{}
	}
	l.one = Placed{Address: *a}
	l.found(&l.one)
}

// SharedBytes returns the total size of a group's live shared bodies, counting each once. With more than about a
// million shared bodies, the result is an overestimate. Use it on a snapshot.
func (r Reader) SharedBytes() (sum uint64, err error) {
	add := func(m *Placed) { sum += uint64(m.Length) }
	err = r.eachLive(&liveSearch{to: math.MaxUint64, onlyShared: true, found: add})
	return sum, err
}

// sharedAtOnce is how many shared bodies a liveness looks up at once.
var sharedAtOnce = 64 << 10

// sharedLiveness tells whether shared bodies are live. It must be asked in the order of their addresses.
type sharedLiveness struct {
	walk LiveWalk
	live []Placed // the next ones, of the entries before walk.From
}

// isBodyLive reports whether any live message needs a shared body. A body from an entry that is not applied yet counts
// as live. Calls must come in address order.
func (s *sharedLiveness) isBodyLive(r Reader, m *Placed) (_ bool, err error) {
	if s.walk.To == 0 {
		applied, _, err := r.Applied()
		if err != nil {
			return false, err
		}
		s.walk = LiveWalk{To: applied.Index + 1, Limit: sharedAtOnce, onlyShared: true}
	}
	if m.Index >= s.walk.To {
		return true, nil // the rows do not have its messages yet
	}
	if m.Index >= s.walk.From {
		s.walk.From = m.Index
		s.live, err = s.walk.Next(r)
		if err != nil {
			return false, err
		}
	}
	for len(s.live) > 0 && compareAddresses(&s.live[0], m) < 0 {
		s.live = s.live[1:]
	}
	return len(s.live) > 0 && compareAddresses(&s.live[0], m) == 0, nil
}
