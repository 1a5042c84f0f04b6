package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Nobody can extend a lease or settle its messages while the group is unavailable. A lease from before such an outage
// therefore lasts until GraceMillis after it. Only the leader can tell an outage from a quiet time, so it names the end
// of the last outage in an [ExpireGrace].
//
// A grace is used up until the holder extends the lease. Otherwise a group that keeps changing its leader would never
// free the messages of a dead receiver.

// GraceMillis is how long the holder of a lease has to return after an outage.
const GraceMillis = 20_000

// ExpireGrace is an [Expire] soon after an outage. Messages whose lease gets a grace stay leased, with CodeNotDue.
type ExpireGrace struct {
	Expire
	ResumedMillis int64 // when the outage ended
}

// Append appends the command to an entry.
func (c *ExpireGrace) Append(dst []byte) []byte {
	start := len(dst)
	dst = c.appendFields(begin(dst, KindExpireGrace))
	return frame(codec.AppendU64(dst, uint64(c.ResumedMillis)), start)
}

func (c *ExpireGrace) decode(r *codec.Reader, n *names) {
	c.Expire.decode(r, n)
	c.ResumedMillis = int64(r.U64())
	if c.ResumedMillis <= 0 {
		r.Fail(errRange)
	}
}

// expireAfterOutage ends the given leases and delays that are due, except for leases that get a grace after the outage
// that ended at c.ResumedMillis. It refuses if the mailbox does not exist.
func (m *Mail) expireAfterOutage(c *ExpireGrace, o *Outcome) {
	if mb, rows := m.findMailbox(c.Mailbox, o); mb != nil {
		mb.expireDeadlines(rows, o, c.Ranges, c.ResumedMillis)
	}
}

// renewLease sets the deadline that a lease's holder has asked for, and entitles the lease to a grace.
func (t *transaction) renewLease(l *storage.PageLease, deadlineMillis int64) {
	l.DeadlineMillis = deadlineMillis
	if t.level >= levelGrace {
		l.LengthMillis = uint32(deadlineMillis - t.now)
	}
}

// GraceEnd returns the time until which a lease is kept after an outage that ended at resumedMillis. It returns 0 if
// the lease was renewed since then, or has used up its grace.
func GraceEnd(l *storage.PageLease, resumedMillis int64) int64 {
	if l.LengthMillis == 0 || l.DeadlineMillis-int64(l.LengthMillis) >= resumedMillis {
		return 0
	}
	return resumedMillis + GraceMillis
}

// grantGrace moves the deadline of a span whose lease is due to the end of its grace, and reports whether it has one.
func (mb *mailbox) grantGrace(rows mailboxRows, p *page, span storage.Span, resumedMillis int64) bool {
	l := p.Leases[span.Ref]
	end := GraceEnd(&l, min(resumedMillis, rows.now))
	if end <= rows.now {
		return false
	}
	l.DeadlineMillis = end
	l.LengthMillis = 0
	mb.replaceLease(rows, p, span, l)
	return true
}
