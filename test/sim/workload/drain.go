package workload

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/test/sim/model"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	deliveriesChecked = world.Declare("delivery checked")
	censusTaken       = world.Declare("mailbox counts compared with the model")
	uploadDiscarded   = world.Declare("abandoned upload discarded")
	messageExpired    = world.Declare("message expired")
	messageDropped    = world.Declare("message dropped from a full mailbox")
	// excused counts the confirmed messages that no receiver got and that the model does not call lost.
	excused = func() map[model.Reason]world.Event {
		events := map[model.Reason]world.Event{}
		for _, why := range model.Reasons {
			events[why] = world.DeclareRare("excused: " + string(why))
		}
		return events
	}()
	// reached counts the messages that were in the situations that the model's rules are about.
	reached = func() map[model.Case]world.Event {
		events := map[model.Case]world.Event{}
		for _, c := range model.Cases {
			events[c] = world.Declare(string(c))
		}
		return events
	}()
)

// finalChecks run when all mailboxes are empty, before they are deleted.
var finalChecks = []func(*turn){(*turn).awaitEffects, (*turn).verifyAudit, (*turn).compareUsage}

// Settle receives all messages from a healthy cluster, and fails the world if the model finds a violation. Afterwards
// all mailboxes are empty. Run must have returned.
func (l *Workload) Settle() {
	t := l.newTurn()
	each(t, l.allMailboxes(), (*turn).settle)
	t.settleReceipts()
	// The clients that have lived through the faults must be able to use every mailbox again.
	each(t, l.all(), func(t *turn, b *mailbox) {
		letter := t.write(t.anySender(), keyed())
		if t.insist("send to "+b.name, func(context.Context) error { return t.post(letter, b) }) {
			t.empty(b)
			t.judge(b)
		}
	})
}

// Drain ends the workload. It settles, runs the final checks, deletes the mailboxes and closes the clients.
func (l *Workload) Drain() {
	l.Settle()
	t := l.newTurn()
	for _, check := range finalChecks {
		if t.ctx.Err() == nil {
			check(t)
		}
	}
	tally := l.model.Tally()
	l.world.Add(world.MessagesChecked, tally.Messages)
	l.world.Add(deliveriesChecked, tally.Deliveries)
	for why, n := range tally.Excused {
		l.world.Add(excused[why], n)
	}
	for c, n := range l.model.Reached() {
		l.world.Add(reached[c], n)
	}
	all := append(l.allMailboxes(), &mailbox{name: replyMailbox, owner: l.senders[0]})
	for _, s := range l.senders {
		all = append(all, s.receiptMailbox())
	}
	each(t, all, func(t *turn, b *mailbox) {
		t.insist("delete "+b.name, func(ctx context.Context) error {
			box, err := b.show(ctx)
			if box == nil {
				return err
			}
			t.world.Add(messageExpired, int(box.Expired))
			t.world.Add(messageDropped, int(box.Dropped))
			if b.audited {
				return t.world.Admin().DeleteMailbox(ctx, b.name)
			}
			return b.owner.client().DeleteMailbox(ctx, b.name)
		})
	})
	for _, s := range l.allServices() {
		s.kill()
	}
}

// settle compares the counts of b with the model, empties b, and judges its history. The cluster must be healthy, and
// nobody else may use b.
func (t *turn) settle(b *mailbox) {
	if box := t.census(b); box != nil {
		if box.Bytes > 0 {
			t.readAll(b)
		}
		t.empty(b)
	} else if t.ctx.Err() == nil {
		t.model.Drained(b.name)
	}
	t.judge(b)
}

