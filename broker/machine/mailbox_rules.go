package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// parkWithRules takes a message with rules out of the queue, right after it was appended, and gives it its first state.
// That state is ready or delayed, or dead for an imported message. Every message with rules passes through here once.
func (mb *mailbox) parkWithRules(rows mailboxRows, seq uint64, rules *storage.Rules, to storage.Span) {
	p := mb.queue.loadPage(rows, pageOf(seq))
	mb.queue.readAddresses(rows, p)
	if rows.err != nil {
		return
	}
	fresh := storage.Span{First: p.offset(seq), Last: p.offset(seq), State: spanFresh}
	to.First = fresh.First
	to.Last = fresh.Last
	m := newParkedMessage(seq, &p.addressesOf(seq, seq)[0], to)
	m.rules = *rules
	p.setSpan(storage.Span{First: to.First, Last: to.Last, State: storage.SpanDone, Ref: storage.NoRef})
	if p.isDone() {
		mb.queue.deleteAddresses(rows, p)
	}
	mb.moveSpan(rows, &m.page, fresh, to)
}

// readRules reads the rules of an item that has the given link. Only messages have rules; their pieces have none.
func readRules(r *codec.Reader, link *Link) *storage.Rules {
	rules := new(storage.Rules)
	rules.Read(r)
	if link.IsPiece() {
		r.Fail(errRange)
	}
	return rules
}

// supportsSend reports whether the group's feature level allows the items of a send. If it does not, the whole command
// is rejected, as it is by replicas that do not know rules.
func (m *Mail) supportsSend(c *Send, o *Outcome) bool {
	if !c.withRules || m.level >= LevelRules {
		return true
	}
	for i := range c.Items {
		if c.Items[i].Rules != nil {
			o.Code = CodeUnsupported
			return false
		}
	}
	return true
}
