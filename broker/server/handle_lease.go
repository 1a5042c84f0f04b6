package server

import (
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// handleAck removes messages that a lease holds.
func (c *conn) handleAck(request uint32, payload []byte) error {
	m := &c.decoded.ack
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, mb, err := c.leased(m.Mailbox)
	if err != nil {
		return c.failErr(request, g, err)
	}
	command := machine.Ack{
		Principal: c.principal, Mailbox: m.Mailbox.ID, Lease: m.Lease, Ranges: c.seqRanges(m.Seqs),
	}
	return c.proposeLease(request, g, mb, command.Append, leaseAck)
}

// handleNack gives back messages that a lease holds.
func (c *conn) handleNack(request uint32, payload []byte) error {
	m := &c.decoded.nack
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, mb, err := c.leased(m.Mailbox)
	if err != nil {
		return c.failErr(request, g, err)
	}
	command := machine.Nack{
		Principal: c.principal, Mailbox: m.Mailbox.ID, Lease: m.Lease, Ranges: c.seqRanges(m.Seqs),
	}
	switch m.Code {
	case wire.NackNoKey:
		command.Reason = machine.NackNoKey
		epochs, err := g.epochsOf(mb, c.principal, m.Lease, command.Ranges)
		if err != nil {
			return c.failErr(request, g, err)
		}
		c.excludeEpochs(mb.ID, epochs)
	case wire.NackBadSeal:
		command.Reason = machine.NackBadSeal
		c.server.repeated.Warn("a receiver could not open what a sender sealed", "group", g.ID())
	case wire.NackNoSession:
		command.Reason = machine.NackNoSession
		c.window.clear()
	case wire.NackRetry:
		command.Reason = machine.NackRetry
	case wire.NackRetryAfter:
		command.Reason, command.DelayMillis = machine.NackRetry, m.DelayMillis
	case wire.NackReject:
		command.Reason, command.DelayMillis = machine.NackReject, m.DelayMillis
		if m.Final() && g.Level() >= machine.LevelFinalNack {
			command.Reason = machine.NackFinal
		}
	case wire.NackRelease:
		command.Reason, command.DelayMillis = machine.NackRelease, m.DelayMillis
	default:
		c.fail(request, wire.CodeUnsupported, "unknown nack code")
		return nil
	}
	return c.proposeLease(request, g, mb, command.Append, leaseNack)
}

// handleExtend moves the deadline of messages that a lease holds.
func (c *conn) handleExtend(request uint32, payload []byte) error {
	m := &c.decoded.extend
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, mb, err := c.leased(m.Mailbox)
	if err != nil {
		return c.failErr(request, g, err)
	}
	command := machine.Extend{
		Principal: c.principal, Mailbox: m.Mailbox.ID, Lease: m.Lease, LeaseMillis: m.LeaseMillis,
		Ranges: c.seqRanges(m.Seqs), Alone: m.Alone() && g.Level() >= machine.LevelBlame,
	}
	return c.proposeLease(request, g, mb, command.Append, leaseExtend)
}

// leased returns the mailbox that a lease belongs to, if this node leads its group and the principal may ack there.
func (c *conn) leased(ref wire.MailboxRef) (*mailGroup, *storage.Mailbox, error) {
	g, err := c.leading(ref.Slot)
	if err != nil {
		return g, nil, err
	}
	mb, err := c.mailbox(g, ref.ID, wire.ActionAck)
	return g, mb, err
}

// proposeLease proposes an ack, nack or extend. These take load off the group, and so have room of their own.
func (c *conn) proposeLease(request uint32, g *mailGroup, mb *storage.Mailbox, build func([]byte) []byte,
	verb leaseVerb) error {
	command := node.NewCommand(build, &leaseCommandDone{c, g, request, verb})
	err := c.underRight(func() error { return c.mayUse(mb, wire.ActionAck) },
		func(stands func() bool) error { return g.ProposeRelief(stands, command) })
	if err != nil {
		return c.failErr(request, g, err)
	}
	return nil
}

type leaseVerb uint8

const (
	leaseAck leaseVerb = iota
	leaseNack
	leaseExtend
	deadMove
	scheduledCancel
	uploadDiscard
)

// leaseCommandDone answers a command that names messages by number.
type leaseCommandDone struct {
	conn    *conn
	group   *mailGroup
	request uint32
	verb    leaseVerb
}

func (d *leaseCommandDone) Done(o *machine.Outcome, err error) { d.answer(o, err, &wire.LeaseReply{}) }

// answer adds the results to a reply, and sends it.
func (d *leaseCommandDone) answer(o *machine.Outcome, err error, reply *wire.LeaseReply) {
	if err == nil && o.Code != machine.CodeOK {
		err = codeError(o.Code)
	}
	if err != nil {
		d.conn.failErr(d.request, d.group, err)
		return
	}
	d.conn.settled.Add(1)
	m := d.conn.server.metrics
	for _, run := range o.Codes {
		code := wireCode(run.Code)
		if run.Code == machine.CodeDied {
			reply.AddDied(run.Count)
		} else {
			reply.Add(code, run.Count)
		}
		switch {
		case code != wire.CodeOK:
			m.failures(code).Add(float64(run.Count))
		case d.verb == leaseAck:
			m.acks.Add(float64(run.Count))
		case d.verb == leaseNack:
			m.nacks.Add(float64(run.Count))
		}
	}
	d.group.deadlines.settled(o)
	if o.Deadline != 0 && d.verb == leaseExtend {
		reply.LeaseMillis = d.group.millisLeft(o.Deadline)
	}
	d.conn.answer(d.request, reply)
	if o.Wake {
		d.group.waits.wake(o.Mailbox, o.Ready)
	}
}
