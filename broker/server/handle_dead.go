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
	now, numbers := c.server.confirmedMillis(m.Name), c.server.numbers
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
	ranges, done := slices.Clone(c.seqRanges(m.Seqs)), leaseCommandDone{c, g, request, deadMove}
	if !m.Remove { // it reads up to 1,024 bodies
		return c.job(request, g, c.account.messageLists, func() (wire.Message, error) {
			return nil, c.requeue(g, mb, ranges, &requeueDone{leaseCommandDone: done})
		})
	}
	command := machine.Move{Principal: c.principal, Mailbox: mb.ID, To: machine.MoveRemoved, Ranges: ranges}
	c.proposeAudited(c.mailboxAct(audit.DeadDiscard, mb, m.Seqs), g, mb, wire.ActionManage,
		node.NewCommand(command.Append, &done))
	return nil
}

// requeue proposes that dead messages are delivered again.
func (c *conn) requeue(g *mailGroup, mb *storage.Mailbox, ranges []machine.SeqRange, done *requeueDone) (err error) {
	if done.messages, err = g.deadExpiries(mb, ranges); err != nil {
		return err
	}
	build := (&machine.Move{Principal: c.principal, Mailbox: mb.ID, To: machine.MoveReady, Ranges: ranges}).Append
	if done.restoresTTL = g.Level() >= machine.LevelRequeueTTL; done.restoresTTL {
		command := machine.Requeue{Principal: c.principal, Mailbox: mb.ID, Ranges: ranges}
		for _, m := range done.messages {
			command.SealedMinutes = append(command.SealedMinutes, m.sealed)
		}
		build = command.Append
	}
	return c.proposeUse(g, mb, wire.ActionManage, node.NewCommand(build, done))
}

// deadExpiry has two times of a dead message, in unix minutes: the expiry time in its clear header, and when dead-keep
// is over. Both are 0 for a number that has no dead message.
type deadExpiry struct{ sealed, kept uint32 }

// deadExpiries returns the times for each number in ranges.
func (g *mailGroup) deadExpiries(mb *storage.Mailbox, ranges []machine.SeqRange) (all []deadExpiry, err error) {
	rows, closer, err := g.Messages()
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	for _, r := range ranges {
		found, err := rows.Dead(mb.Number, r.First-1, int(r.Count))
		if err != nil {
			return nil, err
		}
		times := make([]deadExpiry, r.Count)
		for i := 0; i < len(found) && found[i].Seq-r.First < uint64(r.Count); i++ {
			d := &found[i]
			times[d.Seq-r.First] = deadExpiry{g.sealedExpiry(mb, d.Address), d.NotAfterMinutes}
		}
		all = append(all, times...)
	}
	return all, nil
}

// sealedExpiry returns the expiry time in the clear header of a message. A body that cannot be read just now must not
// hold up the others, so its message gets the longest TTL that the mailbox allows.
func (g *mailGroup) sealedExpiry(mb *storage.Mailbox, a storage.Address) uint32 {
	if a.Shared.Length > 0 {
		a, _ = a.Parts() // the header is in the message's own part
	}
	if record, err := g.Body(a); err == nil {
		if header, _, err := wire.CutClearHeader(record[1:]); err == nil {
			return max(header.NotAfterMinutes, 1)
		}
	}
	ttl := max(int64(machine.SettingsOf(mb)[machine.SettingLife]), timeToLive.Milliseconds())
	return uint32((a.StoredMillis+ttl)/60_000) + clockSkewMinutes
}

// requeueDone answers a requeue, and counts the messages that ordinary receivers will not get as others.
type requeueDone struct {
	leaseCommandDone
	messages    []deadExpiry
	restoresTTL bool
}

func (d *requeueDone) Done(o *machine.Outcome, err error) {
	reply := &wire.LeaseReply{}
	if err == nil {
		var expired, shortened uint32
		for _, run := range o.Codes {
			for _, m := range d.messages[:run.Count] {
				switch {
				case run.Code != machine.CodeOK || m.sealed == 0:
				case int64(m.sealed)*60_000 <= o.TimeMillis:
					expired++
				case m.kept < m.sealed && !d.restoresTTL:
					shortened++
				}
			}
			d.messages = d.messages[run.Count:]
		}
		reply.SetRequeued(expired, shortened)
	}
	d.answer(o, err, reply)
}
