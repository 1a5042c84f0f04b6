package server

import (
	"cmp"
	"errors"
	"slices"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// handleAck deletes leased messages.
func (c *conn) handleAck(request uint32, payload []byte) error {
	c.server.traffic.markActive()
	m := &c.decoded.ack
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, mb, err := c.authorizeAtLeader(m.Mailbox, wire.ActionAck)
	if err != nil {
		return c.fail(request, g, err)
	}
	command := machine.Ack{
		Principal: c.principal, Mailbox: m.Mailbox.ID, Lease: m.Lease, Ranges: c.seqRanges(m.Seqs),
	}
	return c.proposeSettlement(request, g, mb, command.Append, leaseAck)
}

// handleNack returns leased messages to their mailbox.
func (c *conn) handleNack(request uint32, payload []byte) error {
	m := &c.decoded.nack
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, mb, err := c.authorizeAtLeader(m.Mailbox, wire.ActionAck)
	if err != nil {
		return c.fail(request, g, err)
	}
	command := machine.Nack{
		Principal: c.principal, Mailbox: m.Mailbox.ID, Lease: m.Lease, Ranges: c.seqRanges(m.Seqs),
	}
	switch m.Code {
	case wire.NackNoKey:
		command.Reason = machine.NackNoKey
		epochs, err := g.readLeasedEpochs(mb, c.principal, m.Lease, command.Ranges)
		if err != nil {
			return c.fail(request, g, err)
		}
		c.excludeEpochs(mb.ID, epochs)
	case wire.NackBadSeal:
		command.Reason = machine.NackBadSeal
		c.server.repeated.Warn("a receiver could not decrypt a message", "group", g.ID())
	case wire.NackNoSession:
		command.Reason = machine.NackNoSession
		c.window.clear()
	case wire.NackRetry:
		command.Reason = machine.NackRetry
	case wire.NackRetryAfter:
		command.Reason, command.DelayMillis = machine.NackRetry, m.DelayMillis
	case wire.NackReject:
		command.Reason, command.DelayMillis = machine.NackReject, m.DelayMillis
		if !m.Final() {
			g.spareReject(mb, &command)
		} else {
			command.Reason = machine.NackFinal
		}
	case wire.NackRelease:
		command.Reason, command.DelayMillis = machine.NackRelease, m.DelayMillis
	default:
		return c.fail(request, g, refusal(wire.CodeUnsupported, "unknown nack code"))
	}
	verb := leaseNack
	if m.Code == wire.NackReject && !m.Final() {
		verb = leaseFail
	}
	if code, sealed := errorOfNack(m); code != 0 || len(sealed) > 0 {
		withError := machine.NackError{Nack: command, Code: code, Sealed: sealed}
		return c.proposeSettlement(request, g, mb, withError.Append, verb)
	}
	return c.proposeSettlement(request, g, mb, command.Append, verb)
}

// spareReject turns the reject of a spared try into a plain retry, and keeps the backoff of its message growing.
func (g *mailGroup) spareReject(mb *storage.Mailbox, reject *machine.Nack) {
	if g.spared.hasAny(mb.ID, reject.Lease, reject.Ranges...) {
		reject.Reason = machine.NackRetry
	}
	rejects := g.spared.countReject(mb.ID, reject.Lease, reject.Ranges)
	if rejects > 0 {
		reject.DelayMillis = max(reject.DelayMillis, findBackoff(mb, rejects, reject.Lease))
	}
}

// errorOfNack returns the parts of a nack that become the last error of its messages. A text is sealed for one message,
// so a nack of several cannot make the node store it many times.
func errorOfNack(m *wire.Nack) (code uint32, sealed []byte) {
	if m.Code == wire.NackReject {
		code = m.AppCode
	}
	if m.Code != wire.NackRelease && len(m.Seqs) == 1 && m.Seqs[0].Count == 1 {
		sealed = m.Detail
	}
	return code, sealed
}

// handleExtend moves the lease deadline of messages.
func (c *conn) handleExtend(request uint32, payload []byte) error {
	m := &c.decoded.extend
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, mb, err := c.authorizeAtLeader(m.Mailbox, wire.ActionAck)
	if err != nil {
		return c.fail(request, g, err)
	}
	if m.Retake() {
		retake := machine.Retake{
			Principal: c.principal, Mailbox: mb.ID, Lease: m.Lease, LeaseMillis: m.LeaseMillis,
			Ranges: c.seqRanges(m.Seqs),
		}
		return c.proposeSettlement(request, g, mb, retake.Append, leaseExtend)
	}
	command := machine.Extend{
		Principal: c.principal, Mailbox: m.Mailbox.ID, Lease: m.Lease, LeaseMillis: m.LeaseMillis,
		Ranges: c.seqRanges(m.Seqs), Alone: m.Alone(),
	}
	return c.proposeSettlement(request, g, mb, command.Append, leaseExtend)
}

// proposeSettlement proposes an ack, nack or extend. These commands reduce the group's load, so they have reserved
// capacity.
func (c *conn) proposeSettlement(request uint32, g *mailGroup, mb *storage.Mailbox, build func([]byte) []byte,
	verb leaseVerb) error {
	command := node.NewCommand(build, &leaseCommandDone{c, g, request, verb})
	err := c.proposeAuthorized(func() error { return c.mayUse(mb, wire.ActionAck) },
		func(stands func() bool) error { return g.ProposeRelief(stands, command) })
	if err != nil {
		return c.fail(request, g, err)
	}
	return nil
}

type leaseVerb uint8

const (
	leaseAck leaseVerb = iota
	leaseNack
	leaseFail // a nack that reports a failure and asks for a retry
	leaseExtend
)

// leaseCommandDone answers an ack, nack or extend.
type leaseCommandDone struct {
	conn    *conn
	group   *mailGroup
	request uint32
	verb    leaseVerb
}

func (d *leaseCommandDone) Done(o *machine.Outcome, err error) {
	if err = outcomeError(o, err); err != nil {
		d.conn.fail(d.request, d.group, err)
		return
	}
	d.conn.settled.Add(1)
	reply, by := &wire.LeaseReply{}, workerKey{o.Mailbox, o.Receiver}
	switch n, m := d.group.recordSettlement(o, reply), d.conn.server.metrics; {
	case d.verb == leaseAck:
		m.acks.Add(float64(n))
		d.group.lastAcks.recordAck(o, d.conn.profile.Load())
		d.conn.streaks.noteAck(by)
	case d.verb == leaseNack:
		m.nacks.Add(float64(n))
		d.conn.streaks.noteReturned(by, n)
	case d.verb == leaseFail && n > 0:
		m.nacks.Add(float64(n))
		d.group.lastAcks.recordFailures(o, n)
		d.conn.streaks.noteFailures(by, n)
	case d.verb == leaseExtend && o.Deadline != 0:
		reply.LeaseMillis = d.group.millisLeft(o.Deadline)
	}
	d.conn.answer(d.request, reply)
	d.group.WakeReceivers(o)
}

// recordSettlement processes the outcome of a command that names messages by sequence number. It adds the results to
// reply, counts the failures and updates the mailbox's deadline. It returns the number of messages that succeeded.
func (g *mailGroup) recordSettlement(o *machine.Outcome, reply *wire.LeaseReply) (succeeded uint32) {
	for _, run := range o.Codes {
		code := wireCode(run.Code)
		if run.Code == machine.CodeDied {
			reply.AddDied(run.Count)
		} else {
			reply.Add(code, run.Count)
		}
		if code == wire.CodeOK {
			succeeded += run.Count
		} else {
			g.server.metrics.failureCounter(code).Add(float64(run.Count))
		}
	}
	g.deadlines.noteSettlement(o)
	return succeeded
}

// seqRanges converts a client's ranges of sequence numbers into stored ones. The result is valid until the next call.
func (c *conn) seqRanges(seqs []wire.SeqRange) []machine.SeqRange {
	c.decoded.ranges = c.server.numbers.appendRanges(c.decoded.ranges[:0], seqs)
	return c.decoded.ranges
}

// handleAckMany deletes messages of several leases in one proposal. A deleted mailbox or a missing permission fails
// only the messages of that mailbox.
func (c *conn) handleAckMany(request uint32, payload []byte) error {
	c.server.traffic.markActive()
	m := &c.decoded.ackMany
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, err := c.server.requireSlotLeader(m.Acks[0].Mailbox.Slot)
	if err != nil {
		return c.fail(request, g, err)
	}
	done := &ackManyDone{
		conn: c, group: g, request: request,
		mailboxIDs: make([][16]byte, len(m.Acks)), acks: make([]wire.LeaseRun, len(m.Acks)),
	}
	for i := range m.Acks {
		done.mailboxIDs[i] = m.Acks[i].Mailbox.ID
	}
	next := 0
	command := node.NewCommand(func(dst []byte) []byte {
		for done.acks[next].Code != wire.CodeOK {
			next++
		}
		a := &m.Acks[next]
		next++
		ack := machine.Ack{Principal: c.principal, Mailbox: a.Mailbox.ID, Lease: a.Lease, Ranges: c.seqRanges(a.Seqs)}
		return ack.Append(dst)
	}, done)
	err = c.proposeAuthorized(func() error { return done.authorizeAcks(m.Acks) }, func(stands func() bool) error {
		if done.allowed == 0 {
			done.answerIfComplete()
			return nil
		}
		return g.ProposeRelief(stands, slices.Repeat([]node.Command{command}, done.allowed)...)
	})
	if err != nil {
		return c.fail(request, g, err)
	}
	return nil
}

// ackManyDone completes all commands of an ack_many, in their order, and answers after the last.
type ackManyDone struct {
	conn       *conn
	group      *mailGroup
	request    uint32
	mailboxIDs [][16]byte      // the mailbox of each ack
	acks       []wire.LeaseRun // for each ack, its messages and what this node has decided
	allowed    int
	at         int // the first ack that is not in the reply
	reply      wire.LeaseReply
	err        error
}

// authorizeAcks checks the permission for each ack, and records which are allowed and the codes of the others. It
// returns an error only if the whole request must fail.
func (d *ackManyDone) authorizeAcks(acks []wire.Leased) error {
	c, g := d.conn, d.group
	grants := c.server.control.Grants()
	if !c.server.control.Fresh() {
		return errStale
	}
	d.allowed = 0
	var rows [prefetchAtOnce]*storage.Mailbox
	for i := range acks {
		if next := prefetchBatchAt(d.mailboxIDs, i); next != nil {
			g.LookupKnown(rows[:], next)
		}
		ref := acks[i].Mailbox
		if slotGroup(ref.Slot, len(c.server.mail)) != g.ID() {
			return refusal(wire.CodeBadRequest, "the mailboxes of one request must be in the same mail group")
		}
		var err error
		if mb := rows[i%len(rows)]; mb == nil || !c.isAllowed(grants, machine.ActionAck, mb.Name, mb.Owner) {
			_, err = c.authorizeMailbox(g, ref.ID, wire.ActionAck) // as for a single ack
		}
		d.acks[i] = wire.LeaseRun{Count: acks[i].Count()}
		if err == nil {
			d.allowed++
			continue
		}
		refused, ok := errors.AsType[*requestError](err)
		if !ok {
			return err
		}
		c.reportIfDenied(err)
		d.acks[i].Code = refused.code
	}
	return nil
}

func (d *ackManyDone) Done(o *machine.Outcome, err error) {
	d.addRefused()
	switch {
	case err != nil && d.at > 0 && d.err == nil:
		d.err = node.ErrOutcomeLost // the preceding acks may have been in an earlier entry
	case err != nil:
		d.err = cmp.Or(d.err, err)
	case o.Code != machine.CodeOK:
		d.reply.Add(wireCode(o.Code), d.acks[d.at].Count)
	default:
		for _, run := range o.Codes {
			d.reply.Add(wireCode(run.Code), run.Count)
		}
		d.group.lastAcks.recordAck(o, d.conn.profile.Load())
		d.conn.streaks.noteAck(workerKey{o.Mailbox, o.Receiver})
		d.group.deadlines.noteSettlement(o)
		d.group.WakeReceivers(o)
	}
	d.at++
	d.answerIfComplete()
}

// addRefused adds to the reply the acks that come next in the request and that this node has refused.
func (d *ackManyDone) addRefused() {
	for ; d.at < len(d.acks) && d.acks[d.at].Code != wire.CodeOK; d.at++ {
		d.reply.Add(d.acks[d.at].Code, d.acks[d.at].Count)
	}
}

// answerIfComplete answers the request if no command is left to wait for.
func (d *ackManyDone) answerIfComplete() {
	d.addRefused()
	if d.at < len(d.acks) {
		return
	}
	c := d.conn
	c.settled.Add(1)
	if d.err != nil {
		c.fail(d.request, d.group, d.err)
		return
	}
	for _, run := range d.reply.Runs {
		if run.Code == wire.CodeOK {
			c.server.metrics.acks.Add(float64(run.Count))
		} else {
			c.server.metrics.failureCounter(run.Code).Add(float64(run.Count))
		}
	}
	c.answer(d.request, &d.reply)
}
