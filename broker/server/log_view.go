package server

import (
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
)

// logView finds the positions of a replay in a snapshot of a mailbox.
//
// A log loses its oldest messages in two ways. Retention removes acknowledged ones, and the rows record how far it has
// got. In a log without a consumer, messages expire or are dropped instead, and the rows only count those.
type logView struct {
	rows      storage.Reader
	number    uint64
	state     storage.MailboxState
	nowMillis int64
	retention storage.Retention
	strict    bool // messages that were deleted on purpose count as lost too
	stalls    logStalls
}

func newLogView(rows storage.Reader, mb *storage.Mailbox, nowMillis int64, strict bool) (*logView, error) {
	state, err := rows.MailboxState(mb.Number)
	v := &logView{
		rows: rows, number: mb.Number, state: state, nowMillis: nowMillis,
		retention: machine.RetentionOf(mb, nowMillis), strict: strict,
	}
	v.stalls = logStalls{rows: rows, mailbox: mb, state: &v.state}
	return v, err
}

// browse reads messages with [storage.Reader.Browse], and calls checkStall for each, so that the view can judge them.
func (v *logView) browse(q storage.Query) (found []storage.Peeked, next uint64, err error) {
	found, next, err = v.rows.Browse(v.number, q)
	for i := 0; i < len(found) && err == nil; i++ {
		err = v.checkStall(&found[i])
	}
	return found, next, err
}

// checkStall records whether a message has aged out while its ordering key was stalled. isExpired depends on that.
func (v *logView) checkStall(p *storage.Peeked) error {
	if !v.hasAgedOut(p) {
		return nil
	}
	return v.stalls.noteExpired(p)
}

// isExpired reports whether a message must not be shown, because it is removed within minutes. A message that has been
// delivered, or whose key is stalled, becomes a dead letter instead, unless its sender chose the TTL.
func (v *logView) isExpired(p *storage.Peeked) bool {
	dies := p.Attempts > 0 && !p.SenderTTL && p.State != storage.SpanDead
	return int64(p.NotAfterMinutes)*60_000 <= v.nowMillis && p.State != storage.SpanLeased && !dies &&
		!v.stalls.dying[p.Seq]
}

// hasAgedOut reports whether a message has expired at the mailbox's TTL, so that a reader before it has fallen behind.
func (v *logView) hasAgedOut(p *storage.Peeked) bool {
	return v.isExpired(p) && !p.SenderTTL && p.State != storage.SpanDead && p.State != storage.SpanPiece
}

// isLost reports whether a replay must report a message that has expired and is not removed yet.
func (v *logView) isLost(p *storage.Peeked) bool {
	reported := v.strict || p.State == storage.SpanDead && v.retention.KeepMinutes > 0
	return v.hasAgedOut(p) || reported && v.isExpired(p) && p.State != storage.SpanPiece
}

// firstMessageFrom returns the first message or piece from a number on. If there is none, it has only the mailbox's
// next number.
func (v *logView) firstMessageFrom(from uint64) (p storage.Peeked, ok bool, err error) {
	found, err := v.rows.Peek(v.number, from-1, 1, v.retention)
	if len(found) == 0 {
		p.Seq = v.state.Next
		return p, false, err
	}
	return found[0], true, v.checkStall(&found[0])
}

// oldestPosition returns the position from which no message is missing. Unless exact is set, that may be a message that
// has aged out and is not removed yet, which saves a search.
func (v *logView) oldestPosition(exact bool) (uint64, error) {
	oldest, err := v.rows.Oldest(v.number, v.retention)
	if err == nil && v.state.Ended != (storage.Ended{}) {
		var p storage.Peeked
		p, _, err = v.firstMessageFrom(oldest)
		oldest = p.Seq
	}
	if err != nil || !exact {
		return oldest, err
	}
	return v.afterAgedOut(oldest)
}

// afterAgedOut returns the position after the messages from a number on that have aged out. It returns from if the
// first one has not.
func (v *logView) afterAgedOut(from uint64) (uint64, error) {
	for high, probe := v.state.Next, from; from < high; probe = from + (high-from)/2 {
		switch p, ok, err := v.firstMessageFrom(probe); {
		case err != nil:
			return 0, err
		case ok && v.hasAgedOut(&p):
			from = p.Seq + 1
		default:
			high = probe
		}
	}
	return from, nil
}

// expiredDeadRows limits the work of afterExpiredDead.
const expiredDeadRows = 8 << 10

// afterExpiredDead returns what oldest becomes once the dead letters that have expired are removed.
func (v *logView) afterExpiredDead(oldest uint64) (uint64, error) {
	if v.state.Parked.Dead == 0 || v.retention.KeepMinutes == 0 {
		return oldest, nil
	}
	read := 0
	err := v.rows.ParkedIn(v.number, storage.ParkedKey{Order: storage.ParkedByExpiry}, func(a *storage.Parked) error {
		read++
		if read > expiredDeadRows || a.Address.NotAfterMinutes > v.retention.NowMinutes {
			return storage.ErrStop
		}
		if a.Page.Spans[0].State == storage.SpanDead {
			oldest = max(oldest, a.Seq+1)
		}
		return nil
	})
	return oldest, err
}

// nextLeftPages limits the work of nextUnexpired.
const nextLeftPages = 256

// nextUnexpired returns the number of the first message from a number on that has not expired, or the mailbox's next
// number. If the search is too long, it returns a lower number. It never passes a message that a replay would return.
func (v *logView) nextUnexpired(from uint64) (uint64, error) {
	q := storage.Query{From: from, Limit: storage.PageSeqs, States: storage.AllMessages, Retention: v.retention}
	for n := 0; n < nextLeftPages && q.From < v.state.Next; n++ {
		found, next, err := v.browse(q)
		if err != nil {
			return 0, err
		}
		for i := range found {
			if !v.isExpired(&found[i]) {
				return found[i].Seq, nil
			}
		}
		q.From = next
	}
	return q.From, nil
}

// positionAt returns the number of the first message that was stored at or after a time. missed reports whether
// messages that were stored since then may have been lost before that one.
func (v *logView) positionAt(millis int64) (seq uint64, missed bool, err error) {
	trim, err := v.rows.Trimmed(v.number, v.retention)
	if err == nil {
		seq, err = v.rows.SeqAt(v.number, millis)
	}
	suspect := v.strict || trim.Seq > 0 && millis <= trim.StoredMillis
	if err != nil || !suspect || seq == 1 {
		return seq, false, err
	}
	previous, _, err := v.firstMessageFrom(seq - 1)
	return seq, previous.Seq != seq-1, err
}