// show returns the state of b, or nil if it does not exist.
func (b *mailbox) show(ctx context.Context) (*client.Mailbox, error) {
	box, err := b.owner.client().ShowMailbox(ctx, b.name)
	if errors.Is(err, client.CodeNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return &box, nil
}

func held(box *client.Mailbox) int {
	return int(box.Ready + box.Leased + box.Parked + box.Dead + box.Behind)
}

// census returns the state of b after comparing it with the model, or nil if b does not exist.
func (t *turn) census(b *mailbox) (box *client.Mailbox) {
	t.insist("show "+b.name, func(ctx context.Context) (err error) {
		box, err = b.show(ctx)
		return err
	})
	if box == nil {
		return nil
	}
	if held(box) == 0 {
		t.model.Drained(b.name)
	}
	t.model.Census(b.name, model.Counts{Messages: held(box), Dead: int(box.Dead),
		Retained: int(box.Retained), Bytes: int(box.Bytes - box.UploadBytes - box.RetainedBytes),
		Expired: int(box.Expired), Dropped: int(box.Dropped)})
	t.world.Count(censusTaken)
	return box
}

// empty takes everything out of b, until the cluster counts no message, byte or piece in it.
func (t *turn) empty(b *mailbox) {
	began := time.Now()
	for wait := time.Second; ; wait = min(2*wait, 30*time.Second) {
		all, err := t.pull(b.owner, model.Request{From: b.name, Max: 100, Lease: time.Minute, Expired: true}, wait/2)
		t.ackAll(b, all)
		box := t.census(b)
		switch {
		case box == nil || held(box) == 0 && box.Bytes == 0 && box.Pieces == 0 && box.Retained == 0:
			return
		case time.Since(began) > patience:
			t.judge(b)
			t.world.Failf("no progress: %s is not empty after %v (%v): %+v", b.name, patience, err, *box)
			return
		case len(all) > 0:
			wait = time.Second / 2
		case err != nil && !world.Sleep(t.ctx, wait):
			return
		}
		t.clear(b, box, len(all) == 0 && wait > maxBackoff)
	}
}

// clear deals with what Receive does not return. stuck reports that no message has arrived for some time.
func (t *turn) clear(b *mailbox, box *client.Mailbox, stuck bool) {
	ctx, cancel := context.WithTimeout(t.ctx, 30*time.Second)
	defer cancel()
	c := b.owner.client()
	if box.Dead > 0 {
		dead, _, _ := t.deadLetters(ctx, b)
		t.act(b, model.Requeue, dead...)
	}
	if box.Parked > 0 {
		var distant []uint64
		for m, err := range c.ScheduledMessages(ctx, client.ScheduledFilter{Mailbox: b.name}) {
			if !t.failed(err, "list the delayed messages of %s", b.name) && time.Until(m.Due) > 10*time.Minute {
				distant = append(distant, m.Seq)
			}
		}
		t.act(b, model.Cancel, distant...)
	}
	if box.Retained > 0 && held(box) == 0 {
		t.readAll(b)
		t.purge(b, model.Retained, nil)
	}
	if box.UploadBytes > 0 {
		for u, err := range c.UnfinishedUploads(ctx, client.UploadFilter{Mailbox: b.name}) {
			if !t.failed(err, "list the uploads of %s", b.name) {
				n, err := c.DiscardUploads(ctx, b.name, u.Seq)
				t.failed(err, "discard an upload of %s", b.name)
				t.world.Add(uploadDiscarded, n)
			}
		}
	}
	if !stuck {
		return
	}
	if status, err := admin.New(t.world.Admin()).Status(ctx); err == nil && status.TimeHeld+status.TimeAhead > 0 {
		err = admin.New(t.world.Admin()).ConfirmClock(ctx)
		t.failed(err, "confirm the clock")
	}
	if n, _ := c.Unreadable(ctx, b.name); n > 0 {
		call := t.model.DiscardUnreadable(b.name)
		_, err := c.DiscardUnreadable(ctx, b.name)
		call.End(outcome(err))
		t.world.Logf("discarded %d unreadable messages of %s: %v", n, b.name, err)
	}
}

// judge fails the world if the history of b breaks a rule of the model.
func (t *turn) judge(b *mailbox) {
	found := t.model.Check(b.name)
	if len(found) == 0 {
		return
	}
	report := found[0].Error()
	for _, v := range found[1:min(len(found), 4)] {
		report += fmt.Sprintf("\nand %v", v)
	}
	t.world.Failf("%s\n(%d violations in all)", report, len(found))
}
