package server

import (
	"slices"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// handleDeadList lists the dead messages of a mailbox.
func (c *conn) handleDeadList(request uint32, payload []byte) error {
	var m wire.DeadList
	if err := m.Decode(payload); err != nil {
		return err
	}
	defer c.listingPace().rest()
	reply := &wire.DeadListReply{}
	now, numbers := c.server.node.NowMillis(), c.server.numbers
	g, err := c.list(m.Name, func(rows storage.Reader, mb *storage.Mailbox) error {
		found, err := rows.Dead(mb.Number, numbers.after(m.After), int(m.Limit)+1)
		if len(found) > int(m.Limit) {
			found = found[:m.Limit]
			reply.Next = numbers.out(found[len(found)-1].Seq)
		}
		for i := range found {
			d := &found[i]
			if int64(d.NotAfterMinutes)*60_000 <= now {
				continue // it is removed within minutes
			}
			item := wire.DeadItem{
				Seq: numbers.out(d.Seq), Reason: wire.DeadReason(d.Reason), Attempts: d.Attempts, Failures: d.Failures,
				StoredMillis: d.StoredMillis, NotAfterMinutes: d.NotAfterMinutes, Bytes: d.Length,
			}
			if d.LastFailed != 0 {
				item.SetFailed(d.FirstFailed, d.LastFailed)
			}
			reply.Items = append(reply.Items, item)
		}
		return err
	})
	if err != nil {
		return c.failErr(request, g, err)
	}
	c.answer(request, reply)
	return nil
}

// handleDeadMove delivers dead messages again, or removes them.
func (c *conn) handleDeadMove(request uint32, payload []byte) error {
	var m wire.DeadMove
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, err := c.leading(m.Mailbox.Slot)
	if err != nil {
		return c.failErr(request, g, err)
	}
	mb, err := c.mailbox(g, m.Mailbox.ID, wire.ActionManage)
	if err == nil {
		err = needsLevel(g, machine.LevelDeadLetters)
	}
	if err != nil {
		return c.failErr(request, g, err)
	}
	command := machine.Move{
		Principal: c.principal, Mailbox: mb.ID, To: machine.MoveReady, Ranges: c.seqRanges(m.Seqs),
	}
	done := &leaseCommandDone{c, g, request, deadMove}
	if m.Remove {
		command.To, command.Ranges = machine.MoveRemoved, slices.Clone(command.Ranges)
		c.proposeAudited(c.mailboxAct(audit.DeadDiscard, mb, m.Seqs), g, mb, wire.ActionManage,
			node.NewCommand(command.Append, done))
		return nil
	}
	if err := c.proposeUse(g, mb, wire.ActionManage, node.NewCommand(command.Append, done)); err != nil {
		return c.failErr(request, g, err)
	}
	return nil
}
