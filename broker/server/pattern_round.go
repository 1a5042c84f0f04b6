package server

import (
	"cmp"
	"crypto/rand"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/sys/prefetch"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

const (
	// roundMessages and roundBytes bound what one round of a subscription by pattern leases.
	roundMessages = wire.BatchItems
	roundBytes    = 2 << 20
	// manyBytes is the size beyond which a frame takes no further delivery.
	manyBytes = 384 << 10
)

// patternRound leases messages of many mailboxes in one proposal, all under one id, and delivers them. It builds and
// completes all the commands, which it tells apart by their order.
type patternRound struct {
	receiver  *patternReceiver
	claims    []claim
	command   machine.Lease
	commands  []node.Command
	appended  int // how many commands were appended; all are before the first is done
	completed int
	err       error
	complete  chan struct{}

	grants    *machine.Grants // that the last decisions were made by
	lookups   uint64          // the LookupVersion before the leases: while it stays, their mailboxes exist
	nowMillis int64           // when frame was begun
	frame     wire.DeliverMany
	items     []wire.DeliverItem // of all deliveries in frame
	framed    []framed           // what these were made of
	size      int                // of frame, at most
	bytes     int64              // credit that is left for the round
}

// claim is the turn of one mailbox in a round.
type claim struct {
	match    *match
	box      *watchedMailbox
	messages uint32
	bytes    int64
	epochs   epochRange
	workers  uint16
	blame    storage.Blame
	leased   []machine.Delivery
	deadline int64
	sent     int // of leased
}

// framed says that a frame has the messages of a claim up to an index.
type framed struct {
	claim *claim
	upTo  int
}

var patternRounds = sync.Pool{New: func() any { return new(patternRound) }}

// runRound leases and delivers what the credit allows, and answers a probe.
func (p *patternReceiver) runRound(probe uint32) error {
	r := patternRounds.Get().(*patternRound)
	r.receiver = p
	p.conn.out.meter.rounds.Add(1)
	defer p.conn.out.meter.rounds.Add(-1)
	r.planClaims()
	if len(r.claims) > 0 {
		r.proposeLeases()
		select {
		case <-r.complete:
		case <-p.conn.ctx.Done(): // the connection does not wait for a group that may have lost its majority
			go func() {
				<-r.complete
				r.releaseAndRecycle()
			}()
			return errConnClosing
		}
	}
	defer r.releaseAndRecycle()
	if r.err != nil {
		return r.err
	}
	r.screenLeases()
	return r.deliver(probe)
}

// screenLeases applies the restraints of a failing worker.
func (r *patternRound) screenLeases() {
	p := r.receiver
	for i := range r.claims {
		if c := &r.claims[i]; p.workers > 0 && len(c.leased) > 0 {
			c.leased = p.asWorkerOf(c.box.ref.ID).screenLease(r.command.Lease, c.leased)
		}
	}
}

// planClaims divides the credit evenly among the mailboxes at the front of the queue, and makes a claim for each that
// gets a lease in this round.
func (r *patternRound) planClaims() {
	p := r.receiver
	readable := p.conn.out.meter.estimateShare()
	p.group.patterns.mu.Lock()
	defer p.group.patterns.mu.Unlock()
	r.bytes = p.bytes
	messages, bytes, n := int64(min(p.messages, roundMessages)), min(p.bytes, roundBytes), 0
	next := p.queue[:min(int64(len(p.queue)), messages)]
	for _, m := range next {
		prefetch.Value(m)
	}
	for _, m := range next {
		prefetch.Value(m.box)
		prefetch.Slice(m.epochs)
	}
	for ; n < len(p.queue) && messages > 0 && bytes > 0 && p.final == nil; n++ {
		m, among := p.queue[n], int64(len(p.queue)-n)
		m.queued = false
		if m.dropped || m.box.unclaimed() == 0 {
			continue
		}
		if len(m.epochs) == 0 {
			m.schedule()
			continue
		}
		ready := min(m.countShare(), leaseMessages)
		if ready == 0 {
			p.yieldTurn(m)
			continue
		}
		allowed := uint32(leaseMessages)
		if p.workers > 0 {
			allowed = p.asWorkerOf(m.box.ref.ID).limitLease(allowed)
		}
		if allowed == 0 {
			continue
		}
		size := cmp.Or(m.box.size, p.size, 1)
		share := bytes / among
		if share > leaseBytes {
			listed, _ := p.group.waits.countTakers(m.box.ref.ID)
			share = min(share, limitLease(readable/among, int64(m.box.ready)*size, listed+len(m.box.matches)))
		}
		ready += min(uint64(m.box.behind), ready*uint64(p.perKey-1))
		take := max(min(messages/among, share/size, int64(min(ready, uint64(allowed)))), 1)
		m.box.claimed += uint64(take)
		messages, bytes = messages-take, bytes-take*size
		r.claims = append(r.claims, claim{
			match: m, box: m.box, messages: uint32(take), bytes: share, epochs: m.epochs[m.turn%len(m.epochs)],
		})
	}
	clear(p.queue[:n])
	if n == len(p.queue) {
		p.queue = p.queue[:0]
	} else {
		p.queue = p.queue[n:]
	}
	if len(r.claims) > 0 {
		r.complete = make(chan struct{})
		p.leasing = r.complete
		p.turn.idle = false
	}
}

// proposeLeases proposes the lease commands. Whatever happens, r.complete is closed in the end.
func (r *patternRound) proposeLeases() {
	p := r.receiver
	r.command = machine.Lease{Principal: p.conn.principal, Receiver: p.id, LeaseMillis: p.lease}
	r.command.PerKey = leasePerKey(p.perKey)
	r.lookups = p.group.LookupVersion()
	rand.Read(r.command.Lease[:])
	command := node.NewCommand(r.appendNextLease, r)
	for range r.claims {
		r.commands = append(r.commands, command)
	}
	err := p.conn.proposeAuthorized(r.authorizeClaims, func(stands func() bool) error {
		return p.group.ProposeRelief(stands, r.commands[:len(r.claims)]...)
	})
	if len(r.claims) == 0 {
		close(r.complete)
	} else if err != nil {
		for range r.claims {
			r.Done(nil, err)
		}
	}
}

// authorizeClaims removes the claims on mailboxes that the principal may not receive from any more. For the others, it
// sets how the expiry of their lease counts.
func (r *patternRound) authorizeClaims() error {
	p := r.receiver
	grants := p.conn.server.control.Grants()
	if !p.conn.server.control.Fresh() {
		return errStale
	}
	kept := r.claims[:0]
	for _, c := range r.claims {
		switch b := c.box; {
		case p.conn.isAllowed(grants, machine.ActionReceive|machine.ActionAck, b.name, b.owner):
			c.workers, c.blame = p.workers, p.blame
		case p.keepIfAllowed(grants, c.match):
			c.workers = storage.NoneAtWork // or it could kill messages by letting leases end
			c.blame = storage.BlameUnknown
		default:
			p.group.patterns.recordLease(c.match, c.messages, nil)
			continue
		}
		kept = append(kept, c)
	}
	r.claims, r.grants = kept, grants
	return nil
}

// appendNextLease appends the lease command of the next claim to a log entry.
func (r *patternRound) appendNextLease(dst []byte) []byte {
	c, l := &r.claims[r.appended], &r.command
	r.appended++
	l.Mailbox = c.box.ref.ID
	l.MaxMessages = c.messages
	l.MaxBytes = uint64(c.bytes)
	l.EpochLow, l.EpochHigh, l.Workers, l.Blame = c.epochs.low, c.epochs.high, c.workers, c.blame
	return l.Append(dst)
}

func (r *patternRound) Done(o *machine.Outcome, err error) {
	g, c := r.receiver.group, &r.claims[r.completed]
	r.prefetchClaim(r.completed)
	if err == nil && o.Code != machine.CodeOK && o.Code != machine.CodeNoMailbox {
		o, err = nil, codeError(o.Code)
	}
	if err != nil {
		r.err = err
	} else if len(o.Deliveries) > 0 {
		c.leased, c.deadline = o.Deliveries, o.Deadline
		g.deadlines.push(o.Mailbox, o.Deadline)
	}
	g.patterns.recordLease(c.match, c.messages, o)
	if err == nil {
		g.notePace(o)
		g.WakeReceivers(o)
		g.deadlines.notePostponed(o)
	}
	r.completed++
	if r.completed == len(r.claims) {
		close(r.complete)
	}
}

// prefetchClaim loads the memory of the claim that comes a few places after index i into the CPU cache.
func (r *patternRound) prefetchClaim(i int) {
	i += 4
	if i < len(r.claims) {
		prefetch.Value(r.claims[i].box)
		prefetch.Slice(r.claims[i].leased[:min(len(r.claims[i].leased), 1)])
	}
}

// prefetchFrame prefetches the memory of a delivery that is soon added to the frame.
func (r *patternRound) prefetchFrame() {
	const soon = 2
	all, items := r.frame.Deliveries, r.items
	if at := len(all) + soon; at+soon < cap(all) {
		all = all[:cap(all)]
		prefetch.Value(&all[at+soon])
		prefetch.End(all[at].Sessions[:0], 0)
		prefetch.End(all[at].Producers[:0], 0)
	}
	if at := len(items) + soon; at < cap(items) {
		prefetch.Slice(items[at:min(at+soon, cap(items))])
	}
}

// deliver sends the leased messages to the client, as far as the credit for bytes allows. Each lease has at least one
// message of any size, so the credit may not be enough for all of them.
func (r *patternRound) deliver(probe uint32) error {
	p := r.receiver
	p.conn.delivering <- struct{}{}
	defer func() { <-p.conn.delivering }()
	if p.conn.out.awaitRoom() != nil {
		return errConnClosing
	}
	for i := range r.claims {
		c := &r.claims[i]
		r.prefetchClaim(i)
		r.prefetchFrame()
		for at := 0; at < len(c.leased) && r.bytes > 0; {
			n, err := r.addDelivery(c, at)
			if err == errNoMailbox {
				break
			} else if err != nil {
				return err
			}
			at += n
		}
	}
	return r.sendFrame(true, probe)
}

// addDelivery adds a claim's messages from an index on to the frame, and returns how many it has consumed. If the frame
// would grow too large, it first sends the earlier deliveries.
func (r *patternRound) addDelivery(c *claim, from int) (n int, err error) {
	p, rest := r.receiver, c.leased[from:]
	last := len(r.frame.Deliveries)
	all := slices.Grow(r.frame.Deliveries, 1)[:last+1]
	r.frame.Deliveries, r.items = all[:last], slices.Grow(r.items, len(rest))
	if last == 0 {
		r.nowMillis = p.group.NowMillis()
	}
	d := &all[last]
	*d = wire.Deliver{
		Mailbox: c.box.ref, Sessions: d.Sessions[:0], Producers: d.Producers[:0], Items: r.items[len(r.items):],
		Lease: r.command.Lease, LeaseMillis: leaseMillisLeft(c.deadline, r.nowMillis),
	}
	if p.group.LookupVersion() != r.lookups {
		if _, err := p.group.requireMailbox(d.Mailbox.ID); err != nil {
			return 0, err
		}
	}
	if n, err = p.group.fillDelivery(p.conn, d, rest); err != nil {
		return 0, err
	}
	if len(d.Items) == 0 {
		c.sent = from + n // they stay leased: see mailGroup.buildDelivery
		return n, nil
	}
	r.items = r.items[:len(r.items)+len(d.Items)]
	size := d.SizeBound()
	for i := range d.Items {
		size += d.Items[i].SizeBound()
		r.bytes -= int64(len(d.Items[i].Sealed))
	}
	if last > 0 && r.size+size > manyBytes {
		if err := r.sendFrame(false, p.answered); err != nil {
			return 0, err
		}
		clear(r.items[:len(r.items)-len(d.Items)]) // or they would keep all bodies of the round in memory
		all[0], all[last] = all[last], all[0]
		all, r.nowMillis = all[:1], p.group.NowMillis()
	}
	r.frame.Deliveries = all
	r.framed = append(r.framed, framed{c, from + n})
	r.size += size
	return n, nil
}

// sendFrame sends the frame, if it has anything to say, and takes its messages from the credit.
func (r *patternRound) sendFrame(last bool, probe uint32) error {
	p, m := r.receiver, &r.frame
	if err := r.authorizeFrame(); err != nil {
		return err
	}
	messages, bytes := 0, int64(0)
	for i := range m.Deliveries {
		items := m.Deliveries[i].Items
		messages += len(items)
		for j := range items {
			bytes += int64(len(items[j].Sealed))
		}
	}
	var goesOn bool
	m.Returned, m.Waiting, goesOn = p.spendCredit(uint32(messages), bytes, last)
	if messages > 0 {
		p.size = bytes / int64(messages)
	} else if m.Returned == 0 && probe == p.answered && (goesOn || (m.Waiting == 0) == (p.waiting == 0)) {
		return nil
	}
	m.Probe, p.answered, p.waiting = probe, probe, m.Waiting
	if p.conn.send(p.request, m) != nil {
		return errConnClosing
	}
	for i, f := range r.framed {
		f.claim.sent = max(f.claim.sent, f.upTo)
		p.conn.window.recordDelivery(&m.Deliveries[i])
	}
	p.conn.server.metrics.deliveries.Add(float64(messages))
	m.Deliveries, r.framed, r.size = m.Deliveries[:0], r.framed[:0], 0
	if !last && p.conn.out.awaitRoom() != nil {
		return errConnClosing
	}
	return nil
}

// authorizeFrame removes from the frame the deliveries of mailboxes that the principal may not receive from any more.
// It returns an error if the subscription has ended or the grants are stale.
func (r *patternRound) authorizeFrame() error {
	p := r.receiver
	grants := p.conn.server.control.Grants()
	switch {
	case p.hasEnded():
		return errConnClosing
	case !p.conn.server.control.Fresh():
		return errStale
	case grants == r.grants:
		return nil
	}
	for i := len(r.framed) - 1; i >= 0; i-- {
		if !p.keepIfAllowed(grants, r.framed[i].claim.match) {
			r.framed = slices.Delete(r.framed, i, i+1)
			r.frame.Deliveries = slices.Delete(r.frame.Deliveries, i, i+1)
		}
	}
	return nil
}

// spendCredit subtracts delivered messages and bytes from the credit. If mailboxes are queued and credit is left, it
// schedules another round and goesOn is true. Otherwise, after a round's last frame, it removes the spare credit, which
// goes back to the client. waiting is the number of queued mailboxes.
func (p *patternReceiver) spendCredit(messages uint32, bytes int64, last bool) (returned, waiting uint32, goesOn bool) {
	p.group.patterns.mu.Lock()
	defer p.group.patterns.mu.Unlock()
	p.messages -= messages
	p.bytes -= bytes
	if last && p.messages > 0 && p.workers > 0 {
		p.turn.idle = true
	}
	goesOn = len(p.queue) > 0 && p.messages > 0 && p.bytes > 0
	if goesOn {
		p.signal()
	} else if last && p.messages > p.keep {
		returned, p.messages = p.messages-p.keep, p.keep
	}
	return returned, uint32(len(p.queue)), goesOn
}

// releaseAndRecycle gives back what was leased and not delivered, and keeps the round's memory for another one.
func (r *patternRound) releaseAndRecycle() {
	p := r.receiver
	for i := range r.claims {
		if c := &r.claims[i]; c.sent < len(c.leased) {
			p.group.releaseMessages(p.conn.principal, c.box.ref.ID, r.command.Lease, c.leased[c.sent:], pending{})
		}
	}
	clear(r.claims)
	clear(r.items)
	*r = patternRound{
		claims: r.claims[:0], commands: r.commands[:0], items: r.items[:0],
		framed: r.framed[:0],
		frame:  wire.DeliverMany{Deliveries: r.frame.Deliveries[:0]},
	}
	patternRounds.Put(r)
}
