package server

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// handleBlockAdd blocks a principal. Certificates say only to the second when they were issued, so the block holds for
// all that are issued within this second, and is answered after it.
//
// A client that blocks its own principal keeps its access: its operator has renewed a stolen certificate, and now ends
// the older one.
func (c *conn) handleBlockAdd(request uint32, payload []byte) error {
	var m wire.BlockAdd
	if err := m.Decode(payload); err != nil {
		return err
	}
	control := c.server.control
	err := c.mayBlock()
	if err == nil {
		err = checkBlocked(m.Subject)
	}
	if err != nil {
		return c.failControl(request, err)
	}
	command := machine.Block{Principal: c.principal, Subject: m.Subject, BeforeMillis: c.issuedMillis}
	if m.Subject != c.principal {
		command.BeforeMillis = c.server.blockBefore(m.Subject)
	}
	return c.proposeControl(request, ">", command.Append, func(*machine.Outcome) {
		late, known := c.propagation().wait(removeWait, true)
		if !known {
			c.fail(request, wire.CodeTimeout, "the node stops before all nodes are known to have heard of it")
			return
		}
		time.Sleep(min(time.Duration(command.BeforeMillis-control.NowMillis())*time.Millisecond, 2*time.Second))
		block, _ := control.Grants().BlockOf(machine.Caller{Principal: m.Subject}) // an earlier one may reach further
		c.answer(request, &wire.BlockAddReply{BeforeMillis: max(command.BeforeMillis, block.BeforeMillis), Late: late})
	})
}

// signerAheadMillis is how far the clock of the machine that signs can be ahead while its new certificates are
// accepted: they are dated back by a day at most.
const signerAheadMillis = 24 * 60 * 60 * 1000

// blockBefore returns the time before which a block that is made now refuses certificates. That is the next second, or
// later if the principal is known to have a certificate from a machine whose clock is ahead.
func (s *Server) blockBefore(principal string) int64 {
	now := s.control.NowMillis()
	latest := now
	for _, c := range s.certificates.keptAndConnected() {
		if c.principal == principal && c.issuedMillis <= now+signerAheadMillis {
			latest = max(latest, c.issuedMillis)
		}
	}
	return (latest/1000 + 1) * 1000
}

// mayBlock returns an error unless this node leads the control group, and the client may block and unblock principals.
func (c *conn) mayBlock() error {
	control := c.server.control
	if err := control.MustLead(); err != nil {
		return err
	}
	if err := c.mayAll(wire.ActionAdmin, ">"); err != nil {
		return err
	}
	return needsLevel(control, machine.LevelBlocks)
}

// checkBlocked refuses what cannot be the principal of a certificate: to block it would look as if it ended something.
func checkBlocked(subject string) error {
	id, operator := strings.CutPrefix(subject, machine.OperatorPrefix)
	if !operator {
		id = strings.TrimPrefix(id, monitorPrefix)
	}
	if pki.CheckID(id) != nil {
		return refusal(wire.CodeBadRequest, "neither a service nor an operator can have the name %q", subject)
	}
	return nil
}

// handleBlockRemove gives a principal its access back.
func (c *conn) handleBlockRemove(request uint32, payload []byte) error {
	var m wire.BlockRemove
	if err := m.Decode(payload); err != nil {
		return err
	}
	if err := c.mayBlock(); err != nil {
		return c.failControl(request, err)
	}
	command := machine.Unblock{Principal: c.principal, Subject: m.Subject}
	return c.proposeControl(request, ">", command.Append, func(o *machine.Outcome) {
		if o.Code == machine.CodeNotFound {
			c.fail(request, wire.CodeNotFound, m.Subject+" is not blocked")
			return
		}
		late, _ := c.propagation().wait(addWait, false)
		c.answer(request, &wire.BlockRemoveReply{Late: late})
	})
}

// handleBlockList lists the blocked principals, as this node knows them.
func (c *conn) handleBlockList(request uint32, payload []byte) error {
	var m wire.BlockList
	if err := m.Decode(payload); err != nil {
		return err
	}
	err := c.mayAll(wire.ActionAdmin, ">")
	if err == nil && !c.server.control.Fresh() {
		err = errStale
	}
	if err != nil {
		return c.failControl(request, err)
	}
	all := slices.SortedFunc(c.server.control.Grants().Blocks(), func(a, b storage.Block) int {
		return cmp.Compare(a.Subject, b.Subject)
	})
	reply := &wire.BlockListReply{}
	for _, b := range all {
		if b.Subject <= m.After {
			continue
		}
		if len(reply.Items) == int(m.Limit) {
			reply.Next = reply.Items[len(reply.Items)-1].Subject
			break
		}
		reply.Items = append(reply.Items, wire.Block{
			Subject: b.Subject, BeforeMillis: b.BeforeMillis, Blocker: b.Blocker, CreatedMillis: b.CreatedMillis,
		})
	}
	c.answer(request, reply)
	return nil
}
