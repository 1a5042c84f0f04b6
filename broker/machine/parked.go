package machine

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// Most messages finish soon after their predecessors, and stay in the queue until then. A message that may wait much
// longer is parked, so that the head can pass it. It keeps its sequence number, gets rows of its own, and is marked as
// done in the queue.

// parkedSet caches the parked messages of a mailbox that have changed since the last write. They take precedence over
// the store, from which all others are read on demand.
type parkedSet struct {
	changed map[uint64]*parkedMessage // by number; includes finished messages that the store still has
	ahead   []uint64                  // read ahead by firstWaiting, from mailbox.noneWaits on
	named   map[[16]byte]uint64       // sequence numbers by newly assigned ID
	spilled map[uint64][]uint64       // newly spilled sequence numbers, by storage.HolderIndex
	cursors []*parkedCursor           // created on demand
	uploads *uploads                  // nil until first needed

	storedBelow uint64 // the store has no message from this number on
	tombstones  storage.Tombstones
}

// parkedMessage is a parked message in memory. It embeds a page with one span, so the same code can change queued and
// parked messages.
type parkedMessage struct {
	page
	stored   storage.ParkedRows // its index rows in the store
	id       [16]byte           // see storage.Parked
	link     storage.Link
	wait     storage.Wait
	rules    storage.Rules
	turn     storage.DeadTurn
	keyQueue *keyQueue // of its ordering key; nil until mailbox.keyQueueFor has looked it up
	moves    uint8     // how often it has changed its state in memory, modulo 256
	address  [1]storage.Address

	lastError     *storage.LastError
	sealedMinutes uint32 // see storage.Parked
	afterGap      bool   // likewise
	skipped       bool   // likewise
	lane          storage.Lane

	// inline holds the states of the page, so that a message that is leased once needs a single allocation.
	inline struct {
		span  [1]storage.Span
		lease [1]storage.PageLease
		acked [1][8]byte
	}
}

// newParkedMessage returns a message with an address and a state, and without a lease.
func newParkedMessage(seq uint64, address *storage.Address, state storage.Span) *parkedMessage {
	m := new(parkedMessage)
	m.address[0] = *address
	m.inline.span[0] = state
	m.number = pageOf(seq)
	m.known = seq
	m.addresses = m.address[:]
	m.statesRead = true
	m.addressesRead = true
	m.parked = m
	m.Spans = m.inline.span[:]
	m.Leases = m.inline.lease[:0]
	m.Acked = m.inline.acked[:0]
	return m
}

func parkedFromRow(a *storage.Parked) *parkedMessage {
	m := newParkedMessage(a.Seq, &a.Address, a.Page.Spans[0])
	m.Leases = append(m.Leases, a.Page.Leases...)
	m.id = a.ID
	m.link = a.Link
	m.wait = a.Wait
	m.rules = a.Rules
	m.turn = a.Turn
	m.lastError = a.LastError
	m.sealedMinutes = a.SealedMinutes
	m.afterGap = a.AfterGap
	m.skipped = a.Skipped
	m.lane = a.Lane
	return m
}

func (m *parkedMessage) seq() uint64 { return m.known }

// span returns the message's delivery state, which is the only span of its page. The caller can change it in place.
func (m *parkedMessage) span() *storage.Span { return &m.Spans[0] }
func (m *parkedMessage) isDone() bool        { return m.span().State == storage.SpanDone }

func (m *parkedMessage) row() *storage.Parked {
	return &storage.Parked{
		Seq: m.seq(), Address: m.address[0], Page: m.Page, ID: m.id, Link: m.link, Wait: m.wait, Rules: m.rules,
		LastError:     m.lastError,
		SealedMinutes: m.sealedMinutes,
		Turn:          m.turn,
		AfterGap:      m.afterGap,
		Skipped:       m.skipped,
		Lane:          m.lane,
	}
}

