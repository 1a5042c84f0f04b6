package server

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// handleScheduledList lists the messages of a mailbox that were sent with a delay.
func (c *conn) handleScheduledList(request uint32, payload []byte) error {
	var m wire.ScheduledList
	if err := m.Decode(payload); err != nil {
		return err
	}
	defer c.listingPace().rest()
	reply := &wire.ScheduledListReply{}
	g, err := c.list(m.Name, func(rows storage.Reader, mb *storage.Mailbox) error {
		after := storage.Scheduled{DueMillis: m.After.DueMillis}
		after.Seq = c.server.numbers.after(m.After.Seq)
		found, err := rows.Scheduled(mb.Number, after, int(m.Limit)+1)
		more := len(found) > int(m.Limit)
		for _, s := range found[:min(len(found), int(m.Limit))] {
			reply.Items = append(reply.Items, wire.ScheduledItem{
				Place:        wire.ScheduledPlace{DueMillis: s.DueMillis, Seq: c.server.numbers.out(s.Seq)},
				StoredMillis: s.StoredMillis, NotAfterMinutes: s.NotAfterMinutes, Bytes: s.Length,
			})
		}
		if more {
			reply.Next = reply.Items[len(reply.Items)-1].Place
		}
		return err
	})
	if err != nil {
		return c.failErr(request, g, err)
	}
	c.answer(request, reply)
	return nil
}

// list lets fn read the messages of a mailbox for a listing, which needs the right to stat it.
func (c *conn) list(name string, fn func(rows storage.Reader, mb *storage.Mailbox) error) (*mailGroup, error) {
	g, err := c.leading(wire.SlotOf(name))
	if err != nil {
		return g, err
	}
	mb, err := c.named(g, name, wire.ActionStat)
	if err != nil {
		return g, err
	}
	if !c.account.messageLists.enter(c.gone, time.Time{}) { // it may read much of the mailbox
		return g, errStopping
	}
	defer c.account.messageLists.leave()
	snapshot, closer, err := g.Messages()
	if err != nil {
		return g, err
	}
	defer closer.Close()
	return g, fn(snapshot, &mb)
}

// handleScheduledCancel removes messages that were sent with a delay, before they are due.
func (c *conn) handleScheduledCancel(request uint32, payload []byte) error {
	var m wire.ScheduledCancel
	if err := m.Decode(payload); err != nil {
		return err
	}
	g, err := c.leading(m.Mailbox.Slot)
	if err != nil {
		return c.failErr(request, g, err)
	}
	var needs wire.Actions
	if len(m.Seqs) > 0 {
		needs |= wire.ActionManage
	}
	if len(m.IDs) > 0 {
		needs |= wire.ActionSend
	}
	mb, err := c.mailbox(g, m.Mailbox.ID, needs)
	if err == nil {
		err = needsLevel(g, machine.LevelDelays)
	}
	if err != nil {
		return c.failErr(request, g, err)
	}
	command := machine.Cancel{
		Principal: c.principal, Mailbox: mb.ID, Ranges: c.seqRanges(m.Seqs), IDs: m.IDs,
	}
	done := &leaseCommandDone{c, g, request, scheduledCancel}
	if len(m.Seqs) > 0 { // by id, a sender only takes back its own
		command.Ranges = slices.Clone(command.Ranges)
		c.proposeAudited(c.mailboxAct(audit.ScheduledCancel, mb, m.Seqs), g, mb, needs,
			node.NewCommand(command.Append, done))
		return nil
	}
	if err := c.proposeUse(g, mb, needs, node.NewCommand(command.Append, done)); err != nil {
		return c.failErr(request, g, err)
	}
	return nil
}
