package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Retake puts messages that were delivered before under a lease that has lost them, and counts no attempt. It takes
// them from any other lease. Only the mailbox's owner can do that. A message that is gone, is a dead letter or would
// overtake another of its key gets CodeLeaseLost.
type Retake struct {
	Principal   string
	Mailbox     [16]byte
	Lease       [8]byte
	LeaseMillis uint32 // 0 means the mailbox's setting
	Ranges      []SeqRange
}

// Append appends the command to an entry.
func (c *Retake) Append(dst []byte) []byte {
	start := len(dst)
	dst = appendPrincipal(begin(dst, KindRetake), c.Principal)
	dst = append(dst, c.Mailbox[:]...)
	dst = append(dst, c.Lease[:]...)
	dst = codec.AppendU32(dst, c.LeaseMillis)
	return frame(appendRanges(dst, c.Ranges), start)
}

func (c *Retake) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.Lease = r.Array8()
	c.LeaseMillis = r.U32()
	c.Ranges = readRanges(r, c.Ranges)
	if c.Lease == ([8]byte{}) {
		r.Fail(errRange)
	}
}

// retakeMessages puts messages that were delivered before under the command's lease, with a new deadline. Only the
// owner may do so. Messages that it may not take get CodeLeaseLost, or CodeFull if too many are leased.
func (m *Mail) retakeMessages(c *Retake, o *Outcome) {
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	l := storage.PageLease{ID: c.Lease, Principal: m.names.hash(c.Principal), Blame: storage.BlameNone}
	rows.renewLease(&l, rows.now+mb.leaseMillis(c.LeaseMillis))
	allowed := mb.row.Owner == c.Principal
	if i := mb.leases.index(c.Lease); i >= 0 { // All messages of a lease have the same holder.
		have := &mb.leases.all[i]
		l.Receiver = have.receiver
		l.Attempt = have.attempt
		allowed = allowed && have.principal == l.Principal
	}
	mb.changeRanges(rows, o, c.Ranges, CodeLeaseLost, func(p *page, span storage.Span) Code {
		count := uint64(span.Last-span.First) + 1
		switch {
		case !allowed || !mb.mayRetake(rows, p, span):
			return CodeLeaseLost
		case span.State != storage.SpanLeased && mb.counts.leased+count > rows.maxLeased()+leaseReserve:
			return CodeFull
		}
		to := span
		to.State = storage.SpanLeased
		to.Due = 0
		if resident := span.State == storage.SpanLeased && !p.IsSpilled(span); !resident && mb.mustSpill(rows, count) {
			to.Ref = p.leaseRef(spilledCopy(l))
		} else {
			to.Ref = p.leaseRef(l)
		}
		mb.moveSpan(rows, p, span, to)
		o.Deadline = l.DeadlineMillis
		return CodeOK
	})
}

// mayRetake reports whether messages were delivered before, and can be leased without breaking an order.
func (mb *mailbox) mayRetake(rows mailboxRows, p *page, span storage.Span) bool {
	leased := 0
	switch span.State {
	case storage.SpanLeased:
		leased = 1
	case storage.SpanReturned, storage.SpanDelayed:
	default:
		return false
	}
	may, seq := span.Attempts > 0, p.seq(span.Last)
	if may && mb.settings.strict {
		mb.walkStrictOrder(rows, 1, func(p *page, first storage.Span) bool {
			may = p.seq(first.First) == seq && mb.counts.leased == uint64(leased)
			return false
		})
	}
	if m := p.parked; may && m != nil && m.rules.Ordered {
		q := mb.keyQueueFor(rows, m)
		may = q.firstSeq(rows, &mb.parked) == seq && len(q.leased) == leased
	}
	return may
}