// markChanged schedules a new or changed message for the next write, and updates the cursors and the list of uploads.
func (ps *parkedSet) markChanged(rows mailboxRows, m *parkedMessage) {
	if ps.uploads != nil {
		ps.uploads.noteChanged(m)
	}
	if m.isDone() && m.stored == (storage.ParkedRows{}) { // It came and went between two writes, and leaves no trace.
		had := len(ps.changed)
		delete(ps.changed, m.seq())
		rows.pending.parked -= had - len(ps.changed)
		rows.pending.cleared += int(m.moves)
		return
	}
	if ps.changed == nil {
		ps.changed = map[uint64]*parkedMessage{}
	}
	had := len(ps.changed)
	ps.changed[m.seq()] = m
	rows.pending.parked += len(ps.changed) - had
	for _, q := range ps.cursors {
		q.noteChanged(m)
	}
}

// get returns a message, or nil if it is not parked.
func (ps *parkedSet) get(rows mailboxRows, seq uint64) *parkedMessage {
	if m := ps.changed[seq]; m != nil {
		if m.isDone() {
			return nil
		}
		return m
	}
	if seq >= ps.storedBelow {
		return nil
	}
	row, err := rows.parkedRows.Parked(rows.mailbox, seq)
	if !rows.foundRow(err) {
		return nil
	}
	return ps.fromStoredRow(row)
}

// fromStoredRow builds a parked message from a row that was read from the store, and remembers which rows it has there.
func (ps *parkedSet) fromStoredRow(row *storage.Parked) *parkedMessage {
	m := parkedFromRow(row)
	m.stored = row.Rows()
	return m
}

// assignID sets the lookup ID of a delayed message or a piece. Any other message with that ID loses it.
func (ps *parkedSet) assignID(rows mailboxRows, seq uint64, id [16]byte) {
	if before := ps.findByID(rows, id); before != nil {
		before.id = [16]byte{}
		ps.markChanged(rows, before)
	}
	if ps.named == nil {
		ps.named = map[[16]byte]uint64{}
	}
	ps.named[id] = seq
	if m := ps.changed[seq]; m != nil {
		m.id = id
	}
}

// findByID returns the message with an id, or nil if there is none.
func (ps *parkedSet) findByID(rows mailboxRows, id [16]byte) *parkedMessage {
	seq, ok := ps.named[id]
	if !ok {
		var err error
		if seq, err = rows.parkedRows.ParkedByID(rows.mailbox, id); !rows.foundRow(err) {
			return nil
		}
	}
	if m := ps.get(rows, seq); m != nil && m.id == id {
		return m
	}
	return nil
}

// latestCopy returns the current version of a message that was read earlier. Changing one message of a list can change
// the others, for example its pieces.
func (ps *parkedSet) latestCopy(m *parkedMessage) *parkedMessage {
	if now := ps.changed[m.seq()]; now != nil {
		return now
	}
	return m
}

// listBetween returns up to limit parked messages with sequence numbers in [first, last], in ascending order.
func (ps *parkedSet) listBetween(rows mailboxRows, first, last uint64, limit int) (all []*parkedMessage) {
	unknown := seqSpan{first, last} // includes all numbers that only the store can tell about
	if last-first < uint64(len(ps.changed)) {
		unknown = seqSpan{first: math.MaxUint64}
		for seq := first; seq <= last; seq++ {
			if m := ps.changed[seq]; m == nil {
				unknown = seqSpan{min(unknown.first, seq), seq}
			} else if !m.isDone() {
				all = append(all, m)
			}
		}
	} else {
		for seq, m := range ps.changed {
			if first <= seq && seq <= last && !m.isDone() {
				all = append(all, m)
			}
		}
	}
	if unknown.first <= unknown.last && unknown.first < ps.storedBelow {
		left := limit
		rows.recordError(rows.parkedRows.ParkedFrom(rows.mailbox, unknown.first, unknown.last,
			func(row *storage.Parked) error {
				if ps.changed[row.Seq] == nil {
					all = append(all, ps.fromStoredRow(row))
					left--
				}
				if left == 0 {
					return storage.ErrStop
				}
				return nil
			}))
	}
	slices.SortFunc(all, func(a, b *parkedMessage) int { return cmp.Compare(a.seq(), b.seq()) })
	return all[:min(len(all), limit)]
}

