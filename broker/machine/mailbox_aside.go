package machine

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// Most messages are done with soon after those before them, and stay in the line until then. A message that waits for
// something of its own leaves the line, so that the head need not wait for it: one that is delayed or dead, and what is
// left when the head has fallen far behind. It is aside from then on, with rows of its own, and keeps its number. The
// line is done with it.

// aside has those messages aside of a mailbox that have changed since the last write. The store has the others, and
// what it says about a message in changed is outdated.
type aside struct {
	changed map[uint64]*asideMessage // by number; those that are done with, too
	ahead   []uint64                 // all numbers from mailbox.noneWaits to the last of these, if there are any
	named   map[[16]byte]uint64      // the numbers of those that got an id
	queues  map[storage.AsideKey]*asideQueue
	uploads *uploads // nil until somebody has asked for them
}

// asideMessage is a message aside: a page that has nothing but this message.
type asideMessage struct {
	page
	stored  storage.AsideRows // what the store has of it besides its state
	id      [16]byte          // see storage.Aside
	link    storage.Link
	wait    storage.Wait
	rules   storage.Rules
	turn    storage.DeadTurn
	address [1]storage.Address

	lastError     *storage.LastError
	sealedMinutes uint32 // see storage.Aside
}

func newAsideMessage(a *storage.Aside) *asideMessage {
	m := &asideMessage{id: a.ID, link: a.Link, wait: a.Wait, rules: a.Rules, address: [1]storage.Address{a.Address}}
	m.lastError = a.LastError
	m.sealedMinutes = a.SealedMinutes
	m.turn = a.Turn
	m.page = page{
		number: pageOf(a.Seq), addresses: m.address[:], known: a.Seq, statesRead: true, addressesRead: true,
		aside: m, Page: a.Page,
	}
	return m
}

func (m *asideMessage) seq() uint64         { return m.known }
func (m *asideMessage) span() *storage.Span { return &m.Spans[0] }
func (m *asideMessage) done() bool          { return m.span().State == storage.SpanDone }

func (m *asideMessage) row() *storage.Aside {
	return &storage.Aside{
		Seq: m.seq(), Address: m.address[0], Page: m.Page, ID: m.id, Link: m.link, Wait: m.wait, Rules: m.rules,
		LastError:     m.lastError,
		SealedMinutes: m.sealedMinutes,
		Turn:          m.turn,
	}
}

// put notes that a message has changed, or is new.
func (as *aside) put(rows mailboxRows, m *asideMessage) {
	if as.changed[m.seq()] == nil {
		if as.changed == nil {
			as.changed = map[uint64]*asideMessage{}
		}
		as.changed[m.seq()] = m
		rows.pending.aside++
	}
	if as.uploads != nil {
		as.uploads.note(m)
	}
	if m.done() {
		return
	}
	for _, k := range m.row().Keys() {
		if k.IsReady() || k.Order == storage.AsideEnds || k.Order == storage.AsideHolding {
			as.queue(k).add(k)
		}
	}
}

// get returns a message, nil if it is not aside.
func (as *aside) get(rows mailboxRows, seq uint64) *asideMessage {
	if m := as.changed[seq]; m != nil {
		if m.done() {
			return nil
		}
		return m
	}
	row, err := rows.reader.Aside(rows.mailbox, seq)
	if !rows.found(err) {
		return nil
	}
	return as.read(&row)
}

func (as *aside) read(row *storage.Aside) *asideMessage {
	m := newAsideMessage(row)
	m.stored = row.Rows()
	return m
}

// name gives an id to a message that was just delayed, or to a piece. If the id was used before, it stands for the new
// one only.
func (as *aside) name(rows mailboxRows, seq uint64, id [16]byte) {
	if before := as.sent(rows, id); before != nil {
		before.id = [16]byte{}
		as.put(rows, before)
	}
	if as.named == nil {
		as.named = map[[16]byte]uint64{}
	}
	as.named[id] = seq
	if m := as.changed[seq]; m != nil {
		m.id = id
	}
}

// sent returns the message with an id, nil if there is none.
func (as *aside) sent(rows mailboxRows, id [16]byte) *asideMessage {
	seq, ok := as.named[id]
	if !ok {
		var err error
		if seq, err = rows.reader.AsideByID(rows.mailbox, id); !rows.found(err) {
			return nil
		}
	}
	if m := as.get(rows, seq); m != nil && m.id == id {
		return m
	}
	return nil
}

