package server

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// handleFanout checks each mailbox like a single send, and proposes one command for all mailboxes that pass.
func (c *conn) handleFanout(request uint32, payload []byte) error {
	c.server.traffic.markActive()
	var m wire.Fanout
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, err := c.server.requireSlotLeader(m.Sends[0].Mailbox.Slot)
	if err == nil {
		err = cmp.Or(c.server.mayStore(g), c.server.checkFanout(g, &m),
			c.addRequestBytes(request, len(m.Sends)*wire.SendWeight))
	}
	if err == nil {
		f := &fanout{conn: c, group: g, request: request}
		err = f.propose(&m)
	}
	if err != nil {
		return c.fail(request, g, err)
	}
	return nil
}

// checkFanout returns an error unless the mailboxes of a fan-out are distinct and all belong to g.
func (s *Server) checkFanout(g *mailGroup, m *wire.Fanout) error {
	seen := make(map[[16]byte]bool, len(m.Sends))
	for i := range m.Sends {
		to := m.Sends[i].Mailbox
		if to.Slot >= wire.Slots || slotGroup(to.Slot, len(s.mail)) != g.ID() || seen[to.ID] {
			return refusal(wire.CodeBadRequest,
				"the mailboxes of a fan-out must be distinct and in the same mail group")
		}
		seen[to.ID] = true
	}
	return nil
}

// fanout is a fan-out request in flight. It is the completion of its command.
type fanout struct {
	conn    *conn
	group   *mailGroup
	request uint32
	sends   []*fanoutSend // that are in the command
	reply   wire.FanoutReply
}

// fanoutSend is the part of a fan-out for one mailbox.
type fanoutSend struct {
	place   int // in the request
	use     mailboxAccess
	command machine.Send
	done    sendDone
}

// propose checks each send of the request, and proposes one command for those that pass. If none passes, it answers the
// request at once.
func (f *fanout) propose(m *wire.Fanout) error {
	f.reply.Results = make([]wire.FanoutResult, len(m.Sends))
	digest := machine.StoredDigest(m.Shared)
	for i := range m.Sends {
		s := &fanoutSend{place: i, done: sendDone{conn: f.conn, group: f.group}}
		switch err := f.admitSend(s, &m.Sends[i]); {
		case err != nil:
			f.refuseSend(s, err)
		case len(s.command.Items) == 0:
			f.recordResult(s, &machine.Outcome{})
		default:
			item := &s.command.Items[0]
			item.Header = bytes.Clone(item.Header) // the next send uses its memory
			item.Digest = storage.JoinDigests(item.Digest, digest)
			f.sends = append(f.sends, s)
		}
	}
	return f.conn.proposeAuthorized(f.dropUnauthorizedSends, func(stands func() bool) error {
		if len(f.sends) == 0 {
			f.conn.answer(f.request, &f.reply)
			return nil
		}
		command := machine.Fanout{Shared: m.Shared, Sends: make([]machine.Send, len(f.sends))}
		for i, s := range f.sends {
			command.Sends[i] = s.command
		}
		return f.group.Propose(stands, node.NewCommand(command.Append, f))
	})
}

// admitSend checks the permission and limits of the send to one mailbox, and builds its command in s.
func (f *fanout) admitSend(s *fanoutSend, m *wire.Send) (err error) {
	c, item := f.conn, &m.Items[0]
	s.use, err = c.lookUpAccess(f.group, m.Mailbox.ID)
	if err != nil {
		return err
	}
	if err := s.use.mayByID(c.server.readGrantsState(), wire.ActionSend); err != nil {
		return err
	}
	if len(item.Sealed)+item.Header.SharedBytes() > c.server.o.BodyBytes+wire.SealedBytes-wire.BodyBytes {
		return refusal(wire.CodeTooLarge, "the message exceeds this cluster's limits.body")
	}
	if linkOf(&item.Header) != nil {
		return refusal(wire.CodeBadRequest, "a large message cannot be sent by fan-out")
	}
	s.done.stat = s.use.isAllowed(machine.ActionStat)
	if err := c.buildSendCommand(&s.command, m, &s.use, f.group.nowMinutes(), &s.done); err != nil {
		return err
	}
	return c.server.sessions.admitSessions(c.principal, m.Mailbox.ID, len(s.command.NewSessions))
}

// dropUnauthorizedSends rejects the sends whose permission was removed after they were admitted.
func (f *fanout) dropUnauthorizedSends() error {
	f.sends = slices.DeleteFunc(f.sends, func(s *fanoutSend) bool {
		err := s.use.may(wire.ActionSend)
		if err != nil {
			f.refuseSend(s, err)
		}
		return err != nil
	})
	return nil
}

// refuseSend records an error as the result of one send.
func (f *fanout) refuseSend(s *fanoutSend, err error) {
	why := f.conn.reportFailure(f.group, err)
	f.reply.Results[s.place] = wire.FanoutResult{Code: why.Code, RetryAfterMillis: why.RetryAfterMillis}
}

// recordResult gives a send the result that it would have had as a single request.
func (f *fanout) recordResult(s *fanoutSend, o *machine.Outcome) {
	if o.Code != machine.CodeOK {
		f.refuseSend(s, codeError(o.Code))
		return
	}
	alone := s.done.buildReply(o)
	run := alone.Runs[0]
	f.reply.Results[s.place] = wire.FanoutResult{
		Code: run.Code, Duplicate: run.Duplicate, Seq: run.Seq, RetryAfterMillis: alone.RetryAfterMillis,
	}
	f.reply.TimeMinutes = max(f.reply.TimeMinutes, alone.TimeMinutes)
}

func (f *fanout) Done(o *machine.Outcome, err error) {
	if err = outcomeError(o, err); err != nil {
		f.conn.fail(f.request, f.group, err)
		return
	}
	for i, s := range f.sends {
		one := &o.Fanout[i]
		f.recordResult(s, one)
		if one.Deadline != 0 {
			f.group.deadlines.push(one.Mailbox, one.Deadline)
		}
		f.group.WakeReceivers(one)
	}
	f.conn.answer(f.request, &f.reply)
}
