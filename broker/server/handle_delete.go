package server

import (
	"cmp"
	"errors"
	"slices"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// handleMessageDelete deletes the messages that the owner of a mailbox has chosen.
func handleMessageDelete(r *request, m *wire.MessageDelete) (wire.Message, error) {
	g, mb, err := r.mailboxByID(m.Mailbox, wire.ActionManage)
	refused, _ := errors.AsType[*requestError](err)
	if err == nil && !r.isOwningService(mb) || refused != nil && refused.code == wire.CodePermissionDenied {
		err = notOwner("only the owner of a mailbox can delete chosen messages") // No grant would help.
	}
	if err != nil {
		return nil, err
	}
	d := &deletion{request: r, mail: g, mailbox: mb}
	d.states = machine.PurgeStates &^ storage.StatesOf(storage.SpanRetained)
	if !m.Leased {
		d.states &^= storage.StatesOf(storage.SpanLeased)
	}
	return r.runJob(r.account.messageLists, func() (wire.Message, error) {
		seqs, err := d.checkNumbers(m.Seqs)
		if err != nil {
			return nil, err
		}
		event := r.newMailboxEvent(audit.MessageDelete, mb, m.Seqs)
		return &d.reply, r.runAudited(event, func() error { return d.run(seqs) })
	})
}

// deletion is a request to delete chosen messages that is in progress.
//
// A message can move from the queue to the parked messages, and from either to the retained ones, but never back. The
// deletion follows in the same order, so no message escapes. [machine.Purge] checks the state when it is applied, and
// thus spares a message that has just been leased.
type deletion struct {
	*request
	mail    *mailGroup
	mailbox *storage.Mailbox
	states  storage.States // in which a message that is not retained is deleted
	stayed  []uint64
	reply   wire.MessageDeleteReply
}

// checkNumbers returns the numbers as they are stored, in descending order. It refuses a number that the mailbox has
// not given out since the last restore, because the message that the caller means may have another one.
func (d *deletion) checkNumbers(ranges []wire.SeqRange) (seqs []uint64, err error) {
	if err := d.catchUp([]Group{d.mail}); err != nil {
		return nil, err
	}
	next, err := d.mail.NextSeq(d.mailbox.Number)
	if err != nil {
		return nil, notFoundAsGone(err)
	}
	for _, r := range ranges {
		for i := range uint64(r.Count) {
			seq := d.server.numbers.toStored(r.First + i)
			switch {
			case seq == 0:
				return nil, withNumberHint(refusal(wire.CodePreconditionFailed,
					"%d is a number from before the cluster was restored", r.First+i))
			case seq >= next:
				return nil, withNumberHint(refusal(wire.CodePreconditionFailed,
					"no message of this mailbox has had the number %d", r.First+i))
			}
			seqs = append(seqs, seq)
		}
	}
	slices.Reverse(seqs)
	return seqs, nil
}

func withNumberHint(err error) error {
	return &hinted{err, "Look up the present numbers with: sealmq peek NAME"}
}

// run deletes the messages in steps of bounded work. It begins with the newest, because deleting the first message of
// an ordering key would let a receiver take the next one.
func (d *deletion) run(seqs []uint64) error {
	found, err := d.findMessages(seqs)
	for err == nil && len(found) > 0 {
		n, work := 0, 0
		for ; n < len(found) && work < machine.MaxPurgeParked; n++ {
			work += 1 + int(found[n].Link.Pieces)
		}
		err = d.deleteBatch(found[:n])
		found = found[n:]
	}
	slices.Sort(d.stayed)
	for _, seq := range d.stayed {
		d.reply.Leased = wire.AddSeq(d.reply.Leased, d.server.numbers.toClient(seq))
	}
	if err != nil && d.reply.Deleted > 0 { // The failure must not claim that nothing has happened.
		return node.ErrOutcomeLost
	}
	return err
}

// findMessages returns the messages that have these numbers in a new snapshot. Pieces are not messages.
func (d *deletion) findMessages(seqs []uint64) (found []storage.Peeked, err error) {
	rows, closer, err := d.mail.Messages()
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	for _, seq := range seqs {
		m, err := rows.Find(d.mailbox.Number, seq, machine.RetentionOf(d.mailbox, 0))
		switch {
		case errors.Is(err, storage.ErrNotFound) && !errors.Is(err, storage.ErrDamaged):
		case err != nil:
			return nil, err
		case m.State != storage.SpanPiece:
			found = append(found, m)
		}
	}
	return found, nil
}

// deleteBatch deletes messages, which are in descending order, and notes those that stay.
func (d *deletion) deleteBatch(batch []storage.Peeked) error {
	var seqs []uint64
	var queued []machine.SeqRange
	for _, m := range slices.Backward(batch) {
		seqs = append(seqs, m.Seq)
		if m.Parked == nil && m.State != storage.SpanRetained {
			queued = appendSeq(queued, m.Seq)
		}
	}
	var purges []func([]byte) []byte
	purge := machine.Purge{Principal: d.principal, Mailbox: d.mailbox.ID, States: d.states}
	for _, r := range slices.Backward(queued) {
		ofQueue := purge
		ofQueue.Queued = r
		purges = append(purges, ofQueue.Append)
	}
	purge.Parked = slices.Clone(seqs)
	slices.Reverse(purge.Parked)
	if err := d.applyCommands(append(purges, purge.Append)...); err != nil {
		return err
	}
	return d.deleteRetained(seqs)
}

// deleteRetained deletes those of some messages, in ascending order, that are retained, and notes that others stay.
func (d *deletion) deleteRetained(seqs []uint64) error {
	left, err := d.findMessages(seqs)
	discard := machine.Discard{Mailbox: d.mailbox.ID}
	var retained uint32
	for _, m := range left {
		if m.State == storage.SpanRetained {
			discard.Ranges = appendSeq(discard.Ranges, m.Seq)
			retained++
		} else {
			d.stayed = append(d.stayed, m.Seq)
		}
	}
	if err != nil || retained == 0 {
		return err
	}
	if err := d.applyCommands(discard.Append); err != nil {
		return err
	}
	d.reply.Deleted += retained // The outcome does not count them.
	return nil
}

// applyCommands proposes commands together, waits until all have been applied, and counts the deleted messages.
func (d *deletion) applyCommands(builds ...func([]byte) []byte) error {
	done := make(awaited, len(builds))
	count := completion(func(o *machine.Outcome, err error) {
		if outcomeError(o, err) == nil {
			for _, run := range o.Codes {
				if run.Code == machine.CodeOK {
					d.reply.Deleted += run.Count
				}
			}
			d.mail.WakeReceivers(o)
		}
		done.Done(o, err)
	})
	var commands []node.Command
	for _, build := range builds {
		commands = append(commands, node.NewCommand(build, count))
	}
	err := d.proposeIf(func() error { return d.mayUse(d.mailbox, wire.ActionManage) }, d.mail, commands...)
	if err != nil {
		return err
	}
	for range commands {
		err = cmp.Or(err, <-done)
	}
	return err
}
