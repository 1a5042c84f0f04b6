package census

import (
	"slices"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// deadGrowsMillis is how long a mailbox is in trouble after a message has died.
const deadGrowsMillis = 3_600_000

// assessMailbox returns the condition of a mailbox: its counts, its oldest waiting message and its troubles. rows must
// be the snapshot that its state is from.
func (g *mailGroup) assessMailbox(rows storage.Reader, mb *storage.Mailbox, s *storage.MailboxState, now int64,
	owners OwnerCheck,
) (wire.MailboxCondition, error) {
	c := wire.MailboxCondition{
		Name: mb.Name, Ready: s.Ready(), Leased: s.Leased, Delayed: s.Delayed, Dead: s.Dead, Bytes: s.Bytes,
	}
	front, err := rows.Front(mb.Number, s)
	if err != nil {
		return c, err
	}
	receivers := g.ListReceivers(mb)
	c.Receivers, c.Keyless = uint64(len(receivers)), countKeyless(mb, s, receivers)
	attended := c.Receivers > 0 || c.Leased > 0 || c.Ready == 0
	order, err := g.describeOrdering(rows, mb, s, &front)
	if err != nil {
		return c, err
	}
	c.SetOrdering(order)
	refused, err := waitsForExpired(rows, mb, s, now)
	if err != nil {
		return c, err
	}
	// Receivers are not at fault if the order of the messages leaves nothing for them.
	blocked := s.Features.Order.StrictDead+s.Features.Order.StrictDelayed != 0 ||
		order.HeldKeys > 0 && c.Ready+c.Leased == 0

	seen := g.service.sightings.observeMailbox(mb.ID, s, front.Undated.Seq, now, attended || s.Parked.Any())
	seen.addLastAck(g.FindLastAck(mb, now), now)
	oldest := front.Oldest
	if front.Undated.Seq != 0 && (oldest.Seq == 0 || seen.undatedSince < oldest.SinceMillis) {
		oldest = front.Undated
		oldest.SinceMillis = seen.undatedSince
	}
	c.QuietMillis, c.DueMillis = millisBetween(seen.quietSince, now), millisBetween(now, front.DueMillis)
	if oldest.Seq != 0 {
		c.Seq, c.WaitedMillis = g.service.o.ClientSeq(oldest.Seq), millisBetween(oldest.SinceMillis, now)
		c.Attempts, c.Failures = uint64(oldest.Attempts), uint64(oldest.Failures)
		c.HeldMillis = millisBetween(now, oldest.Lease.DeadlineMillis)
		if c.HeldMillis > 0 {
			c.Holder = findHolderName(oldest.Lease.Principal, mb.Owner, receivers)
		}
	}

	settings, paused := machine.SettingsOf(mb), machine.Paused(mb, machine.PauseReceiving)
	target, handedBack := settings[machine.SettingTargetAge], false
	if back := front.HandedBack; back.Seq != 0 {
		waited := millisBetween(back.SinceMillis, now)
		c.SetHandedBack(g.service.o.ClientSeq(back.Seq), waited, uint64(back.Attempts))
		handedBack = waited > target && !paused
	}
	if c.WaitedMillis > target {
		quietTarget := target // A low delivery rate leaves long breaks between acks.
		if rate := settings[machine.SettingDeliveryRate]; rate != 0 {
			quietTarget += uint64(schema.DrainTime(1, rate).Milliseconds())
		}
		switch {
		case paused, blocked, handedBack && c.Ready+c.Leased == 0: // receivers have nothing that they could acknowledge
		case c.Keyless > 0:
			c.Troubles = wire.TroubleNoKey
		case attended && c.QuietMillis > quietTarget:
			c.Troubles = wire.TroubleNoProgress
		case !attended && millisBetween(seen.ackedAfter, now) > quietTarget: // else one comes and goes
			c.Troubles = wire.TroubleNoReceiver
		}
		c.Troubles |= wire.TroubleTooOld
		if handedBack {
			c.Troubles |= wire.TroubleHandedBack
		}
	}
	if g.isFailing(mb, &c, now) {
		c.Troubles |= wire.TroubleFailing
	}
	if outlastsFront(mb, s, &front, now) {
		c.Troubles |= wire.TroubleRateTooLow
	}
	g.addGaps(&c, s, now)
	if order.HeldKeys > 0 || refused {
		c.Troubles |= wire.TroubleHeldKey
	}
	if isMailboxFull(settings[:], s) {
		c.Troubles |= wire.TroubleFull
	}
	g.service.o.FlagQuota(&c, mb)
	if err := g.FlagGrowth(&c, mb); err != nil {
		return c, err
	}
	if s.Dead > 0 && millisBetween(max(front.DiedMillis, seen.diedAfter), now) < deadGrowsMillis {
		c.Troubles |= wire.TroubleDeadGrowing
	}
	sending, err := g.findSetupTroubles(rows, mb, s, now, owners)
	c.Troubles |= sending
	return c, err
}

// assessForSurvey returns the condition of a mailbox during a scan of many. If the mailbox has no live messages, it
// checks only its setup, its gaps, and the quota if the mailbox uses some of it.
func (g *mailGroup) assessForSurvey(rows storage.Reader, mb *storage.Mailbox, s *storage.MailboxState, now int64,
	owners OwnerCheck,
) (c wire.MailboxCondition, err error) {
	if !s.OnlyRetained() {
		return g.assessMailbox(rows, mb, s, now, owners)
	}
	c.Name = mb.Name
	c.Troubles, err = g.findSetupTroubles(rows, mb, s, now, owners)
	if s.Bytes > 0 {
		c.Bytes = s.Bytes
		g.service.o.FlagQuota(&c, mb)
	}
	g.addGaps(&c, s, now)
	return c, err
}

// firstKeysMillis is how long an owner may take to publish the first keys of a mailbox.
const firstKeysMillis = 3_600_000

// findSetupTroubles returns the troubles that stop sends to a mailbox regardless of space, or soon will: missing or
// expiring keys, a pause, and missing or expiring signatures.
func (g *mailGroup) findSetupTroubles(rows storage.Reader, mb *storage.Mailbox, s *storage.MailboxState, now int64,
	owners OwnerCheck,
) (wire.Troubles, error) {
	troubles, err := g.service.o.FindKeysTrouble(rows, mb, now)
	if err != nil {
		return 0, err
	}
	if mb.KeyVersion == 0 && s.OnlyRetained() && now-mb.CreatedMillis > firstKeysMillis {
		troubles |= wire.TroubleNoKeyRecord
	}
	if machine.Paused(mb, machine.PauseSending) {
		troubles |= wire.TroublePaused
	}
	unsigned, err := owners.FindTroubles(mb)
	return troubles | unsigned, err
}

// millisBetween returns the milliseconds from one time to another, or 0 if the second is earlier.
func millisBetween(fromMillis, toMillis int64) uint64 { return uint64(max(toMillis-fromMillis, 0)) }

// isMailboxFull reports whether a mailbox would refuse another message as large as those that it has.
func isMailboxFull(settings []uint64, s *storage.MailboxState) bool {
	has, messages, bytes := s.Waiting(), settings[machine.SettingMaxMessages], settings[machine.SettingMaxBytes]
	retained := &s.Features.Retained // These give way to new messages.
	has, size := has-retained.Messages, s.Bytes-min(s.Bytes, retained.Bytes)
	return has > 0 && settings[machine.SettingOverflow] == machine.OverflowReject &&
		(messages != 0 && has-s.Parked.Pieces >= messages || bytes != 0 && size+size/has > bytes)
}

// countKeyless counts the ready messages whose key none of the receivers has, if there are any receivers.
func countKeyless(mb *storage.Mailbox, s *storage.MailboxState, receivers []Receiver) (n uint64) {
	for _, e := range s.Epochs {
		if e.Epoch == wire.ReceiptEpoch && machine.AcceptsReceipts(mb) {
			continue // The cluster's receipts need no key.
		}
		opens := func(r Receiver) bool { return r.HasKey(e.Epoch) }
		if len(receivers) > 0 && !slices.ContainsFunc(receivers, opens) {
			n += e.Ready
		}
	}
	return n
}

// findHolderName returns the principal with a hash, if it is the mailbox's owner or one of its receivers, and otherwise
// "". A lease stores only the hash.
func findHolderName(hash [16]byte, owner string, receivers []Receiver) string {
	if storage.Hash16(owner) == hash {
		return owner
	}
	for _, r := range receivers {
		if storage.Hash16(r.Principal()) == hash {
			return r.Principal()
		}
	}
	return ""
}