// firstWaiting returns the first delayed, dead or behind message in [from, before), or nil. It reads ahead, because a
// full mailbox calls it for every new message.
func (ps *parkedSet) firstWaiting(rows mailboxRows, from, before uint64) *parkedMessage {
	for rows.err == nil {
		for len(ps.ahead) > 0 && ps.ahead[0] < before {
			if seq := ps.ahead[0]; seq >= from {
				if m := ps.get(rows, seq); m != nil && isWaiting(m.span().State) {
					return m
				}
				from = seq + 1
			}
			ps.ahead = ps.ahead[1:]
		}
		if len(ps.ahead) > 0 || from >= before {
			return nil
		}
		next := ps.listBetween(rows, from, before-1, parkedReadAhead)
		if len(next) == 0 {
			return nil
		}
		for _, m := range next {
			ps.ahead = append(ps.ahead, m.seq())
		}
	}
	return nil
}

// listLeased returns the resident leased messages in the order of their numbers.
func (ps *parkedSet) listLeased(rows mailboxRows) (all []*parkedMessage) {
	rows.recordError(rows.reader.ParkedIn(rows.mailbox, storage.ParkedKey{Order: storage.ParkedLeased},
		func(row *storage.Parked) error {
			if ps.changed[row.Seq] == nil {
				all = append(all, ps.fromStoredRow(row))
			}
			return nil
		}))
	for _, m := range ps.changed {
		if m.span().State == storage.SpanLeased && !m.IsSpilled(*m.span()) {
			all = append(all, m)
		}
	}
	slices.SortFunc(all, func(a, b *parkedMessage) int { return cmp.Compare(a.seq(), b.seq()) })
	return all
}

// firstInIndex returns the first message of an index, or nil if the index is empty. See [parkedSet.cursorFor] for the
// supported indexes.
func (ps *parkedSet) firstInIndex(rows mailboxRows, of storage.ParkedKey) *parkedMessage {
	q := ps.cursorFor(of)
	k, ok := q.firstKey(rows, ps)
	if !ok {
		return nil
	}
	if q.front == nil || q.front.seq() != k.Seq || ps.changed[k.Seq] != nil {
		q.front = ps.get(rows, k.Seq)
	}
	return q.front
}

// writeRows writes the rows of all messages that have changed.
func (ps *parkedSet) writeRows(rows mailboxRows) {
	if len(ps.changed) == 0 {
		return
	}
	w := rows.batch.WriteParked(rows.mailbox)
	for _, seq := range slices.Sorted(maps.Keys(ps.changed)) {
		m := ps.changed[seq]
		if heir := ps.changed[ps.named[m.stored.ID]]; heir != nil && heir != m && heir.id == m.stored.ID {
			m.stored.ID = [16]byte{} // the row of the id must not be deleted after the other has written it
		}
		switch {
		case !m.isDone():
			m.Normalize()
			w.Put(m.row(), m.stored)
		case m.stored != storage.ParkedRows{}:
			w.Delete(m.stored)
		}
	}
	w.Finish(&ps.tombstones)
}

// afterWrite drops the cached messages once the store has them. next is the mailbox's next sequence number.
func (ps *parkedSet) afterWrite(next uint64) {
	ps.changed = nil
	ps.named = nil
	ps.spilled = nil
	ps.storedBelow = next
	if len(ps.cursors) > maxKeptCursors { // Most of them belong to key epochs that are over.
		ps.cursors = nil
	}
	for _, q := range ps.cursors {
		q.afterWrite()
	}
}

// nextParkedOf returns the ready parked message of a priority and of some key epochs that has the lowest number. It
// returns nil if there is none.
func (mb *mailbox) nextParkedOf(rows mailboxRows, keys epochRange, priority storage.Priority) *parkedMessage {
	next := mb.nextInLane(rows, keys, priority, storage.LaneMain)
	for lane := storage.LaneEven; lane <= storage.LaneOdd && mb.features.Retries.Messages > 0; lane++ {
		if m := mb.nextInLane(rows, keys, priority, lane); m != nil && (next == nil || m.seq() < next.seq()) {
			next = m
		}
	}
	return next
}

