package machine

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// A mailbox with SettingKeep retains its acknowledged messages. The acknowledgement ends a message as in any other
// mailbox, but first copies its address into a row of retained messages. The copy keeps the message's key epoch, its
// bytes and its pieces counted, so its body, its session header and its key stay. No command makes it ready again.

// RetentionOf returns the rule that decides which retained messages of a mailbox have ended at a time.
func RetentionOf(row *storage.Mailbox, nowMillis int64) storage.Retention {
	return settingsOf(row).retention(nowMillis)
}

func (s *settings) retention(nowMillis int64) storage.Retention {
	return storage.Retention{KeepMinutes: s.keepMinutes, NowMinutes: uint32(nowMillis / minuteMillis)}
}

// RetainsMore reports whether changes of settings enable retention, lengthen it or raise one of its limits. Only the
// owner may do that, because retention delays the destruction of the owner's keys.
func RetainsMore(row *storage.Mailbox, changes []storage.Setting) bool {
	from := settingsOf(row)
	to := newSettings(&storage.Mailbox{Settings: changed(row.Settings, changes, Level)}) // No level affects retention.
	return to.keepMinutes > from.keepMinutes || to.keepMessages > from.keepMessages || to.keepBytes > from.keepBytes
}

var errRetainedCount = fmt.Errorf("%w: a mailbox counts retained messages that have no row", storage.ErrDamaged)

// minutesUp converts milliseconds to minutes, rounding up.
func minutesUp(millis int64) uint32 { return uint32((millis + minuteMillis - 1) / minuteMillis) }

// retainSpan copies messages that are about to be acknowledged. The caller must call limitRetained before the command
// ends.
func (mb *mailbox) retainSpan(rows mailboxRows, p *page, span storage.Span, ackedMinutes uint32) {
	mb.queue.readAddresses(rows, p)
	if rows.err != nil {
		return
	}
	c := &mb.features.Retained
	t := mb.settings.retention(rows.confirmedMillis())
	first := p.seq(span.First)
	before := mb.counts.bytes
	until := uint32(math.MaxUint32)
	var b *retainedBlock
	for i, a := range p.addressesOf(first, p.seq(span.Last)) {
		m := storage.Retained{Seq: first + uint64(i), Address: a, AckedMinutes: ackedMinutes}
		if rows.level < levelRetainedGaps {
			m.Address.NotAfterMinutes = min(a.NotAfterMinutes, minutesUp(a.StoredMillis+mb.settings.maxTTLMillis))
		}
		// A requeued dead letter can be delivered after its sealed expiry time, but is not retained after it.
		if p.parked != nil && p.parked.sealedMinutes != 0 {
			m.Address.NotAfterMinutes = min(m.Address.NotAfterMinutes, p.parked.sealedMinutes)
		}
		if t.Ended(&m) {
			if rows.level >= levelRetainedGaps {
				mb.noteTrimmed(rows, &m)
			}
			continue
		}
		if p.parked != nil && p.parked.link.Pieces > 0 {
			m.Link = new(p.parked.link)
			p.parked.link = storage.Link{} // The pieces now belong to the copy.
		}
		if b == nil || b.Number != m.Seq/storage.BlockSeqs {
			b = mb.retainedBlock(rows, m.Seq/storage.BlockSeqs)
			b.reserve(int(span.Last-span.First) + 1 - i)
		}
		b.add(&m)
		c.Messages++
		c.Bytes += m.Bytes()
		c.First = min(cmp.Or(c.First, m.Seq), m.Seq)
		c.Highest = max(c.Highest, m.Seq)
		mb.epochs.stateOf(a.Epoch).Waiting++
		mb.counts.bytes += uint64(a.Length)
		mb.counts.shared += uint64(a.Shared.Length)
		rows.group.Shared += uint64(a.Shared.Length)
		until = min(until, t.Until(&m))
	}
	rows.countChanges(0, int64(mb.counts.bytes-before))
	if b != nil && (c.CheckMinutes == 0 || uint64(until) < c.CheckMinutes) {
		mb.checkRetainedAt(rows, until)
	}
}

// retainImported acknowledges a message that an import has just stored, so that it is never ready.
func (mb *mailbox) retainImported(rows mailboxRows, seq uint64, ackedMinutes uint32) {
	p := mb.queue.loadPage(rows, pageOf(seq))
	if m := mb.parked.changed[seq]; m != nil { // It is a large message.
		p = &m.page
	}
	span := p.spanAt(p.offset(seq), p.offset(seq))
	mb.retainSpan(rows, p, span, ackedMinutes)
	mb.moveSpan(rows, p, span, storage.Span{State: storage.SpanDone, Ref: storage.NoRef})
	mb.limitRetained(rows)
}

