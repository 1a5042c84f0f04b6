package server

import (
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// discardAtOnce is how many retained messages one request examines.
const discardAtOnce = 4_096

// handleRetainedDiscard deletes the retained messages of a key epoch among the next ones. A retained message never
// changes its state, so the numbers that are read here cannot select any other message later.
func handleRetainedDiscard(r *request, m *wire.RetainedDiscard) (wire.Message, error) {
	g, mb, err := r.mailboxByID(m.Mailbox, wire.ActionManage)
	if err == nil && !r.isOwningService(mb) {
		err = notOwner("only the owner of the mailbox knows which keys are lost")
	}
	if err != nil {
		return nil, err
	}
	var seqs []wire.SeqRange
	reply, numbers := new(wire.RetainedDiscardReply), r.server.numbers
	err = r.withSnapshot(g, func(rows storage.Reader) error {
		q := storage.Query{
			From: min(numbers.toStored(m.After), noSeq) + 1, Limit: discardAtOnce,
			States: storage.StatesOf(storage.SpanRetained), Retention: machine.RetentionOf(mb, 0),
		}
		found, next, err := rows.Browse(mb.Number, q)
		if len(found) == discardAtOnce {
			reply.Next = numbers.toClient(next - 1)
		}
		for i := range found {
			if found[i].Epoch == m.Epoch {
				seqs = wire.AddSeq(seqs, numbers.toClient(found[i].Seq))
				reply.Removed++
			}
		}
		return err
	})
	if err != nil || len(seqs) == 0 {
		return reply, err
	}
	command := machine.Discard{Mailbox: mb.ID, Ranges: numbers.appendRanges(nil, seqs)}
	return r.proposeChange(change{
		group: g, mailbox: mb, needs: wire.ActionManage, act: r.newMailboxEvent(audit.RetainedDiscard, mb, seqs),
		command: command.Append, reply: func(*machine.Outcome) wire.Message { return reply },
	})
}