// nextInLane is nextParkedOf for one lane.
func (mb *mailbox) nextInLane(
	rows mailboxRows, keys epochRange, priority storage.Priority, lane storage.Lane,
) (next *parkedMessage) {
	if mb.readyParked(priority) == 0 {
		return nil
	}
	for i := range mb.epochs.list {
		e := &mb.epochs.list[i]
		if e.Parked == 0 || !keys.has(e.Epoch) {
			continue
		}
		m := mb.parked.firstInIndex(rows, storage.ParkedKey{Order: priority.Index(), By: lane.IndexBy(e.Epoch)})
		if m != nil && (next == nil || m.seq() < next.seq()) {
			next = m
		}
	}
	return next
}

// parkedBetween returns the parked messages with numbers from first to last.
func (mb *mailbox) parkedBetween(rows mailboxRows, first, last uint64) []*parkedMessage {
	if !mb.counts.parked.Any() || last < first {
		return nil
	}
	if first == last {
		if m := mb.parked.get(rows, first); m != nil {
			return []*parkedMessage{m}
		}
		return nil
	}
	return mb.parked.listBetween(rows, first, last, math.MaxInt)
}

// parkedUnderLeases returns the parked messages whose leases satisfy wanted, except for spilled ones.
func (mb *mailbox) parkedUnderLeases(rows mailboxRows, wanted func(*storage.PageLease) bool) (all []*parkedMessage) {
	if mb.counts.parked.Leased == mb.features.Spilled.Messages {
		return nil
	}
	for _, m := range mb.parked.listLeased(rows) {
		if wanted(&m.Leases[m.span().Ref]) {
			all = append(all, m)
		}
	}
	return all
}

// parkedCursor finds the first parked message of an index by merging the stored keys with the pending changes.
type parkedCursor struct {
	from, to  storage.ParkedKey   // the range of the index that is not read yet
	stored    []storage.ParkedKey // keys that were read ahead
	exhausted bool                // the store has no further keys
	scans     int                 // since the last write
	changed   []storage.ParkedKey // of changed messages, which may have changed again
	front     *parkedMessage      // the last result of firstInIndex, which a lower priority repeats many times
}

// maxKeptCursors is the number of cursors that a mailbox keeps after a write. Each change of a parked message visits
// all of them.
const maxKeptCursors = 16

// parkedReadAhead is the number of index keys or parked messages that one scan reads.
const parkedReadAhead = 256

// maxDoublings is how often a cursor that keeps reading doubles that number.
const maxDoublings = 2

// cursorFor returns the cursor for the index of k, and creates it on first use. The index must be that of ready
// messages of one priority, lane and key epoch, storage.ParkedByExpiry or storage.ParkedHolding.
func (ps *parkedSet) cursorFor(k storage.ParkedKey) *parkedCursor {
	from := storage.ParkedKey{Order: k.Order}
	to := storage.ParkedKey{Order: k.Order + 1}
	if k.Order <= storage.ParkedLow { // each key epoch has its own
		from.By = k.By
		to = storage.ParkedKey{Order: k.Order, By: k.By + 1}
	}
	for _, q := range ps.cursors {
		if q.to == to {
			return q
		}
	}
	q := &parkedCursor{from: from, to: to}
	for _, m := range ps.changed {
		if k, ok := q.keyOf(m); ok {
			q.changed = append(q.changed, k)
		}
	}
	slices.SortFunc(q.changed, compareParkedKeys)
	ps.cursors = append(ps.cursors, q)
	return q
}