// removeRetained removes the messages of a block that unwanted selects, and returns how much work that was. If trims is
// true, the retention settings are the reason, and readers that have not reached these messages will be told.
func (mb *mailbox) removeRetained(
	rows mailboxRows, number uint64, trims bool, unwanted func(*storage.Retained) bool,
) (work int) {
	b := mb.retainedBlock(rows, number)
	n := 0
	for i := range b.Messages {
		if m := &b.Messages[i]; unwanted(m) {
			work += mb.uncountRetained(rows, m, trims)
		} else {
			b.Messages[n] = *m
			n++
		}
	}
	b.Messages = b.Messages[:n]
	mb.findFirstRetained(rows, b)
	return work
}

// removeOldestRetained removes the retained message with the lowest number, and returns how much work that was.
func (mb *mailbox) removeOldestRetained(rows mailboxRows) (work int) {
	b := mb.retainedBlock(rows, mb.features.Retained.First/storage.BlockSeqs)
	if len(b.Messages) == 0 {
		rows.recordError(errRetainedCount)
		return 1
	}
	work = mb.uncountRetained(rows, &b.Messages[0], true)
	b.Messages = b.Messages[1:]
	mb.findFirstRetained(rows, b)
	return work
}

// uncountRetained subtracts a retained message from all counts, and removes its pieces.
func (mb *mailbox) uncountRetained(rows mailboxRows, m *storage.Retained, trims bool) (work int) {
	c, a := &mb.features.Retained, &m.Address
	c.Messages--
	c.Bytes -= m.Bytes()
	mb.dirty = true
	if trims {
		mb.noteTrimmed(rows, m)
	}
	mb.enterState(storage.SpanDone, a.Epoch, seqSpan{m.Seq, m.Seq}, uint64(a.Length), false)
	mb.uncountSharedBodies(rows, []storage.Address{*a})
	rows.countChanges(1, -int64(a.Length))
	if m.Link == nil {
		return 1
	}
	mb.removePieces(rows, *m.Link)
	return 1 + min(int(m.Link.Pieces), piecesAtOnce)
}

// noteTrimmed records that a reader which has not reached a message has missed it.
func (mb *mailbox) noteTrimmed(rows mailboxRows, m *storage.Retained) {
	if c := &mb.features.Retained; m.Seq > c.TrimmedSeq && mb.settings.retention(rows.confirmedMillis()).Trims(m) {
		c.TrimmedSeq = m.Seq
		c.TrimmedMillis = uint64(m.Address.StoredMillis)
	}
}

// trimUnread records that readers who have not reached some unacknowledged messages will miss them, because these are
// about to expire or be dropped. In a log without a consumer, all messages end that way.
func (mb *mailbox) trimUnread(rows mailboxRows, p *page, span storage.Span) {
	dead := span.State == storage.SpanDead
	mb.queue.readAddresses(rows, p)
	if rows.err != nil || dead && rows.level < levelRetainedGaps ||
		span.State == storage.SpanPiece {
		return
	}
	first := p.seq(span.First)
	for i, a := range p.addressesOf(first, p.seq(span.Last)) {
		a.SenderTTL = a.SenderTTL && !dead // The mailbox decides when a dead letter ends.
		mb.noteTrimmed(rows, &storage.Retained{Seq: first + uint64(i), Address: a})
	}
}

// findFirstRetained updates the lowest retained number after messages were removed from a block.
func (mb *mailbox) findFirstRetained(rows mailboxRows, b *retainedBlock) {
	switch c := &mb.features.Retained; {
	case c.Messages == 0:
		c.First = 0
		c.Highest = 0
		c.CheckMinutes = 0
	case b.Number != c.First/storage.BlockSeqs:
	case len(b.Messages) > 0:
		c.First = b.Messages[0].Seq
	default:
		c.First = mb.retained.firstFrom(rows, (b.Number+1)*storage.BlockSeqs)
	}
}

// retainsTooMuch reports whether the retained messages exceed SettingKeepMessages or SettingKeepBytes.
func (mb *mailbox) retainsTooMuch() bool {
	c := &mb.features.Retained
	return c.Messages > mb.settings.keepMessages || c.Bytes > mb.settings.keepBytes
}

