package machine

import "github.com/sealmq/sealmq/storage"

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
	return spent, true
}
