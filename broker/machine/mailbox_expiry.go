package machine

import "github.com/sealmq/sealmq/storage"

// To find messages that expire, each pair of expiry bucket and mailbox has a row. It says between which numbers the
// mailbox has its messages whose not-after is in the bucket. A mailbox keeps its newest bucket open in its state row,
// so that consecutive messages cost no row each: only opening or closing a bucket writes one.

// bucketMinutes is how long a bucket is. A message that nobody asks for is removed at most this long after its
// not-after.
const bucketMinutes = 10

func bucketOf(notAfterMinutes uint32) uint32 { return notAfterMinutes / bucketMinutes }

// bucketEnded reports whether the bucket that a not-after is in has ended.
func (t *transaction) bucketEnded(notAfterMinutes uint32) bool {
	return int64(bucketOf(notAfterMinutes)+1)*bucketMinutes*minuteMillis <= t.confirmedMillis()
}

// expiryBucket is the bucket that a mailbox has open, with the numbers of its first and last message. bucket is 0 if
// none is open.
type expiryBucket struct {
	bucket      uint32
	first, last uint64
}

// addMessage notes when a message expires.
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

// closeBucket writes the numbers to the row of the bucket.
func (d *expiryBucket) closeBucket(rows mailboxRows) {
	if d.bucket != 0 {
		rows.putExpiry(d.bucket, storage.Expiry{First: d.first, Last: d.last})
		*d = expiryBucket{}
	}
}

// scheduleVisit makes sure that the mailbox is looked at when the bucket of a not-after ends, for a message that is
// aside. next is the number of the next message.
func (d *expiryBucket) scheduleVisit(rows mailboxRows, next uint64, notAfterMinutes uint32) {
	bucket := bucketOf(notAfterMinutes)
	if d.bucket == bucket {
		return
	}
	if _, ok := rows.expiryOf(bucket); !ok {
		rows.putExpiry(bucket, storage.Expiry{First: next})
	}
}

// expireBucket has the messages of a bucket expire that has ended. Leased ones expire later, when the lease gives them
// back. expire stops at the end of the page in which it has looked at budget numbers. The bucket's row then says what
// is left. It returns how many numbers it looked at, and whether these were all of the bucket.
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
	return spent, true
}
