package months

import (
	"errors"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/checkup"
	"github.com/sealmq/sealmq/test/sim/lifetimes"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	quotaReached  = declare("send refused at a quota")
	titleMissed   = declare("send refused for a withdrawn title")
	ownerMissed   = declare("send refused because the owner was away")
	sentOffClock  = declare("message sent with a wrong clock")
	sentWhileHeld = declare("message sent during a clock hold")
)

func (r *run) send() { r.sendFrom(r.anySender(), pick(r, r.mailboxes...), r.anyHost()) }

// sendFrom sends a few messages, which have one ordering key or none.
func (r *run) sendFrom(s *service, b *mailbox, h host) (err error) {
	key := pick(r, "", "", "a", "a", "b")
	r.runAs(s, h, func(c *client.Client) {
		for n := 1 + r.rng.IntN(3); n > 0 && err == nil; n-- {
			err = r.sendMessage(c, s, b, h, r.drawMessage(h.keyOf(s), b, key))
		}
		if err == nil && h.ahead == 0 && h.file == nil {
			r.requireNoAlarm(c, b)
		}
	})
	if err == nil && s == b.owner && r.isPunctual(b, h) {
		b.noteVisit()
	}
	if errors.Is(err, client.CodeNoKey) && r.chance(70) { // The sender complains to the owner.
		r.renewKeys(b, r.anyHost())
	}
	return err
}

func (r *run) drawMessage(from *lifetimes.Key, b *mailbox, key string) *lifetimes.Message {
	m := &lifetimes.Message{Body: r.newName("m") + strings.Repeat(".", bodyBytes), From: from, OrderKey: key}
	part := b.Settings.EffectiveTTL() / 4 * time.Duration(1+r.rng.IntN(3))
	switch {
	case r.chance(10):
		m.TTL = part
	case r.chance(5), key == "" && !b.Settings.Strict && r.chance(30):
		m.Delay = part
	}
	return m
}

func sendOptions(m *lifetimes.Message) []client.SendOption {
	options := []client.SendOption{client.FailFast()}
	if m.OrderKey != "" {
		options = append(options, client.OrderKey(m.OrderKey))
	}
	if m.TTL > 0 {
		options = append(options, client.TTL(m.TTL))
	}
	if m.Delay > 0 {
		options = append(options, client.After(m.Delay))
	}
	return options
}

// sendMessage requires a reason if the cluster refuses a message, and that there is none if it accepts the message.
func (r *run) sendMessage(c *client.Client, s *service, b *mailbox, h host, m *lifetimes.Message) error {
	options, asks := sendOptions(m), s.receipts != nil && r.chance(50)
	if asks {
		options = append(options, client.ReceiptTo(s.receipts.Name))
	}
	room, untitled := r.roomFor(b), b.owner.untitled
	sent, err := c.Send(r.ctx, b.Name, []byte(m.Body), options...)
	r.world.Logf("%s sends %d to %s on %v, key=%q ttl=%v delay=%v receipt=%v former=%v: %v", s.Name, sent.Seq,
		b.Name, h, m.OrderKey, m.TTL, m.Delay, asks, m.From != s.key, err)
	switch full := errors.Is(err, client.CodeFull); {
	case err == nil:
		// A running program notices a withdrawn title only with its next session.
		if s != b.owner && (untitled && h.program == nil || room == noRoom) {
			r.Reportf(lifetimes.Refuses, "%s has accepted the message %d", b.Name, sent.Seq)
		}
		m.Seq = sent.Seq
		m.EitherKey = h.file != nil && h.file.next != nil && h.file.key != s.key
		b.Store(m, room != freeRoom)
		r.world.Count(world.MessagesChecked)
		r.countIf(h.ahead != 0, sentOffClock)
		r.countIf(r.held, sentWhileHeld)
		r.countIf(m.From != s.key, sentWithFormer)
		if asks {
			r.receipts = append(r.receipts, &receipt{message: m, id: sent.ID, from: b.owner, to: s})
		}
	case h.ahead < 0, h.ahead > day: // A sender corrects a day at most, and may take new keys for future ones.
	case r.excusesOutdated(s, b, h, asks, err):
	case full && b.Full():
		r.requireCause(c, b, checkup.Full.Or(checkup.Quota), err)
	case full && room == retainedRoom:
		r.Reportf(lifetimes.GivesWay, "send to %s: %v", b.Name, err)
	case full && room != freeRoom:
		r.world.Count(quotaReached)
		r.requireQuota(c, b, err)
	case errors.Is(err, client.CodeKeyChanged) && untitled:
		r.world.Count(titleMissed)
		r.requireCause(c, b, checkup.Unsigned, err)
	case errors.Is(err, client.CodeNoKey) && !r.Before(b.keysUntil.Add(-h.ahead)):
		r.world.Count(ownerMissed)
		r.requireCause(c, b, checkup.NoKeys, err)
	case asks && errors.Is(err, client.CodeReceiptUndeliverable) && !r.takesReceipts(s):
		r.requireCause(c, s.receipts, checkup.NoKeys.Or(checkup.Unsigned), err)
	default:
		r.Reportf(lifetimes.Serves, "%s cannot send to %s: %v", s.Name, b.Name, err)
	}
	r.checkListing(b)
	return err
}

func (r *run) countIf(happened bool, e world.Event) {
	if happened {
		r.world.Count(e)
	}
}