// keyOf returns a message's key in the cursor's index, as [storage.Parked.Keys] would. ok is false if the message is
// not in that index.
func (q *parkedCursor) keyOf(m *parkedMessage) (k storage.ParkedKey, ok bool) {
	k = storage.ParkedKey{Order: q.from.Order, Seq: m.seq()}
	switch state := m.span().State; k.Order {
	case storage.ParkedByExpiry:
		k.By = uint64(m.address[0].NotAfterMinutes)
		return k, state != storage.SpanLeased && state != storage.SpanDone
	case storage.ParkedHolding:
		return k, m.turn == storage.DeadHolding
	default:
		k.By = m.lane.IndexBy(m.address[0].Epoch)
		return k, state == storage.SpanReturned && k.By == q.from.By && k.Order == m.rules.Priority.Index()
	}
}

// noteChanged adds the key of a changed message, if the message is in the cursor's index.
func (q *parkedCursor) noteChanged(m *parkedMessage) {
	if k, ok := q.keyOf(m); ok {
		q.addKey(k)
	}
}

// isCurrent reports whether a changed message still has the key k.
func (q *parkedCursor) isCurrent(ps *parkedSet, k storage.ParkedKey) bool {
	m := ps.changed[k.Seq]
	if m == nil {
		return false
	}
	now, ok := q.keyOf(m)
	return ok && now == k
}

func compareParkedKeys(a, b storage.ParkedKey) int {
	return cmp.Or(cmp.Compare(a.By, b.By), cmp.Compare(a.Seq, b.Seq))
}

// addKey inserts the index key of a changed message into the sorted list q.changed, unless it is there.
func (q *parkedCursor) addKey(k storage.ParkedKey) {
	if n := len(q.changed); n == 0 || compareParkedKeys(q.changed[n-1], k) < 0 {
		q.changed = append(q.changed, k)
	} else if i, found := slices.BinarySearchFunc(q.changed, k, compareParkedKeys); !found {
		q.changed = slices.Insert(q.changed, i, k)
	}
}

// firstKey returns the lowest key of the cursor's index, including changes that are not written yet. ok is false if the
// index is empty.
func (q *parkedCursor) firstKey(rows mailboxRows, ps *parkedSet) (first storage.ParkedKey, ok bool) {
	for len(q.changed) > 0 && !q.isCurrent(ps, q.changed[0]) {
		q.changed = q.changed[1:]
	}
	for rows.err == nil {
		for len(q.stored) > 0 && ps.changed[q.stored[0].Seq] != nil {
			q.stored = q.stored[1:]
		}
		if len(q.stored) > 0 || q.exhausted {
			break
		}
		q.readAhead(rows)
	}
	switch {
	case len(q.stored) == 0 && len(q.changed) == 0:
		return first, false
	case len(q.stored) == 0 || len(q.changed) > 0 && compareParkedKeys(q.changed[0], q.stored[0]) < 0:
		return q.changed[0], true
	}
	return q.stored[0], true
}

// readAhead replaces q.stored with the next keys of the index from the store. Each call reads twice as many as the one
// before, up to a limit.
func (q *parkedCursor) readAhead(rows mailboxRows) {
	limit := parkedReadAhead << min(q.scans, maxDoublings)
	q.scans++
	q.stored = q.stored[:0]
	q.exhausted = true
	rows.recordError(rows.reader.ParkedKeys(rows.mailbox, q.from, q.to, func(k storage.ParkedKey) error {
		q.stored = append(q.stored, k)
		if len(q.stored) < limit {
			return nil
		}
		q.exhausted = false
		return storage.ErrStop
	}))
	if n := len(q.stored); n > 0 {
		q.from = q.stored[n-1]
		q.from.Seq++
	}
}

// afterWrite drops the cached keys. It keeps their lower bound, so that the next scan skips the tombstones before it.
func (q *parkedCursor) afterWrite() {
	if len(q.stored) > 0 {
		q.from = q.stored[0]
	}
	if len(q.changed) > 0 && compareParkedKeys(q.changed[0], q.from) < 0 {
		q.from = q.changed[0]
	}
	q.front = nil
	q.scans = 0
	q.stored = nil
	q.changed = nil
	q.exhausted = false
}
