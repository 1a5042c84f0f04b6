package machine

import (
	"cmp"
	"slices"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// To find messages that expire, each pair of expiry bucket and mailbox has a row. It says between which numbers the
// mailbox has its messages whose expiry time is in the bucket. A mailbox keeps its newest bucket open in its state row,
// so that consecutive messages cost no row each: only opening or closing a bucket writes one.

// bucketMinutes is the length of an expiry bucket. A tick removes an expired message once its bucket has ended.
const bucketMinutes = 10

func bucketOf(notAfterMinutes uint32) uint32 { return notAfterMinutes / bucketMinutes }

// bucketEnded reports whether the bucket that an expiry time is in has ended.
func (t *transaction) bucketEnded(notAfterMinutes uint32) bool {
	return int64(bucketOf(notAfterMinutes)+1)*bucketMinutes*minuteMillis <= t.confirmedMillis()
}

// expiryBucket is the bucket that a mailbox has open, with the numbers of its first and last message. bucket is 0 if
// none is open.
type expiryBucket struct {
	bucket      uint32
	first, last uint64
}

// addMessage enters the newest message in the expiry bucket of its expiry time, so that a tick finds it. If that is not
// the open bucket, it closes the open one first.
func (d *expiryBucket) addMessage(rows mailboxRows, notAfterMinutes uint32, seq uint64) {
	bucket := bucketOf(notAfterMinutes)
	if d.bucket == bucket {
		d.last = seq
		return
	}
	d.closeBucket(rows)
	row, ok := rows.expiryOf(bucket)
	if !ok {
		row.First = seq
	}
	row.Last = 0
	rows.putExpiry(bucket, row)
	*d = expiryBucket{bucket, row.First, seq}
}

// addStored is addMessage for a message that need not be the newest. Its earlier bucket may still cover it, which is
// harmless, because a tick checks the expiry time of each message.
func (d *expiryBucket) addStored(rows mailboxRows, notAfterMinutes uint32, seq uint64) {
	if bucket := bucketOf(notAfterMinutes); d.bucket != bucket {
		row, _ := rows.expiryOf(bucket)
		d.addMessage(rows, notAfterMinutes, max(seq, row.Last))
	}
	d.first = min(d.first, seq)
	d.last = max(d.last, seq)
}

// closeBucket writes the numbers to the row of the bucket.
func (d *expiryBucket) closeBucket(rows mailboxRows) {
	if d.bucket != 0 {
		rows.putExpiry(d.bucket, storage.Expiry{First: d.first, Last: d.last})
		*d = expiryBucket{}
	}
}

// scheduleVisit makes a tick visit the mailbox when the bucket of an expiry time ends, without adding a queued message
// to the bucket. next is the mailbox's next sequence number.
func (d *expiryBucket) scheduleVisit(rows mailboxRows, next uint64, notAfterMinutes uint32) {
	bucket := bucketOf(notAfterMinutes)
	if d.bucket == bucket {
		return
	}
	if _, ok := rows.expiryOf(bucket); !ok {
		rows.putExpiry(bucket, storage.Expiry{First: next})
	}
}

// expireBucket expires the messages of a bucket that has ended. Leased messages expire when their lease ends instead.
// It returns the work done, and whether the bucket is finished. After about budget messages it stops, and the bucket's
// row records the rest.
func (mb *mailbox) expireBucket(
	rows mailboxRows, bucket uint32, row storage.Expiry, budget int,
) (spent int, whole bool) {
	if mb.settings.strict || mb.features.Order.HeldKeys > 0 {
		mb.touchOrder(rows)
	}
	if mb.expiry.bucket == bucket {
		row.First = mb.expiry.first
		row.Last = mb.expiry.last
		mb.expiry.closeBucket(rows)
		mb.dirty = true
	}
	if c := &mb.features.Retained; c.Messages > 0 && bucketOf(uint32(c.CheckMinutes)) <= bucket {
		spent, whole = mb.expireRetained(rows, budget)
		if !whole {
			return spent, false
		}
	}
	for mb.counts.parked.Any() && rows.err == nil {
		m := mb.parked.firstInIndex(rows, storage.ParkedKey{Order: storage.ParkedByExpiry})
		if m == nil || !rows.bucketEnded(m.address[0].NotAfterMinutes) {
			break
		}
		if spent >= budget {
			return spent, false
		}
		mb.expireSpan(rows, &m.page, *m.span())
		spent += 1 + int(min(m.link.Pieces, uint32(piecesAtOnce)))
	}
	for seq := max(row.First, mb.queue.head); seq <= row.Last && rows.err == nil; {
		if spent >= budget {
			rows.putExpiry(bucket, storage.Expiry{First: seq, Last: row.Last})
			mb.queue.advanceHead(rows)
			return spent, false
		}
		p := mb.queue.loadPage(rows, pageOf(seq))
		last := min(row.Last, p.end(), mb.queue.next-1)
		spent += int(last-seq) + 1
		for seq <= last {
			span := p.spanAt(p.offset(seq), p.offset(last))
			seq = p.seq(span.Last) + 1
			if span.State == storage.SpanDone || span.State == storage.SpanLeased {
				continue
			}
			mb.splitByExpiry(rows, p, span, rows.bucketEnded, func(part storage.Span, ended bool) {
				if ended {
					mb.expireSpan(rows, p, part)
				}
			})
		}
	}
	mb.queue.advanceHead(rows)
	if mb.features.Order.SkipFrom != 0 { // The end of each tick takes one step, until no dead letter is left to skip.
		mb.touchOrder(rows)
		rows.putExpiry(bucket, storage.Expiry{First: mb.queue.next})
		return spent, false
	}
	return spent, true
}

// Tick advances replicated time when no other command does. It deletes expired messages, deduplication IDs and session
// headers. The work of one Tick is limited, and [Outcome.More] reports that work remains.
type Tick struct{}

// Append appends the command to an entry.
func (c *Tick) Append(dst []byte) []byte {
	start := len(dst)
	return frame(begin(dst, KindTick), start)
}

func (c *Tick) decode(*codec.Reader, *names) {}

// applyTick deletes old deduplication windows, and a limited number of expired messages and unused session headers. It
// sets o.More if work is left for another tick.
func (m *Mail) applyTick(_ *Tick, o *Outcome) {
	m.dropWindows()
	o.More = !m.expireDue(TickMessages) || !m.dropHeaders(TickMessages) || !m.dropSessionDays(TickMessages)
}

// dropWindows deletes the deduplication windows that no lookup reads any more. Each is deleted as part of one range,
// and only once.
func (m *Mail) dropWindows() {
	if alive := m.currentWindow() - min(m.currentWindow(), 1); alive > m.group.DedupWindow {
		m.batch.DropDedup(m.group.DedupWindow, alive)
		m.group.DedupWindow = alive
		m.groupDirty = true
	}
}

type expiryKey struct {
	bucket  uint32
	mailbox uint64
}

func (k expiryKey) compare(l expiryKey) int {
	return cmp.Or(cmp.Compare(k.bucket, l.bucket), cmp.Compare(k.mailbox, l.mailbox))
}

type expiryRow struct {
	expiryKey
	storage.Expiry
}

// expireDue removes messages whose bucket has ended, and reports whether it has removed all of them. It looks at about
// budget messages and mailboxes. If it stops within a bucket, the bucket's row says what is left.
func (m *Mail) expireDue(budget int) bool {
	g := &m.group
	now := uint32(m.confirmedMillis() / (bucketMinutes * minuteMillis))
	rows := m.dueExpiryRows(expiryKey{g.ExpiryBucket, g.ExpiryMailbox}, now, budget)
	for _, row := range rows {
		if m.err != nil {
			return false
		}
		g.ExpiryBucket = row.bucket
		g.ExpiryMailbox = row.mailbox
		m.groupDirty = true
		if budget <= 0 {
			return false
		}
		budget--
		if mb := m.mailboxByNumber(row.mailbox); mb != nil {
			spent, whole := mb.expireBucket(m.rowsOf(mb.number), row.bucket, row.Expiry, budget)
			budget -= spent
			if !whole {
				return false
			}
		}
		m.rowsOf(row.mailbox).deleteExpiry(row.bucket)
	}
	if len(rows) == 0 && now > g.ExpiryBucket {
		g.ExpiryBucket = now
		g.ExpiryMailbox = 0
		m.groupDirty = true
	}
	return len(rows) == 0 || budget > 0
}

// dueExpiryRows returns the rows of buckets that end before a given one, from a key on. It includes changes that are
// not written yet. It returns at least limit rows if there are that many, and leaves out none between the first limit
// ones.
func (m *Mail) dueExpiryRows(from expiryKey, before uint32, limit int) []expiryRow {
	var rows []expiryRow
	add := func(bucket uint32, mailbox uint64, e storage.Expiry) error {
		key := expiryKey{bucket, mailbox}
		if _, changed := m.expiry[key]; !changed {
			rows = append(rows, expiryRow{key, e})
		}
		if len(rows) > limit {
			return storage.ErrStop
		}
		return nil
	}
	m.recordError(m.reader.Expiries(from.bucket, from.mailbox, before, add))
	for key, e := range m.expiry {
		if e != deletedExpiry && key.bucket < before && key.compare(from) >= 0 {
			rows = append(rows, expiryRow{key, e})
		}
	}
	slices.SortFunc(rows, func(a, b expiryRow) int { return a.compare(b.expiryKey) })
	return rows
}
