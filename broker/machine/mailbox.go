package machine

import (
	"slices"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// mailbox is the cached state of a mailbox, including the changes that are not written yet. The package comment
// describes the states of its messages and the invariants of its counts.
type mailbox struct {
	// The fields are grouped by the commands that use them, so that each command prefetches only its own. Every command
	// needs these:
	number   uint64 // the same as in row
	queue    queue
	epochs   keyEpochs
	counts   counts
	settings *settings // shared by all mailboxes for which nothing was set
	dirty    bool      // the state row is out of date
	touched  bool      // may have changed since the last write
	deleted  bool
	passed   passedOver
	traffic  pendingTraffic

	// room provides the initial backing arrays of other fields, so a message touches one or two pages of memory instead
	// of nine.
	room struct {
		pages  [4]*page
		epochs [1]storage.EpochState

		// Sends need these:
		sessions  [roomSenders]knownSession
		producers [roomSenders]producer
	}
	sessions  sessions
	producers producers
	expiry    expiryBucket

	// Leases and acks need these:
	leased    leasedSum
	receiving int // the number of writes for which its addresses stay cached
	leases    leases

	// These are needed seldom:
	row       *storage.Mailbox // never changed, only replaced
	parked    parkedSet
	retained  retainedBlocks
	features  storage.FeatureCounts
	order     *ordering // nil until an ordering key or strict order is used
	noneWaits uint64    // no message below this number is delayed or dead
	newer     *mailbox  // in the cache
	older     *mailbox
	cost      int

	storedBytes uint64 // counts.bytes as of the last write
}

// roomSenders is the number of senders for which mailbox.room has memory.
const roomSenders = maxInlineProducers

// counts contains the number of messages in each state. Ready messages are counted in keyEpochs instead.
type counts struct {
	leased, delayed, dead uint64
	returned              uint64 // queued messages that are ready again after a lease
	bytes                 uint64 // of the body records of all live messages
	shared                uint64 // the part of bytes that is in shared bodies
	ended                 storage.Ended
	parked                storage.ParkedCounts // the parked messages, which the other counts include
}

// setRow replaces the mailbox's row, and with it the settings.
func (mb *mailbox) setRow(row *storage.Mailbox) {
	mb.row = row
	mb.settings = settingsOf(row)
}

// countReady counts the messages that a receiver could get now, as far as SettingMaxLeased allows. Only lease commands
// also apply the delivery rate.
func (mb *mailbox) countReady() uint64 { return min(mb.countDue(), mb.countFreePlaces()) }

// countDue counts the messages whose turn has come: none while receiving is paused, or while the first message of a
// strict mailbox holds up the others.
func (mb *mailbox) countDue() uint64 {
	if mb.settings.paused&PauseReceiving != 0 || mb.settings.strict && mb.strictlyBlocked() {
		return 0
	}
	return mb.epochs.countReady()
}

// seqSpan is the sequence numbers from first to last, both included.
type seqSpan struct{ first, last uint64 }

func (s seqSpan) count() uint64 { return s.last - s.first + 1 }

// newMailbox builds a mailbox from its two rows. If it has messages, call loadLeases before using it.
func newMailbox(row *storage.Mailbox, s *storage.MailboxState) *mailbox {
	mb := &mailbox{number: row.Number, storedBytes: s.Bytes}
	mb.setRow(row)
	mb.queue = queue{pages: mb.room.pages[:0], head: s.Head, next: s.Next, base: s.Base, inlinePage: pageOf(s.Head)}
	mb.counts = counts{
		leased: s.Leased, delayed: s.Delayed, dead: s.Dead, returned: s.Returned, bytes: s.Bytes, ended: s.Ended,
		parked: s.Parked, shared: s.Shared,
	}
	mb.features = s.Features
	mb.passed = passedOverOf(&s.Passed)
	mb.parked.storedBelow = s.Next
	mb.expiry = expiryBucket{s.Bucket, s.BucketFirst, s.BucketLast}
	mb.epochs.list = append(mb.room.epochs[:0], s.Epochs...)
	mb.sessions.few = mb.room.sessions[:0]
	mb.producers.inline = mb.room.producers[:0]
	for i := range s.Producers {
		p := &s.Producers[i]
		mb.producers.inline = append(mb.producers.inline, producer{
			id: producerID{p.Sender, p.Producer}, window: p.Window, Producer: p.State,
		})
	}
	if n := len(s.Inline); n > 0 {
		p := mb.queue.getPage(pageOf(s.Next))
		p.addresses = append(p.room, s.Inline...)
		p.known = s.InlineFirst()
		mb.queue.inlineAddresses = n
	}
	if len(s.Page.Spans) > 0 {
		mb.queue.getPage(mb.queue.inlinePage).Page = s.Page
	}
	return mb
}

// loadLeases rebuilds the indexes of leases and returned messages from the stored pages and parked messages.
func (mb *mailbox) loadLeases(rows mailboxRows) {
	for _, m := range mb.parkedUnderLeases(rows, func(*storage.PageLease) bool { return true }) {
		mb.leases.addMessages(&m.Leases[m.span().Ref], seqSpan{m.seq(), m.seq()}, true)
		if m.rules.Ordered {
			q := mb.keyQueueFor(rows, m)
			q.leased = insertSeq(q.leased, m.seq())
		}
	}
	if mb.counts.leased-mb.counts.parked.Leased+mb.counts.returned == 0 {
		return
	}
	if p, _ := mb.queue.cachedPage(mb.queue.inlinePage); p != nil {
		mb.indexPage(rows, p)
	}
	rows.eachPage(mb.queue.head, mb.queue.next, func(number uint64, row *storage.Page) error {
		p := mb.queue.getPage(number)
		p.Page = storage.Page{
			Leases: slices.Clone(row.Leases), Acked: slices.Clone(row.Acked), Spans: slices.Clone(row.Spans),
		}
		p.statesRead = true
		mb.indexPage(rows, p)
		return rows.err
	})
}

// indexPage adds a page's leased messages to the index of leases, and its returned ones to those of their key epochs.
func (mb *mailbox) indexPage(rows mailboxRows, p *page) {
	for _, span := range p.Spans {
		numbers := seqSpan{p.seq(span.First), p.seq(span.Last)}
		switch span.State {
		case storage.SpanLeased:
			mb.leases.addMessages(&p.Leases[span.Ref], numbers, false)
		case storage.SpanReturned:
			mb.queue.readAddresses(rows, p)
			if rows.err != nil {
				return
			}
			p.splitByEpoch(numbers.first, numbers.last, func(epoch uint32, s seqSpan, _ uint64) {
				mb.epochs.returnedOf(epoch).add(s)
			})
		}
	}
}

// inlineProducers is memory for the producers of a state row.
type inlineProducers [maxInlineProducers]storage.InlineProducer

// stateRow returns the state row. It shares memory with the mailbox, and changes with it.
func (mb *mailbox) stateRow(room *inlineProducers) storage.MailboxState {
	l, c := &mb.queue, &mb.counts
	s := storage.MailboxState{
		Head: l.head, Next: l.next, Base: l.base,
		Leased: c.leased, Delayed: c.delayed, Dead: c.dead, Returned: c.returned, Bytes: c.bytes,
		Ended: c.ended, Parked: c.parked, Shared: c.shared, Features: mb.features, Passed: mb.passed.row(),
		Bucket: mb.expiry.bucket, BucketFirst: mb.expiry.first, BucketLast: mb.expiry.last,
		Epochs: mb.epochs.list, Producers: room[:0],
	}
	for i := range mb.producers.inline {
		p := &mb.producers.inline[i]
		s.Producers = append(s.Producers, storage.InlineProducer{
			Sender: p.id.sender, Producer: p.id.producer, Window: p.window, State: p.Producer,
		})
	}
	if n := l.inlineAddresses; n > 0 {
		p, _ := l.cachedPage(pageOf(l.next))
		s.Inline = p.addresses[len(p.addresses)-n:]
	}
	if p, _ := l.cachedPage(l.inlinePage); p != nil {
		p.Normalize()
		s.Page = p.Page
	}
	return s
}

// writePages writes the pages that are out of date. That of the head goes into the state row.
func (mb *mailbox) writePages(rows mailboxRows) {
	for _, p := range mb.queue.pages {
		if !p.dirty {
			continue
		}
		p.dirty = false
		if p.number == mb.queue.inlinePage {
			mb.dirty = true
			continue
		}
		p.Normalize()
		rows.putPage(p.number, &p.Page)
	}
}

// writeRows writes all rows that are out of date, except those of producers.
func (mb *mailbox) writeRows(rows mailboxRows) {
	mb.writePages(rows)
	mb.parked.writeRows(rows)
	mb.retained.writeRows(rows)
	mb.order.writeRows(rows)
	if mb.dirty {
		mb.dirty = false
		s := mb.stateRow(&inlineProducers{})
		rows.putState(&s)
	}
}

// deleteRows deletes the rows of the mailbox, except its sessions and remembered ids: these are deleted when their time
// is over.
func (mb *mailbox) deleteRows(rows mailboxRows) {
	switch {
	case mb.queue.next != storage.PageSeqs: // Otherwise the deletion below spares the row of the first page.
	case rows.level >= levelFirstPage:
		rows.deletePage(0)
	default: // Another replica may have written that row already, so all of them keep it.
		mb.writePages(rows)
	}
	mb.parked.writeRows(rows) // the store may still have messages that are not counted any more
	mb.retained.writeRows(rows)
	mb.order.writeRows(rows)
	s := mb.stateRow(&inlineProducers{})
	rows.deleteMailbox(mb.row, &s)
	rows.group.Shared -= mb.counts.shared
	rows.countChanges(0, -int64(mb.counts.bytes))
}

// appendPacked appends the mailbox in the encoding of its rows, with the sessions that are in memory if they are few.
func (mb *mailbox) appendPacked(dst []byte) []byte {
	s := mb.stateRow(&inlineProducers{})
	return storage.AppendPacked(mb.sessions.append(dst), mb.row, &s)
}

// unpackMailbox reads what appendPacked appended. It fails only with other bytes.
func unpackMailbox(packed []byte) (*mailbox, error) {
	r := codec.NewReader(packed)
	n := int(r.U8())
	known := codec.NewReader(r.Take(n * knownBytes))
	row, state, err := storage.ReadPacked(r.Rest())
	if err != nil {
		return nil, err
	}
	mb := newMailbox(&row, &state)
	mb.sessions.read(&known, n)
	return mb, nil
}