// current returns the message as it is now. A list of messages is outdated as soon as one of them has changed others.
func (as *aside) current(m *asideMessage) *asideMessage {
	if now := as.changed[m.seq()]; now != nil {
		return now
	}
	return m
}

// between returns the messages from the number first to the number last, at most limit of them.
func (as *aside) between(rows mailboxRows, first, last uint64, limit int) (all []*asideMessage) {
	rows.failed(rows.reader.AsideFrom(rows.mailbox, first, last, func(row *storage.Aside) error {
		if as.changed[row.Seq] == nil {
			all = append(all, as.read(row))
		}
		if len(all) == limit {
			return storage.ErrStop
		}
		return nil
	}))
	if last-first < uint64(len(as.changed)) {
		for seq := first; seq <= last; seq++ {
			if m := as.changed[seq]; m != nil && !m.done() {
				all = append(all, m)
			}
		}
	} else {
		for seq, m := range as.changed {
			if first <= seq && seq <= last && !m.done() {
				all = append(all, m)
			}
		}
	}
	slices.SortFunc(all, func(a, b *asideMessage) int { return cmp.Compare(a.seq(), b.seq()) })
	return all[:min(len(all), limit)]
}

// firstWaiting returns the first delayed or dead message with a number from from on and below before, nil if there is
// none. It reads ahead, because a full mailbox asks for each message that it gets.
func (as *aside) firstWaiting(rows mailboxRows, from, before uint64) *asideMessage {
	for rows.err == nil {
		for len(as.ahead) > 0 && as.ahead[0] < before {
			if seq := as.ahead[0]; seq >= from {
				if m := as.get(rows, seq); m != nil && waits(m.span().State) {
					return m
				}
				from = seq + 1
			}
			as.ahead = as.ahead[1:]
		}
		if len(as.ahead) > 0 || from >= before {
			return nil
		}
		next := as.between(rows, from, before-1, asideAhead)
		if len(next) == 0 {
			return nil
		}
		for _, m := range next {
			as.ahead = append(as.ahead, m.seq())
		}
	}
	return nil
}

// leased returns the leased messages in the order of their numbers.
func (as *aside) leased(rows mailboxRows) (all []*asideMessage) {
	rows.failed(rows.reader.AsideIn(rows.mailbox, storage.AsideKey{Order: storage.AsideLeased},
		func(row *storage.Aside) error {
			if as.changed[row.Seq] == nil {
				all = append(all, as.read(row))
			}
			return nil
		}))
	for _, m := range as.changed {
		if m.span().State == storage.SpanLeased {
			all = append(all, m)
		}
	}
	slices.SortFunc(all, func(a, b *asideMessage) int { return cmp.Compare(a.seq(), b.seq()) })
	return all
}

// first returns the first message of an order: of the ready ones of a key epoch, or of all that are not leased by their
// not-after.
func (as *aside) first(rows mailboxRows, of storage.AsideKey) *asideMessage {
	k, ok := as.queue(of).first(rows, as)
	if !ok {
		return nil
	}
	return as.get(rows, k.Seq)
}

// write writes the rows of all messages that have changed.
func (as *aside) write(rows mailboxRows) {
	if len(as.changed) == 0 {
		return
	}
	for _, seq := range slices.Sorted(maps.Keys(as.changed)) {
		m := as.changed[seq]
		if heir := as.changed[as.named[m.stored.ID]]; heir != nil && heir != m && heir.id == m.stored.ID {
			m.stored.ID = [16]byte{} // the row of the id must not be deleted after the other has written it
		}
		switch {
		case !m.done():
			m.Normalize()
			rows.batch.PutAside(rows.mailbox, m.row(), m.stored)
		case m.stored != storage.AsideRows{}:
			rows.batch.DeleteAside(rows.mailbox, m.stored)
		}
	}
}

// written is called when the store has everything.
func (as *aside) written() {
	as.changed, as.named = nil, nil
	for _, q := range as.queues {
		q.written()
	}
}

// asideQueue finds the first message of an order, from what the store has and what has changed since the last write.
type asideQueue struct {
	from, to storage.AsideKey   // the store has none that counts below from
	stored   []storage.AsideKey // the next ones in the store
	all      bool               // the store has none after these
	own      []storage.AsideKey // of changed messages, which may have changed again
}

// asideAhead is how many places a queue reads at a time.
const asideAhead = 256

