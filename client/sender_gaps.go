package client

// A failed message leaves a gap in its ordering key. A sender refuses the later messages of that key until the program
// has learned of the failure, because a loop that does not wait for each result would otherwise store "pay" although
// "create" has failed. Only the earliest failure of a key counts: it tells the program that all later ones follow.

// maxFailedKeys bounds the memory of a sender whose program never looks at its results.
const maxFailedKeys = 1 << 16

// A gap is a failure that the program has not learned of. The zero value stands for none.
type gap struct {
	number uint64 // of the failed message; see Pending.number
	code   Code
}

func (g gap) exists() bool { return g.number != 0 }

// orEarlier returns the gap of the message that was sent first. g need not exist.
func (g gap) orEarlier(other gap) gap {
	if g.exists() && g.number < other.number {
		return g
	}
	return other
}

// senderGaps are the gaps of one sender. The sender's lock guards them.
type senderGaps struct {
	untilFlush bool // see NoGaps
	isLogged   bool // a refusal was logged since the program last learned of a failure

	byKey    map[string]gap
	ofAll    gap // stops all messages of a strict mailbox
	overflow gap // stops all ordered messages, in place of the keys for which byKey has no room
}

// findBefore returns the gap that stops a sealed, ordered message, if there is one.
func (g *senderGaps) findBefore(p *Pending) gap {
	if p.session.strict {
		return g.ofAll
	}
	if own := g.byKey[p.extra.order.key]; own.exists() {
		return own
	}
	return g.overflow
}

// noteUnordered notes that the mailbox is not strict, so that no old failure stops it once it becomes strict.
func (g *senderGaps) noteUnordered() {
	if !g.untilFlush {
		g.ofAll = gap{}
	}
}

// open records a message that has failed.
func (g *senderGaps) open(p *Pending, code Code) {
	failure := gap{p.number, code}
	g.ofAll = g.ofAll.orEarlier(failure)
	if p.extra == nil || !p.extra.order.set || p.extra.order.check() != nil {
		return
	}
	key := p.extra.order.key
	switch own := g.byKey[key]; {
	case own.exists():
		g.byKey[key] = own.orEarlier(failure)
	case g.overflow.exists() || len(g.byKey) >= maxFailedKeys:
		g.overflow = g.overflow.orEarlier(failure)
	case g.byKey == nil:
		g.byKey = map[string]gap{key: failure}
	default:
		g.byKey[key] = failure
	}
}

// close ends the gaps of a message whose failure the program has learned of.
func (g *senderGaps) close(p *Pending) {
	if g.untilFlush {
		return
	}
	if g.ofAll.number == p.number {
		g.ofAll, g.isLogged = gap{}, false
	}
	if g.overflow.number == p.number {
		g.overflow, g.isLogged = gap{}, false
	}
	if p.extra != nil && g.byKey[p.extra.order.key].number == p.number {
		delete(g.byKey, p.extra.order.key)
		g.isLogged = false
	}
}

// closeAll ends all gaps, because Flush has returned.
func (g *senderGaps) closeAll() { *g = senderGaps{untilFlush: g.untilFlush} }

// warnOfRefusalLocked logs the first message that a gap stops. A program that ignores its results would otherwise never
// learn why the key stands still.
func (s *Sender) warnOfRefusalLocked(open gap) {
	if s.gaps.untilFlush || s.gaps.isLogged {
		return
	}
	s.gaps.isLogged = true
	const what = "a Sender refuses the messages of an ordering key until Flush has returned an earlier failure"
	s.c.warn(s.box.name, what+" (%s)", open.code)
	s.c.transport.Go(func() { s.c.opts.reporter.reportWarning(what) })
}