// limitRetained removes the oldest retained messages until the rest are within their limits. It leaves what is too much
// work for one command to the next ticks.
func (mb *mailbox) limitRetained(rows mailboxRows) {
	for work := 0; mb.retainsTooMuch() && rows.err == nil; work += mb.removeOldestRetained(rows) {
		if work >= MaxDropped {
			mb.checkRetainedSoon(rows)
			return
		}
	}
}

// expireRetained removes the retained messages that have ended or exceed the limits, and schedules the next check. It
// returns how much work that was, and whether the budget was enough.
func (mb *mailbox) expireRetained(rows mailboxRows, budget int) (spent int, whole bool) {
	c := &mb.features.Retained
	t := mb.settings.retention(rows.confirmedMillis())
	for ; mb.retainsTooMuch() && rows.err == nil; spent += mb.removeOldestRetained(rows) {
		if spent >= budget {
			return spent, false
		}
	}
	next := uint64(math.MaxUint32)
	for i, due := range t.Due() {
		for c.Messages > 0 && rows.err == nil {
			keys := mb.retained.firstKeys(rows, i, due.Order, TickMessages/storage.BlockSeqs)
			if len(keys) == 0 {
				rows.recordError(errRetainedCount)
			} else if keys[0].By >= due.By {
				next = min(next, uint64(t.NowMinutes)+1+keys[0].By-due.By)
				break
			}
			for ; len(keys) > 0 && keys[0].By < due.By; keys = keys[1:] {
				if spent >= budget {
					return spent, false
				}
				spent += 1 + mb.removeRetained(rows, keys[0].Seq, true, t.Ended)
			}
		}
	}
	if c.Messages > 0 {
		mb.checkRetainedAt(rows, uint32(next))
	}
	return spent, true
}

// checkRetainedAt has the retained messages checked when the expiry bucket of a time ends.
func (mb *mailbox) checkRetainedAt(rows mailboxRows, minutes uint32) {
	mb.features.Retained.CheckMinutes = uint64(minutes)
	mb.dirty = true
	mb.expiry.scheduleVisit(rows, mb.queue.next, minutes)
}

// checkRetainedSoon has the next tick check the retained messages, by scheduling that in a bucket that has ended.
func (mb *mailbox) checkRetainedSoon(rows mailboxRows) {
	minutes := uint32(max(rows.confirmedMillis()/minuteMillis-bucketMinutes, bucketMinutes))
	mb.checkRetainedAt(rows, minutes)
	if g := &rows.group; g.ExpiryBucket >= bucketOf(minutes) {
		g.ExpiryBucket = bucketOf(minutes)
		g.ExpiryMailbox = 0
		rows.groupDirty = true
	}
}

// retentionChanged applies new settings to the messages that are retained already.
func (mb *mailbox) retentionChanged(rows mailboxRows, old *settings) {
	set, c := mb.settings, &mb.features.Retained
	if old.keepMinutes == 0 && set.keepMinutes > 0 {
		mb.beginRetention(rows)
	}
	same := set.keepMinutes == old.keepMinutes && set.keepMessages == old.keepMessages && set.keepBytes == old.keepBytes
	if c.Messages == 0 || same {
		return
	}
	if _, whole := mb.expireRetained(rows, TickMessages); !whole {
		mb.checkRetainedSoon(rows)
	}
}

// beginRetention records that the messages before the oldest unacknowledged one were not retained.
func (mb *mailbox) beginRetention(rows mailboxRows) {
	first, storedMillis := mb.queue.head, rows.now
	if parked := mb.parked.listBetween(rows, 1, first, 1); len(parked) > 0 {
		first = parked[0].seq()
		storedMillis = parked[0].address[0].StoredMillis - 1
	} else if first < mb.queue.next {
		p := mb.queue.loadPage(rows, pageOf(first))
		mb.queue.readAddresses(rows, p)
		if rows.err != nil {
			return
		}
		storedMillis = p.addressesOf(first, first)[0].StoredMillis - 1
	}
	if c := &mb.features.Retained; first-1 > c.TrimmedSeq {
		c.TrimmedSeq = first - 1
		c.TrimmedMillis = uint64(storedMillis)
		mb.dirty = true
	}
}

// retainsBetween reports whether a message with a number from first to last is retained.
func (mb *mailbox) retainsBetween(rows mailboxRows, first, last uint64) bool {
	lowest := mb.features.Retained.First
	if lowest == 0 || lowest > last {
		return false
	}
	if lowest < first {
		lowest = mb.retained.firstFrom(rows, first)
	}
	return lowest != 0 && lowest <= last
}

