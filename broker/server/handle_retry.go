package server

import (
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

const (
	// retryFor is how long one request examines messages before it returns its position.
	retryFor = 3 * time.Second
	// retryBatch is the number of delayed messages that the leader names in one command.
	retryBatch = 2048
)

// handleMailboxRetry ends the delays of some or all messages that wait for a retry.
func handleMailboxRetry(r *request, m *wire.MailboxRetry) (wire.Message, error) {
	g, mb, err := r.mailboxByID(m.Mailbox, wire.ActionManage)
	if err != nil {
		return nil, err
	}
	job := &retryJob{request: r, mail: g, mailbox: mb}
	run := func() error { return job.retryAll(max(r.server.numbers.toStored(m.From), 1)) }
	if len(m.Seqs) > 0 {
		run = func() error { return job.retry(r.server.numbers.appendRanges(nil, m.Seqs)) }
	}
	act := r.newMailboxEvent(audit.MailboxRetry, mb, m.Seqs)
	act.Routine = true // It destroys nothing, so no number of retries is refused.
	return r.runJob(r.account.messageLists, func() (wire.Message, error) { return &job.reply, r.runAudited(act, run) })
}

// retryJob is a retry request in progress.
type retryJob struct {
	*request
	mail    *mailGroup
	mailbox *storage.Mailbox
	reply   wire.MailboxRetryReply
}

// retryAll goes through the delayed messages from a number on, until none is left or the request has run for long
// enough. A message that fails again meanwhile is behind the position, and is left alone.
func (j *retryJob) retryAll(from uint64) error {
	stopAt := time.Now().Add(retryFor)
	for {
		ranges, next, err := j.listDelayed(from)
		if err == nil && len(ranges) > 0 {
			err = j.retry(ranges)
		}
		if err == nil {
			from = next
		}
		switch {
		case err != nil && j.reply.Retried == 0, from == 0:
			return err
		case err != nil, time.Now().After(stopAt), j.ctx.Err() != nil:
			// A failure must not claim that nothing happened. If it persists, the next request reports it.
			j.reply.Next = j.server.numbers.toClient(from)
			return nil
		}
	}
}

// listDelayed returns the next delayed messages, and the number at which the search continues, or 0.
func (j *retryJob) listDelayed(from uint64) (ranges []machine.SeqRange, next uint64, err error) {
	found, next, err := j.mail.browse(j.mailbox, storage.Query{
		From: from, Limit: retryBatch, States: storage.StatesOf(storage.SpanDelayed),
	})
	for i := range found {
		ranges = appendSeq(ranges, found[i].Seq)
	}
	return ranges, next, err
}

// retry proposes to end the delays of some messages, and waits until that has been applied.
func (j *retryJob) retry(ranges []machine.SeqRange) error {
	c := machine.RetryNow{Principal: j.principal, Mailbox: j.mailbox.ID, Ranges: ranges}
	done := make(awaited, 1)
	command := node.NewCommand(c.Append, completion(func(o *machine.Outcome, err error) {
		if outcomeError(o, err) == nil {
			for _, run := range o.Codes {
				if run.Code == machine.CodeOK {
					j.reply.Retried += uint64(run.Count)
				}
			}
			j.mail.deadlines.noteSettlement(o)
			j.mail.WakeReceivers(o)
		}
		done.Done(o, err)
	}))
	return done.wait(j.proposeIf(func() error { return j.mayUse(j.mailbox, wire.ActionManage) }, j.mail, command))
}
