package machine

import "github.com/sealmq/sealmq/storage"

// ackOrder keeps the acks of one command from overtaking an earlier message of their key that is still leased. If the
// receiver crashed, that message would be handled again, but not the later ones. The ranges of an ack ascend, so a
// predecessor that the same command acknowledges is gone by the time that its successor is examined.
type ackOrder struct {
	strict []seqSpan // what is left of a lease that was given in strict order, ascending
}

// ackOrderOf begins the acks under a lease.
func (mb *mailbox) ackOrderOf(rows mailboxRows, lease [8]byte) (a ackOrder) {
	if mb.features.Order.StrictRun == 0 {
		return a
	}
	if at := mb.leases.index(lease); at >= 0 {
		mb.eachSpanOfLease(rows, &mb.leases.all[at], func(p *page, s storage.Span) {
			a.strict = append(a.strict, seqSpan{p.seq(s.First), p.seq(s.Last)})
		})
	}
	return a
}

// admitAck reports whether leased messages may be acknowledged. If so, the caller must acknowledge them.
func (a *ackOrder) admitAck(mb *mailbox, rows mailboxRows, p *page, span storage.Span) bool {
	if len(a.strict) == 0 {
		return !mb.followsInLease(rows, p.parked)
	}
	if p.seq(span.First) != a.strict[0].first {
		return false
	}
	last := p.seq(span.Last)
	for len(a.strict) > 0 && a.strict[0].last <= last {
		a.strict = a.strict[1:]
	}
	if len(a.strict) > 0 {
		a.strict[0].first = max(a.strict[0].first, last+1)
	}
	return true
}
