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
	return int64(bucketOf(notAfterMinutes)+1)*bucketMinutes*minuteMillis <= t.confirmed()
}

// dueBucket is the bucket that a mailbox has open, with the numbers of its first and last message. bucket is 0 if none
// is open.
type dueBucket struct {
	bucket      uint32
	first, last uint64
}

// add notes when a message expires.
func (d *dueBucket) add(rows mailboxRows, notAfterMinutes uint32, seq uint64) {
	bucket := bucketOf(notAfterMinutes)
	if d.bucket == bucket {
		d.last = seq
		return
	}
	d.close(rows)
	row, ok := rows.expiryOf(bucket)
	if !ok {
		row.First = seq
	}
	row.Last = 0
	rows.putExpiry(bucket, row)
	*d = dueBucket{bucket, row.First, seq}
}

// close writes the numbers to the row of the bucket.
func (d *dueBucket) close(rows mailboxRows) {
	if d.bucket != 0 {
		rows.putExpiry(d.bucket, storage.Expiry{First: d.first, Last: d.last})
		*d = dueBucket{}
	}
}

// also makes sure that the mailbox is looked at when the bucket of a not-after ends, for a message that is aside. next
// is the number of the next message.
func (d *dueBucket) also(rows mailboxRows, next uint64, notAfterMinutes uint32) {
	bucket := bucketOf(notAfterMinutes)
	if d.bucket == bucket {
		return
	}
	if _, ok := rows.expiryOf(bucket); !ok {
		rows.putExpiry(bucket, storage.Expiry{First: next})
	}
}

// expire has the messages of a bucket expire that has ended. Leased ones expire later, when the lease gives them
// back. expire stops at the end of the page in which it has looked at budget numbers. The bucket's row then says what
// is left. It returns how many numbers it looked at, and whether these were all of the bucket.
func (mb *mailbox) expire(rows mailboxRows, bucket uint32, row storage.Expiry, budget int) (spent int, whole bool) {
	if mb.settings.strict || mb.features.Order.HeldKeys > 0 {
		mb.ordered(rows)
	}
	if mb.due.bucket == bucket {
		row.First, row.Last = mb.due.first, mb.due.last
		mb.due.close(rows)
		mb.dirty = true
	}
	if c := &mb.features.Retained; c.Messages > 0 && bucketOf(uint32(c.CheckMinutes)) <= bucket {
		if spent, whole = mb.expireRetained(rows, budget); !whole {
			return spent, false
		}
	}
	for mb.counts.aside.Any() && rows.err == nil {
		m := mb.aside.first(rows, storage.AsideKey{Order: storage.AsideEnds})
		if m == nil || !rows.bucketEnded(m.address[0].NotAfterMinutes) {
			break
		}
		if spent >= budget {
			return spent, false
		}
		mb.expired(rows, &m.page, *m.span())
		spent += 1 + int(min(m.link.Pieces, uint32(piecesAtOnce)))
	}
	for seq := max(row.First, mb.line.head); seq <= row.Last && rows.err == nil; {
		if spent >= budget {
			rows.putExpiry(bucket, storage.Expiry{First: seq, Last: row.Last})
			mb.line.advance(rows)
			return spent, false
		}
		p := mb.line.states(rows, pageOf(seq))
		last := min(row.Last, p.end(), mb.line.next-1)
		spent += int(last-seq) + 1
		for seq <= last {
			piece := p.piece(p.offset(seq), p.offset(last))
			seq = p.seq(piece.Last) + 1
			if piece.State == storage.SpanDone || piece.State == storage.SpanLeased {
				continue
			}
			mb.byNotAfter(rows, p, piece, rows.bucketEnded, func(part storage.Span, ended bool) {
				if ended {
					mb.expired(rows, p, part)
				}
			})
		}
	}
	mb.line.advance(rows)
	return spent, true
}
