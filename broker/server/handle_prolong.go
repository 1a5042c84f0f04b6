package server

import (
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// prolongFor is how long one request examines messages before it returns its position. Tests change it.
var prolongFor = 3 * time.Second

// handleMailboxProlong counts or prolongs the messages that expire before the mailbox's TTL has passed.
func handleMailboxProlong(r *request, m *wire.MailboxProlong) (wire.Message, error) {
	g, mb, err := r.mailboxByID(m.Mailbox, wire.ActionManage)
	if err != nil {
		return nil, err
	}
	p := &prolongJob{
		request: r, mail: g, mailbox: mb, countOnly: m.CountOnly, from: max(r.server.numbers.toStored(m.From), 1),
		ttlMillis: int64(machine.SettingsOf(mb)[machine.SettingLife]),
	}
	return r.runJob(r.account.messageLists, func() (wire.Message, error) {
		if p.countOnly {
			return &p.reply, p.run()
		}
		return &p.reply, r.runAudited(r.newMailboxEvent(audit.MailboxProlong, mb, nil), p.run)
	})
}

// prolongJob is a prolong request in progress. It begins with the oldest messages, which expire first. It proposes one
// bounded command after the other, so other commands of the group get their turn in between.
type prolongJob struct {
	*request
	mail      *mailGroup
	mailbox   *storage.Mailbox
	ttlMillis int64
	countOnly bool

	stopAt time.Time
	from   uint64 // the next sequence number to examine, or 0 at the end
	reply  wire.MailboxProlongReply
}

// run examines messages until none is left, or the request has run for long enough.
func (p *prolongJob) run() error {
	p.stopAt = time.Now().Add(prolongFor)
	for {
		err := p.prolongNextBatch()
		switch {
		case err != nil && p.reply.Prolonged == 0, p.from == 0:
			return err
		case err != nil, p.mustStop():
			// A failure must not claim that nothing happened. If it persists, the next request reports it.
			p.reply.Next = p.server.numbers.toClient(p.from)
			return nil
		}
	}
}

// mustStop reports whether the request has used up its time or the client has disconnected.
func (p *prolongJob) mustStop() bool { return !time.Now().Before(p.stopAt) || p.ctx.Err() != nil }

// prolongNextBatch examines the next batch of waiting messages. Unless the request only counts, it prolongs those that
// expire early. After a failure, the position and the counts are unchanged.
func (p *prolongJob) prolongNextBatch() error {
	found, next, err := p.mail.browse(p.mailbox, storage.Query{
		From: p.from, Limit: machine.MaxProlongItems, States: machine.ProlongStates,
	})
	if err != nil {
		return err
	}
	c := machine.Prolong{Principal: p.principal, Mailbox: p.mailbox.ID}
	now, earlier := confirmedNow(p.mail), uint64(0)
	for i := range found {
		m := &found[i]
		if i > 0 && p.mustStop() { // Reading large bodies takes time.
			next = m.Seq
			break
		}
		if m.SenderTTL || int64(m.NotAfterMinutes)*60_000 <= now || !p.expiresEarly(&m.Address) {
			continue
		}
		if !p.countOnly {
			// Without its header, a message keeps its expiry time, because its sender may have set a TTL.
			if sealed, ok := p.mail.readSealedExpiry(m.Address); ok && sealed > m.NotAfterMinutes {
				c.Items = append(c.Items, machine.ProlongItem{Seq: m.Seq, SealedMinutes: sealed})
				m.NotAfterMinutes = sealed
			}
		}
		if p.expiresEarly(&m.Address) {
			earlier++
		}
	}
	if len(c.Items) > 0 {
		if err := p.applyCommand(&c); err != nil {
			return err
		}
	}
	p.reply.Earlier += earlier
	p.from = next
	return nil
}

// expiresEarly reports whether a message expires before the mailbox's TTL has passed. A sealed expiry time is rounded
// down and comes from the sender's clock, so it may fall short by some minutes.
func (p *prolongJob) expiresEarly(a *storage.Address) bool {
	sealedFor := max(p.ttlMillis, timeToLive.Milliseconds()) - (clockSkewMinutes+1)*60_000
	return int64(a.NotAfterMinutes)*60_000 < a.StoredMillis+min(p.ttlMillis, sealedFor)
}

// applyCommand proposes a command, and waits until it has been applied.
func (p *prolongJob) applyCommand(c *machine.Prolong) error {
	done := make(awaited, 1)
	command := node.NewCommand(c.Append, completion(func(o *machine.Outcome, err error) {
		if outcomeError(o, err) == nil && len(o.Codes) > 0 {
			p.reply.Prolonged += uint64(o.Codes[0].Count)
		}
		done.Done(o, err)
	}))
	return done.wait(p.proposeIf(func() error { return p.mayUse(p.mailbox, wire.ActionManage) }, p.mail, command))
}
