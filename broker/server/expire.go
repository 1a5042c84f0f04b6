package server

import (
	"context"
	"errors"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/storage"
)

const (
	// expireEvery is how often the leader looks for leases that have ended. Their messages come free at most this much
	// late.
	expireEvery = 100 * time.Millisecond
	// readAgainMillis is how long the leader waits before it looks again at a mailbox whose rows could not be read.
	readAgainMillis = 1000
	// expireMailboxes bounds how many mailboxes are dealt with at a time.
	expireMailboxes = 1024
)

// runExpiry proposes to free messages whose lease or delay has ended, whenever this node leads the group, until ctx
// ends.
func (g *mailGroup) runExpiry(ctx context.Context) {
	for g.awaitDeadline(ctx) {
		g.outages.noteDeadlineCheck(g.isServing(), g.NowMillis())
		select {
		case <-ctx.Done():
			return
		case <-time.After(beat.Until(expireEvery)):
		}
		if !g.isServing() {
			continue
		}
		now := g.NowMillis()
		due := g.deadlines.popDue(now, expireMailboxes)
		if len(due) == 0 {
			continue
		}
		if err := g.WriteOut(); errors.Is(err, storage.ErrAbsent) {
			continue // The group may return to this node.
		} else if err != nil {
			return
		}
		for _, id := range due {
			if err := g.expireMailbox(id, now); err != nil && !errors.Is(err, storage.ErrAbsent) {
				g.server.repeated.Error("cannot read the leases and delays of a mailbox", "group", g.ID(), "err", err)
				g.deadlines.push(id, now+readAgainMillis)
			}
		}
	}
}

// isServing reports whether receivers can extend their leases at this node. The only node of a cluster keeps leading
// while its disk hangs, and what it proposes meanwhile is applied before they have had their grace. A leader that has
// lost contact with the control group refuses them, because it cannot check their permissions.
func (g *mailGroup) isServing() bool {
	return g.MustLead() == nil && !g.server.node.Stalled() && g.server.control.Fresh()
}

// awaitDeadline waits until the group has a deadline. It returns false if ctx ends first.
func (g *mailGroup) awaitDeadline(ctx context.Context) bool {
	some := g.deadlines.whenNonEmpty()
	select {
	case <-some:
		return true
	default:
	}
	g.outages.noteIdle(g.NowMillis())
	select {
	case <-some:
		return true
	case <-ctx.Done():
		return false
	}
}

// leaseEnd returns the time at which a lease expires, including a grace that it has yet to get.
func (g *mailGroup) leaseEnd(l *storage.PageLease) int64 {
	return max(g.Clock().LeaseEnd(l.DeadlineMillis), machine.GraceEnd(l, g.outages.findLastEnd(g.NowMillis())))
}

// expireMailbox proposes to free what is due in one mailbox, and notes the mailbox's next deadline.
func (g *mailGroup) expireMailbox(id [16]byte, now int64) error {
	mb, err := g.Lookup(id)
	if errors.Is(err, storage.ErrNotFound) {
		return nil // deleted meanwhile
	}
	if err != nil {
		return err
	}
	command := machine.Expire{Mailbox: id}
	done := &expireDone{group: g, mailbox: id}
	messages, leased, clock := 0, 0, g.Clock()
	err = g.Rows().DeadlinesOf(mb.Number, now, func(h storage.Deadline) error {
		if at := clock.Reached(h); at > now {
			g.deadlines.push(id, at)
			if !h.Leased && h.AtMillis <= now {
				return storage.ErrStop // the delays that a step has skipped come last, and may be many
			}
			return nil
		}
		if h.Leased {
			leased += int(h.Count)
		}
		if messages+int(h.Count) > machine.MaxRangeMessages || leased > machine.MaxResident {
			done.more = true
			return storage.ErrStop
		}
		messages += int(h.Count)
		done.leased = uint32(leased)
		if n := len(command.Ranges); n > 0 && command.Ranges[n-1].First+uint64(command.Ranges[n-1].Count) == h.First {
			command.Ranges[n-1].Count += h.Count
		} else {
			command.Ranges = append(command.Ranges, machine.SeqRange{First: h.First, Count: h.Count})
		}
		return nil
	})
	if errors.Is(err, storage.ErrStop) {
		err = nil
	}
	if err != nil || len(command.Ranges) == 0 {
		return err
	}
	encode := command.Append
	resumed := g.outages.findLastEnd(g.NowMillis())
	if now < resumed+machine.GraceMillis {
		encode = (&machine.ExpireGrace{Expire: command, ResumedMillis: resumed}).Append
	}
	g.outages.noteProposal()
	if err := g.ProposeNow(node.NewCommand(encode, done)); err != nil {
		done.Done(nil, err)
	}
	return nil
}

// expireDone wakes receivers for the messages that came free.
type expireDone struct {
	group   *mailGroup
	mailbox [16]byte
	more    bool   // messages are due that the command has no room for
	leased  uint32 // how many of the command's messages are leased
}

func (d *expireDone) Done(o *machine.Outcome, err error) {
	d.group.outages.noteOutcome(d.group.NowMillis())
	left := d.more || err != nil
	if err == nil {
		for _, run := range o.Codes {
			if run.Code == machine.CodeOK {
				d.group.server.metrics.expired.Add(float64(run.Count))
			}
			left = left || run.Code == machine.CodeNotDue
		}
	}
	if left {
		// Some messages may not have come free: the entry got its time when it was opened, perhaps shortly before they
		// were due; or the command failed, or their leases were extended. Have the mailbox's rows looked at again.
		d.group.deadlines.push(d.mailbox, d.group.NowMillis())
	}
	if err == nil && o.Deadline != 0 { // of messages that are delayed after a crash
		d.group.deadlines.push(d.mailbox, o.Deadline)
	}
	if err == nil && !left && d.leased > 0 {
		d.group.lastAcks.recordFailures(o, d.leased)
	}
	if err == nil {
		d.group.WakeReceivers(o)
	}
}
