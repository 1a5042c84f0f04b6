package server

import (
	"fmt"
	"strings"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// purgeFor is how long one request deletes messages before it returns a cursor. Tests change it.
var purgeFor = 3 * time.Second

// handleMailboxPurge counts or deletes the messages in some states.
func handleMailboxPurge(r *request, m *wire.MailboxPurge) (wire.Message, error) {
	g, mb, err := r.mailboxByID(m.Mailbox, wire.ActionManage)
	if err != nil {
		return nil, err
	}
	return r.runJob(r.account.messageLists, func() (wire.Message, error) {
		p := &purge{request: r, mail: g, mailbox: mb, idempotent: m.Idempotent()}
		if err := p.countSelected(m.States); err != nil {
			return nil, err
		}
		if m.Before == 0 {
			return &p.reply, nil
		}
		if err := p.loadCursor(m); err != nil {
			return nil, err
		}
		act := r.newMailboxEvent(audit.MailboxPurge, mb, nil, "states="+strings.Join(p.names, ","),
			fmt.Sprint("before=", m.Before))
		act.Act.Count = p.selected
		if err := r.runAudited(act, p.run); err != nil {
			return nil, err
		}
		return &p.reply, nil
	})
}

// purge is a purge request in progress. It proposes one bounded command after the other, so other commands of the group
// get their turn in between.
//
// It goes through the queue first, then through the parked messages, and last through the retained ones. A message can
// only move in that direction, so none escapes a purge of all states.
type purge struct {
	*request
	mail    *mailGroup
	mailbox *storage.Mailbox
	reply   wire.MailboxPurgeReply

	idempotent bool // whether a step with an unknown outcome may be repeated

	states   storage.States
	names    []string
	selected uint64               // how many messages were in these states when the request arrived
	state    storage.MailboxState // at that time
	before   uint64

	// These are the cursor. The queue is done below queued, and the parked messages are done from parked on.
	queued, parked uint64
}

// countSelected records which message states the request selects, and puts the number of messages in each into the
// reply.
func (p *purge) countSelected(states uint32) error {
	rows, closer, err := p.mail.Messages()
	if err != nil {
		return err
	}
	defer closer.Close()
	p.state, err = rows.MailboxState(p.mailbox.Number)
	if err != nil {
		return err
	}
	s, reply := &p.state, &p.reply
	reply.Before = p.server.numbers.toClient(s.Next)
	for _, of := range []struct {
		state wire.MessageState
		count uint64
		field *uint64
	}{
		{wire.StateReady, s.Ready(), &reply.Ready},
		{wire.StateLeased, s.Leased, &reply.Leased},
		{wire.StateDelayed, s.Delayed, &reply.Delayed},
		{wire.StateDead, s.Dead, &reply.Dead},
		{wire.StateWaiting, s.Parked.Behind, &reply.Waiting},
		{wire.StateRetained, s.Features.Retained.Messages, &reply.Retained},
	} {
		if states&(1<<of.state) != 0 {
			states &^= 1 << of.state
			p.states |= storedStates(1 << of.state)
			p.names = append(p.names, of.state.String())
			p.selected += of.count
			*of.field = of.count
		}
	}
	if states != 0 {
		return refusal(wire.CodeUnsupported, "the request selects a message state that this node does not know")
	}
	return nil
}

// loadCursor validates the request's upper bound and cursor, and sets the positions at which the purge continues.
func (p *purge) loadCursor(m *wire.MailboxPurge) error {
	p.before = p.server.numbers.toStored(m.Before)
	switch {
	case p.before == 0:
		return refusal(wire.CodePreconditionFailed, "the cluster was restored after the messages were counted")
	case p.before > p.state.Next:
		return refusal(wire.CodeBadRequest, "a purge cannot include messages that are not stored yet")
	}
	p.queued, p.parked = p.state.Head, p.before
	if len(m.Cursor) > 0 {
		cursor := codec.NewReader(m.Cursor)
		p.queued, p.parked = max(p.queued, cursor.Uvarint()), min(p.parked, cursor.Uvarint())
		if cursor.Done() != nil {
			return refusal(wire.CodeBadRequest, "the cursor does not come from an earlier reply")
		}
	}
	return nil
}

// run deletes messages until none is left, or the request has run for long enough.
func (p *purge) run() error {
	if err := p.forgetDedupIDs(); err != nil {
		return err
	}
	for began := time.Now(); ; {
		more, err := p.deleteNextBatch()
		switch {
		case err != nil && p.reply.Removed == 0, err == nil && !more:
			return err
		case err != nil && !p.idempotent && p.server.toFailure(p.mail, err).Code.Outcome() == wire.Unknown:
			return err
		case err != nil, time.Since(began) >= purgeFor, p.ctx.Err() != nil:
			// A failure must not claim that nothing happened. If it persists, the next request reports it.
			p.reply.Cursor = codec.AppendUvarint(codec.AppendUvarint(nil, p.queued), p.parked)
			return nil
		}
	}
}

// forgetDedupIDs frees the deduplication IDs of the purged range, if no message of it stays deliverable.
func (p *purge) forgetDedupIDs() error {
	deliverable := storedStates(1<<wire.StateReady | 1<<wire.StateLeased | 1<<wire.StateDelayed | 1<<wire.StateWaiting)
	if p.states&deliverable != deliverable || p.before <= max(p.state.Features.PurgedBefore, 1) {
		return nil
	}
	forget := machine.ForgetDedup{Mailbox: p.mailbox.ID, Before: p.before}
	_, err := p.applyCommand(forget.Append)
	return err
}

// deleteNextBatch deletes the next batch of queued, parked or retained messages, and reports whether there may be more.
func (p *purge) deleteNextBatch() (more bool, err error) {
	c := machine.Purge{Principal: p.principal, Mailbox: p.mailbox.ID, States: p.states}
	switch {
	case p.queued < p.before:
		c.Queued = machine.SeqRange{First: p.queued, Count: uint32(min(p.before-p.queued, machine.MaxPurgeQueued))}
		if _, err = p.applyCommand(c.Append); err == nil {
			p.queued += uint64(c.Queued.Count)
		}
		return true, err
	case p.parked > 0:
		var rest uint64
		c.Parked, rest, err = p.nextParked()
		if err == nil && len(c.Parked) > 0 {
			_, err = p.applyCommand(c.Append)
		}
		if err == nil {
			p.parked = rest
		}
		return true, err
	case p.states.Has(storage.SpanRetained):
		c.RetainedBefore = p.before
		return p.applyCommand(c.Append)
	}
	return false, nil
}

// purgeSkips is how many parked messages in other states one step passes over.
const purgeSkips = 16 * machine.MaxPurgeParked

// nextParked returns the next parked messages to delete, and the number below which the search continues, or 0.
func (p *purge) nextParked() (seqs []uint64, rest uint64, err error) {
	rows, closer, err := p.mail.Messages()
	if err != nil {
		return nil, 0, err
	}
	defer closer.Close()
	work, skipped := 0, 0
	err = rows.ParkedBelow(p.mailbox.Number, p.parked, func(a *storage.Parked) bool {
		if p.states.Has(a.Page.Spans[0].State) {
			seqs = append(seqs, a.Seq)
			work += 1 + int(min(a.Link.Pieces, machine.MaxPurgeParked))
		} else {
			skipped++
		}
		if work >= machine.MaxPurgeParked || skipped >= purgeSkips {
			rest = a.Seq
		}
		return rest == 0
	})
	return seqs, rest, err
}

// applyCommand proposes a command, and waits until it has been applied.
func (p *purge) applyCommand(build func([]byte) []byte) (more bool, err error) {
	done := make(awaited, 1)
	command := node.NewCommand(build, completion(func(o *machine.Outcome, err error) {
		if outcomeError(o, err) == nil {
			for _, run := range o.Codes {
				p.reply.Removed += uint64(run.Count)
			}
			more = o.More
			p.mail.WakeReceivers(o)
		}
		done.Done(o, err)
	}))
	err = done.wait(p.proposeIf(func() error { return p.mayUse(p.mailbox, wire.ActionManage) }, p.mail, command))
	return more, err
}
