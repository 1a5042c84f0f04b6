package machine

import "github.com/sealmq/sealmq/storage"

// orderedRounds limits how often a lease command looks for messages again after it has removed expired ones.
const orderedRounds = 4

// pickOrdered is pick for a mailbox that is strict or has ordering keys. A message that was attempted before is the
// only one of its key in a lease: it is likely to fail again, and a crash of its receiver must be traced to it.
func (g *giving) pickOrdered() {
	mb := g.mailbox
	order := mb.ordered(g.rows)
	for range orderedRounds {
		before := g.rows.pending.messages - g.given
		if !mb.settings.strict {
			g.pick()
		} else if !mb.strictlyBlocked() {
			g.pickStrict(min(g.left, uint64(max(g.perKey, 1))))
		}
		expired := g.rows.pending.messages-g.given != before
		order.freed = order.freed || expired
		if mb.resume(g.rows); !expired || g.left == 0 || g.full {
			break
		}
	}
	if mb.settings.strict {
		g.reportMarks()
	} else if mb.counts.aside.Behind > 0 {
		g.pickBehind()
	}
}

// expire deals with expired messages that the command has found. It ends the command if one of them then holds a strict
// mailbox as a dead letter.
func (g *giving) expire(p *page, piece storage.Span) {
	mb, dead := g.mailbox, g.mailbox.counts.dead
	mb.expired(g.rows, p, piece)
	if mb.counts.dead > dead && mb.settings.strict && !mb.settings.passDead && g.rows.level >= LevelOrderGaps {
		g.full = true
	}
}

// tried reports whether a receiver may have started the messages of a span.
func tried(s *storage.Span) bool { return s.Attempts > 0 || s.Crashes > 0 }

// noteFront is called with the state that a parked message had before the command leased it.
func (g *giving) noteFront(m *asideMessage, was storage.Span) {
	if g.perKey > 1 && m.rules.Ordered && was.State == storage.SpanReturned && !tried(&was) {
		if q := g.mailbox.queueFor(g.rows, m); q.count > 1 {
			g.queues = append(g.queues, q)
		}
	}
}

// pickBehind gives the remaining credit to the messages behind those that the command has leased, one of each key in
// turn. A long queue therefore never takes credit that another key could use.
func (g *giving) pickBehind() {
	mb, queues := g.mailbox, g.queues
	for len(queues) > 0 && g.left > 0 && !g.full && g.rows.err == nil {
		more := queues[:0]
		for _, q := range queues {
			n := len(q.leased)
			if g.left == 0 || g.full || n == int(g.perKey) || uint64(n) == q.count {
				continue
			}
			m := mb.queued(g.rows, q.at(g.rows, &mb.aside, n))
			if m == nil {
				return
			}
			s, a := m.span(), &m.address[0]
			if s.State != storage.SpanBehind || tried(s) || !g.keys.has(a.Epoch) ||
				g.rows.past(a.NotAfterMinutes) {
				continue
			}
			g.take(&m.page, seqSpan{m.seq(), m.seq()})
			more = append(more, q)
		}
		queues = more
	}
}

// pickStrict leases up to most messages from the start of a strict mailbox.
func (g *giving) pickStrict(most uint64) {
	mb, left := g.mailbox, g.left
	if most == 0 {
		return
	}
	g.picking, g.left = mb.picking(g.rows, g.keys), most
	mb.inStrictOrder(g.rows, int(most), func(p *page, piece storage.Span) bool {
		attempted := tried(&piece)
		if piece.State == storage.SpanDelayed || piece.State == storage.SpanDead || attempted && g.given > 0 {
			return false
		}
		if attempted {
			piece.Last = piece.First
		}
		if mb.line.readAddresses(g.rows, p); g.rows.err != nil {
			return false
		}
		all := seqSpan{p.seq(piece.First), p.seq(piece.Last)}
		openable, ok := p.firstOf(g.keys, all)
		if !ok || openable.first != all.first {
			g.noKey = true
			return false
		}
		g.take(p, openable)
		return openable == all && !attempted && g.left > 0 && !g.full
	})
	mb.dirty = mb.epochs.noFreshBelow(g.keys, g.fresh) || mb.dirty
	if g.left = left - uint64(g.given); g.given > 1 {
		mb.features.Order.StrictRun = 1
	}
}

// tagOf returns the value of [Delivery.Key] for the messages of a page.
func (mb *mailbox) tagOf(p *page) storage.KeyTag {
	switch {
	case mb.settings.strict:
		return storage.StrictTag
	case p.aside != nil:
		return p.aside.rules.Tag()
	}
	return 0
}