// queue returns the queue that a place belongs to.
func (as *aside) queue(k storage.AsideKey) *asideQueue {
	from := storage.AsideKey{Order: k.Order}
	to := storage.AsideKey{Order: k.Order + 1}
	if k.Order <= storage.AsideLow { // each key epoch has its own
		from.By = k.By
		to = storage.AsideKey{Order: k.Order, By: k.By + 1}
	}
	q := as.queues[from]
	if q == nil {
		if as.queues == nil {
			as.queues = map[storage.AsideKey]*asideQueue{}
		}
		q = &asideQueue{from: from, to: to}
		as.queues[from] = q
	}
	return q
}

func compareAsideKeys(a, b storage.AsideKey) int {
	return cmp.Or(cmp.Compare(a.By, b.By), cmp.Compare(a.Seq, b.Seq))
}

func (q *asideQueue) add(k storage.AsideKey) {
	if n := len(q.own); n == 0 || compareAsideKeys(q.own[n-1], k) < 0 {
		q.own = append(q.own, k)
	} else if i, found := slices.BinarySearchFunc(q.own, k, compareAsideKeys); !found {
		q.own = slices.Insert(q.own, i, k)
	}
}

func (q *asideQueue) first(rows mailboxRows, as *aside) (first storage.AsideKey, ok bool) {
	for len(q.own) > 0 && !slices.Contains(as.places(q.own[0].Seq), q.own[0]) {
		q.own = q.own[1:]
	}
	for rows.err == nil {
		for len(q.stored) > 0 && as.changed[q.stored[0].Seq] != nil {
			q.stored = q.stored[1:]
		}
		if len(q.stored) > 0 || q.all {
			break
		}
		q.readAhead(rows)
	}
	switch {
	case len(q.stored) == 0 && len(q.own) == 0:
		return first, false
	case len(q.stored) == 0 || len(q.own) > 0 && compareAsideKeys(q.own[0], q.stored[0]) < 0:
		return q.own[0], true
	}
	return q.stored[0], true
}

// places returns the places of a changed message.
func (as *aside) places(seq uint64) []storage.AsideKey {
	m := as.changed[seq]
	if m.done() {
		return nil
	}
	keys := m.row().Keys()
	return keys[:]
}

func (q *asideQueue) readAhead(rows mailboxRows) {
	q.stored, q.all = q.stored[:0], true
	rows.failed(rows.reader.AsideKeys(rows.mailbox, q.from, q.to, func(k storage.AsideKey) error {
		q.stored = append(q.stored, k)
		if len(q.stored) < asideAhead {
			return nil
		}
		q.all = false
		return storage.ErrStop
	}))
	if n := len(q.stored); n > 0 {
		q.from = q.stored[n-1]
		q.from.Seq++
	}
}

// written forgets what the queue knows of the store. It remembers below which place nothing is left: otherwise the next
// search would pass over every row that was deleted there.
func (q *asideQueue) written() {
	if len(q.stored) > 0 {
		q.from = q.stored[0]
	}
	if len(q.own) > 0 && compareAsideKeys(q.own[0], q.from) < 0 {
		q.from = q.own[0]
	}
	q.stored, q.own, q.all = nil, nil, false
}

// nextAsideOf returns the ready parked message of a priority and of some key epochs that has the lowest number. It
// returns nil if there is none.
func (mb *mailbox) nextAsideOf(rows mailboxRows, keys epochRange, priority storage.Priority) (next *asideMessage) {
	if mb.readyAside(priority) == 0 {
		return nil
	}
	for i := range mb.epochs.list {
		e := &mb.epochs.list[i]
		if e.Aside == 0 || !keys.has(e.Epoch) {
			continue
		}
		m := mb.aside.first(rows, storage.AsideKey{Order: priority.Index(), By: uint64(e.Epoch)})
		if m != nil && (next == nil || m.seq() < next.seq()) {
			next = m
		}
	}
	return next
}

// asideBetween returns the messages aside with numbers from first to last.
func (mb *mailbox) asideBetween(rows mailboxRows, first, last uint64) []*asideMessage {
	if !mb.counts.aside.Any() || last < first {
		return nil
	}
	if first == last {
		if m := mb.aside.get(rows, first); m != nil {
			return []*asideMessage{m}
		}
		return nil
	}
	return mb.aside.between(rows, first, last, math.MaxInt)
}

// asideUnder returns the messages aside that are under leases which wanted accepts.
func (mb *mailbox) asideUnder(rows mailboxRows, wanted func(*storage.PageLease) bool) (all []*asideMessage) {
	if mb.counts.aside.Leased == 0 {
		return nil
	}
	for _, m := range mb.aside.leased(rows) {
		if wanted(&m.Leases[m.span().Ref]) {
			all = append(all, m)
		}
	}
	return all
}
