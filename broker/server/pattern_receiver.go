package server

import (
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

const (
	// A subscription by pattern counts as patternCost subscriptions, and one more for every matchesPerCost mailboxes.
	patternCost    = 64
	matchesPerCost = 16
	// matchIdle is how long a mailbox stays with a subscription after its last message, at least.
	matchIdle = 30 * time.Minute
)

// patternReceiver is a subscription by pattern in one group. It has one goroutine, which sends all its frames.
type patternReceiver struct {
	conn    *conn
	group   *mailGroup
	request uint32
	pattern string
	id      [16]byte
	lease   uint32
	workers uint16
	perKey  uint16
	blame   storage.Blame // never unknown: no mailbox can tell what the receiver holds of the others
	wake    chan struct{} // has room for one signal
	over    chan struct{} // closed when final is set

	receipts    bool  // it also gets the cluster's receipts
	beganMillis int64 // in the group's time

	// The lock of the group's patterns guards these.
	matches   map[[16]byte]*match
	queue     []*match   // those that may have messages, in the order of their turns
	found     []*match   // to tell the client of
	left      [][16]byte // the same
	messages  uint32     // credit
	bytes     int64      // credit; below zero after a delivery that was larger
	keep      uint32
	probe     uint32
	turn      patternTurn
	searching bool
	charged   int
	leasing   <-chan struct{} // closed when its last lease commands are complete
	final     wire.Message

	// Only its goroutine uses these.
	resumes  bool             // it may hold messages of mailboxes that the client has not heard of yet
	grants   uint64           // version by which the matches were checked
	reach    []*storage.Grant // that let the principal receive
	searched bool             // with this reach
	searches sync.WaitGroup
	size     int64 // of its last messages on average
	answered uint32
	waiting  uint32 // what the client was told last
}

// signal wakes the subscription's goroutine. It never blocks.
func (p *patternReceiver) signal() { background.Signal(p.wake) }

// wantsMailbox reports whether a mailbox matches the subscription's pattern, and the principal may receive from it.
func (p *patternReceiver) wantsMailbox(mb *storage.Mailbox) bool {
	return wire.Matches(p.pattern, mb.Name) &&
		p.conn.isAllowed(p.conn.server.control.Grants(), machine.ActionReceive, mb.Name, mb.Owner)
}

// covers is wantsMailbox for an id, which may be that of another group's mailbox.
func (p *patternReceiver) covers(mailbox [16]byte) bool {
	mb, err := p.group.Lookup(mailbox)
	return err == nil && p.wantsMailbox(mb)
}

func (p *patternReceiver) asWorkerOf(mailbox [16]byte) worker {
	return worker{workerKey{mailbox, p.id}, p.conn, p.group, p.workers}
}

// findLeasedMillis returns the group's time at which the subscription last got messages of a mailbox, or began.
func (p *patternReceiver) findLeasedMillis(mailbox [16]byte) int64 {
	p.group.patterns.mu.Lock()
	defer p.group.patterns.mu.Unlock()
	if m := p.matches[mailbox]; m != nil {
		return max(m.leasedMillis, p.beganMillis)
	}
	return p.beganMillis
}

// run serves the subscription until it ends. before are the group's earlier ones.
func (p *patternReceiver) run(before []*patternReceiver) {
	defer p.close()
	p.takeOver(before)
	idle := time.NewTicker(matchIdle)
	defer idle.Stop()
	for !p.hasEnded() {
		if err := p.announceAndDeliver(); err != nil {
			p.fail(err)
		}
		select {
		case <-p.wake:
		case <-p.over:
		case <-idle.C:
			p.dropIdle()
		}
	}
}

// takeOver ends the earlier subscriptions with the same principal, receiver id and pattern, and waits until their lease
// commands are complete.
func (p *patternReceiver) takeOver(before []*patternReceiver) {
	for _, old := range before {
		if old.id != p.id || old.pattern != p.pattern || old.conn.principal != p.conn.principal {
			continue
		}
		old.fail(errTakenOver)
		p.group.patterns.mu.Lock()
		leasing := old.leasing
		p.group.patterns.mu.Unlock()
		select {
		case <-leasing:
		case <-p.over:
		}
	}
}

// announceAndDeliver starts a search if one is needed, tells the client which mailboxes were found or dropped, and runs
// one round of leases unless the connection is silent.
func (p *patternReceiver) announceAndDeliver() error {
	if p.conn.out.awaitRoom() != nil {
		return errConnClosing
	}
	if err := p.applyGrantChanges(); err != nil {
		return err
	}
	w := &p.group.patterns
	w.mu.Lock()
	search := !p.searched && !p.searching
	p.searching = p.searching || search
	dropped := func(m *match) bool { return m.dropped }
	found, left, probe, complete := slices.DeleteFunc(p.found, dropped), p.left, p.probe, !p.searching
	p.found, p.left = nil, nil
	if len(left) > 0 {
		p.queue = slices.DeleteFunc(p.queue, dropped)
		p.setQuotaCharge(p.quotaCost(0)) // which is less
	}
	w.mu.Unlock()
	if search {
		p.searched = true
		withLeased := p.resumes
		p.searches.Go(func() { p.searchMailboxes(withLeased) })
	}
	if err := p.announceMatches(left, found); err != nil {
		return err
	}
	if p.conn.isSilent() {
		return nil
	}
	if !complete {
		return p.runRound(p.answered)
	}
	p.resumes = false
	return p.runRound(probe)
}

// applyGrantChanges drops the mailboxes from which the principal may no longer receive, and schedules a search if it
// may have gained some. It returns an error if the grants are stale or the principal is blocked.
func (p *patternReceiver) applyGrantChanges() error {
	c, w := p.conn, &p.group.patterns
	grants := c.server.control.Grants()
	if !c.server.control.Fresh() {
		return errStale
	}
	if grants.Version() == p.grants {
		return nil
	}
	reach := grants.Allowing(c.principal, machine.ActionReceive)
	same := slices.Equal(reach, p.reach)
	p.grants, p.reach = grants.Version(), reach
	if err := c.checkNotBlocked(); err != nil || same {
		return err
	}
	p.searched = false
	w.mu.Lock()
	all := slices.Collect(maps.Values(p.matches))
	w.invalidateMatches()
	w.mu.Unlock()
	for _, m := range all {
		p.keepIfAllowed(grants, m)
	}
	return nil
}

// keepIfAllowed reports whether the principal may receive from a mailbox, and drops it if not.
func (p *patternReceiver) keepIfAllowed(grants *machine.Grants, m *match) bool {
	if p.conn.isAllowed(grants, machine.ActionReceive, m.box.name, m.box.owner) {
		return true
	}
	w := &p.group.patterns
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dropMatch(m)
	return false
}

// quotaCost returns how many subscriptions this one counts as if it matches more further mailboxes. Dropped mailboxes
// count too, because they take memory until the client is told. The caller holds the lock.
func (p *patternReceiver) quotaCost(more int) int {
	return patternCost + (len(p.matches)+len(p.left)+more)/matchesPerCost
}

// setQuotaCharge makes the subscription count as cost subscriptions in the principal's quota. It returns an error if
// the quota has no room. Once others know of the subscription, the caller must hold the lock.
func (p *patternReceiver) setQuotaCharge(cost int) error {
	for ; p.charged > cost; p.charged-- {
		p.conn.server.shares.unsubscribe(p.conn.account)
	}
	for ; p.charged < cost; p.charged++ {
		if err := p.conn.server.shares.subscribe(p.conn.account); err != nil {
			return err
		}
	}
	return nil
}

// announceMatches tells the client which mailboxes have left the subscription, and which were found.
func (p *patternReceiver) announceMatches(left [][16]byte, found []*match) error {
	for part := range slices.Chunk(left, wire.BatchItems) {
		if err := p.send(&wire.PatternMatches{Left: part}); err != nil {
			return err
		}
	}
	// Programs that take a few messages and end must not all begin with the same mailbox.
	rand.Shuffle(len(found), func(i, j int) { found[i], found[j] = found[j], found[i] })
	for part := range slices.Chunk(found, wire.BatchItems) {
		if p.resumes {
			if err := p.announceHeld(part); err != nil {
				return err
			}
		}
		m := &wire.PatternMatches{Found: make([]wire.Match, len(part))}
		for i, f := range part {
			m.Found[i] = wire.Match{ID: f.box.ref.ID, Name: f.box.name}
		}
		if err := p.send(m); err != nil {
			return err
		}
	}
	return nil
}

// announceHeld tells the client which messages of these mailboxes are leased under its receiver id. The client releases
// those that have never reached it.
func (p *patternReceiver) announceHeld(matches []*match) error {
	rows, closer, err := p.group.Messages()
	if err != nil {
		return err
	}
	defer closer.Close()
	for _, m := range matches {
		leases, err := rows.Leased(m.box.number, p.id, p.conn.principal)
		if err != nil {
			return err
		}
		for _, l := range leases {
			for part := range slices.Chunk(l.Messages, wire.BatchItems) {
				held := wire.Leased{Mailbox: m.box.ref, Lease: l.Lease}
				for i := range part {
					held.Seqs = wire.AddSeq(held.Seqs, p.conn.server.numbers.toClient(part[i].Seq))
				}
				if err := p.send(&wire.PatternMatches{Held: []wire.Leased{held}}); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// send waits for room in the outbox, and sends a frame of the subscription.
func (p *patternReceiver) send(m wire.Message) error {
	if p.conn.out.awaitRoom() != nil || p.conn.send(p.request, m) != nil {
		return errConnClosing
	}
	return nil
}

// addCredit adds to the subscription's credit, sets the key epochs of the mailboxes that the client has joined, and
// wakes the subscription.
func (p *patternReceiver) addCredit(c *wire.PatternCredit) {
	w := &p.group.patterns
	for _, j := range c.Joins {
		epochs := withReceipts(epochsWithout(j.EpochLow, j.EpochHigh, p.conn.excludedEpochs(j.ID)), p.receipts)
		w.mu.Lock()
		if m := p.matches[j.ID]; m != nil {
			m.epochs, m.misses, m.asked = epochs, 0, false
			m.schedule()
		}
		w.mu.Unlock()
	}
	w.mu.Lock()
	p.messages = min(p.messages+c.Messages, wire.CreditMessages)
	p.bytes = min(p.bytes+int64(c.Bytes), wire.CreditBytes)
	p.keep, p.probe = c.Keep, c.Probe
	w.mu.Unlock()
	p.signal()
}

// excludeEpochs keeps messages of some key epochs of a mailbox away from the receiver.
func (p *patternReceiver) excludeEpochs(mailbox [16]byte, epochs []uint32) {
	p.group.patterns.mu.Lock()
	defer p.group.patterns.mu.Unlock()
	if m := p.matches[mailbox]; m != nil {
		var left []epochRange
		for _, e := range m.epochs {
			left = append(left, epochsWithout(e.low, e.high, epochs)...)
		}
		m.epochs = left
	}
}

// dropIdle drops the mailboxes that have had no message since the last call.
func (p *patternReceiver) dropIdle() {
	w := &p.group.patterns
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range p.matches {
		if !m.used && m.box.ready == 0 {
			w.dropMatch(m)
		}
		m.used = false
	}
}

// end ends the subscription with an answer, unless it has one already.
func (p *patternReceiver) end(answer wire.Message) {
	p.group.patterns.mu.Lock()
	defer p.group.patterns.mu.Unlock()
	if p.final == nil {
		p.final = answer
		close(p.over)
	}
}

// fail ends the subscription with the code of an error.
func (p *patternReceiver) fail(err error) {
	f := p.conn.server.toFailure(p.group, err)
	p.end(&wire.SubscriptionEnd{Code: f.Code, RetryAfterMillis: f.RetryAfterMillis, Leader: f.Leader, Detail: f.Detail})
}

func (p *patternReceiver) hasEnded() bool {
	select {
	case <-p.over:
		return true
	default:
		return false
	}
}

// hasSuccessor reports whether the connection has another subscription with the same receiver id in the group.
func (p *patternReceiver) hasSuccessor() bool {
	return slices.ContainsFunc(p.conn.patternReceivers(), func(other *patternReceiver) bool {
		return other != p && other.id == p.id && other.group == p.group
	})
}

// close forgets a subscription that has ended, and sends its last answer.
func (p *patternReceiver) close() {
	c := p.conn
	p.searches.Wait()
	p.group.patterns.remove(p)
	c.mu.Lock()
	delete(c.patterns, p.request)
	c.ended.add(p.id)
	c.mu.Unlock()
	if !p.hasSuccessor() {
		c.streaks.abandon(p.id, p.covers)
	}
	c.answer(p.request, p.final)
}
