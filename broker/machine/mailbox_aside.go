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
	changed map[uint64]*asideMessage // by number; includes finished messages that the store still has
	ahead   []uint64                 // all numbers from mailbox.noneWaits to the last of these, if there are any
	named   map[[16]byte]uint64      // the numbers of those that got an id
	queues  []*asideQueue            // those that somebody has asked for
	uploads *uploads                 // nil until somebody has asked for them

	storedBelow uint64 // the store has no message from this number on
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
	queue   *keyQueue // of its ordering key; nil until mailbox.queueFor has looked it up
	moves   uint8     // how often it has changed its state in memory, modulo 256
	address [1]storage.Address

	lastError     *storage.LastError
	sealedMinutes uint32 // see storage.Aside
	afterGap      bool   // likewise

	// inline holds the states of the page, so that a message that is leased once needs a single allocation.
	inline struct {
		span  [1]storage.Span
		lease [1]storage.PageLease
		acked [1][8]byte
	}
}

// parkedMessage returns a message with an address and a state, and without a lease.
func parkedMessage(seq uint64, address *storage.Address, state storage.Span) *asideMessage {
	m := new(asideMessage)
	m.address[0], m.inline.span[0] = *address, state
	m.number, m.known, m.addresses = pageOf(seq), seq, m.address[:]
	m.statesRead, m.addressesRead, m.aside = true, true, m
	m.Spans, m.Leases, m.Acked = m.inline.span[:], m.inline.lease[:0], m.inline.acked[:0]
	return m
}

func newAsideMessage(a *storage.Aside) *asideMessage {
	m := parkedMessage(a.Seq, &a.Address, a.Page.Spans[0])
	m.Leases = append(m.Leases, a.Page.Leases...)
	m.id, m.link, m.wait, m.rules, m.turn = a.ID, a.Link, a.Wait, a.Rules, a.Turn
	m.lastError, m.sealedMinutes, m.afterGap = a.LastError, a.SealedMinutes, a.AfterGap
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
		AfterGap:      m.afterGap,
	}
}

// put notes that a message has changed, or is new.
func (as *aside) put(rows mailboxRows, m *asideMessage) {
	if as.uploads != nil {
		as.uploads.note(m)
	}
	if m.done() && m.stored == (storage.AsideRows{}) { // It came and went between two writes, and leaves no trace.
		had := len(as.changed)
		delete(as.changed, m.seq())
		rows.pending.aside -= had - len(as.changed)
		rows.pending.cleared += int(m.moves)
		return
	}
	if as.changed == nil {
		as.changed = map[uint64]*asideMessage{}
	}
	had := len(as.changed)
	as.changed[m.seq()] = m
	rows.pending.aside += len(as.changed) - had
	for _, q := range as.queues {
		q.note(m)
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
	if seq >= as.storedBelow {
		return nil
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
	unknown := seqSpan{first, last} // includes all numbers that only the store can tell about
	if last-first < uint64(len(as.changed)) {
		unknown = seqSpan{first: math.MaxUint64}
		for seq := first; seq <= last; seq++ {
			if m := as.changed[seq]; m == nil {
				unknown = seqSpan{min(unknown.first, seq), seq}
			} else if !m.done() {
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
	if unknown.first <= unknown.last && unknown.first < as.storedBelow {
		left := limit
		rows.failed(rows.reader.AsideFrom(rows.mailbox, unknown.first, unknown.last, func(row *storage.Aside) error {
			if as.changed[row.Seq] == nil {
				all, left = append(all, as.read(row)), left-1
			}
			if left == 0 {
				return storage.ErrStop
			}
			return nil
		}))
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

// written is called when the store has everything. next is the number that the mailbox's next message gets.
func (as *aside) written(next uint64) {
	as.changed, as.named, as.storedBelow = nil, nil, next
	if len(as.queues) > fewQueues { // Most of them belong to key epochs that are over.
		as.queues = nil
	}
	for _, q := range as.queues {
		q.written()
	}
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