// discardRetained removes the retained messages with the given numbers.
func (mb *mailbox) discardRetained(rows mailboxRows, s seqSpan) {
	for rows.err == nil && mb.features.Retained.Messages > 0 {
		seq := mb.retained.firstFrom(rows, s.first)
		if seq == 0 || seq > s.last {
			return
		}
		mb.removeRetained(rows, seq/storage.BlockSeqs, false, func(m *storage.Retained) bool {
			return s.first <= m.Seq && m.Seq <= s.last
		})
		s.first = (seq/storage.BlockSeqs + 1) * storage.BlockSeqs
	}
}

// retainedBlocks contains the rows of retained messages that have changed since the last write, by their numbers. What
// the store has of these is outdated.
type retainedBlocks map[uint64]*retainedBlock

type retainedBlock struct {
	storage.RetainedBlock
	stored [2]storage.ParkedKey // its index keys in the store
}

// reserve makes room for n more messages. A block that gets several at once is likely to become full.
func (b *retainedBlock) reserve(n int) {
	if n >= storage.BlockSeqs/8 {
		b.Messages = slices.Grow(b.Messages, storage.BlockSeqs-len(b.Messages))
	}
}

func (b *retainedBlock) add(m *storage.Retained) {
	i := len(b.Messages)
	for i > 0 && b.Messages[i-1].Seq > m.Seq {
		i--
	}
	if i == len(b.Messages) {
		b.Messages = append(b.Messages, *m)
	} else {
		b.Messages = slices.Insert(b.Messages, i, *m)
	}
}

// retainedBlock returns a block that the caller is going to change. It is empty if it has no row. When messages are
// acknowledged in order, each block is new, and the store is not read.
func (mb *mailbox) retainedBlock(rows mailboxRows, number uint64) *retainedBlock {
	if b := mb.retained[number]; b != nil {
		return b
	}
	b := &retainedBlock{RetainedBlock: storage.RetainedBlock{Number: number}}
	if c := &mb.features.Retained; c.Messages > 0 && number <= c.Highest/storage.BlockSeqs {
		if row, err := rows.reader.RetainedBlock(rows.mailbox, number); rows.foundRow(err) {
			b.RetainedBlock = row
			b.stored = row.Keys()
		}
	}
	if mb.retained == nil {
		mb.retained = retainedBlocks{}
	}
	mb.retained[number] = b
	rows.pending.parked++
	return b
}

// firstFrom returns the lowest retained number that is at least from, or 0 if there is none.
func (all retainedBlocks) firstFrom(rows mailboxRows, from uint64) (first uint64) {
	search := func(b *storage.RetainedBlock) bool {
		i := slices.IndexFunc(b.Messages, func(m storage.Retained) bool { return m.Seq >= from })
		if i >= 0 && (first == 0 || b.Messages[i].Seq < first) {
			first = b.Messages[i].Seq
		}
		return i >= 0
	}
	number := from / storage.BlockSeqs
	if b := all[number]; b != nil && search(&b.RetainedBlock) {
		return first
	}
	rows.recordError(rows.reader.RetainedFrom(rows.mailbox, number, func(b storage.RetainedBlock) error {
		if all[b.Number] == nil && search(&b) {
			return storage.ErrStop
		}
		return nil
	}))
	if first/storage.BlockSeqs != number || first == 0 {
		for _, b := range all {
			if b.Number > number {
				search(&b.RetainedBlock)
			}
		}
	}
	return first
}

// firstKeys returns up to limit of the first keys of an index. i is the position of that index in a block's keys.
func (all retainedBlocks) firstKeys(rows mailboxRows, i int, order storage.ParkedOrder, limit int) []storage.ParkedKey {
	var keys []storage.ParkedKey
	from, before := storage.ParkedKey{Order: order}, storage.ParkedKey{Order: order + 1}
	rows.recordError(rows.reader.ParkedKeys(rows.mailbox, from, before, func(k storage.ParkedKey) error {
		if all[k.Seq] == nil {
			keys = append(keys, k)
		}
		if len(keys) == limit {
			return storage.ErrStop
		}
		return nil
	}))
	for _, b := range all {
		if len(b.Messages) > 0 {
			keys = append(keys, b.Keys()[i])
		}
	}
	slices.SortFunc(keys, compareParkedKeys)
	return keys[:min(len(keys), limit)]
}

func (all retainedBlocks) writeRows(rows mailboxRows) {
	if len(all) == 0 {
		return
	}
	for _, number := range slices.Sorted(maps.Keys(all)) {
		rows.batch.PutRetained(rows.mailbox, &all[number].RetainedBlock, all[number].stored)
	}
}
