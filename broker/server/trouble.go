package server

import (
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/broker/internal/names"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// The condition of a mailbox is worked out when somebody asks: from its rows, from its last ack, from the receivers
// that wait here, and from what was seen when somebody asked before.

// deadGrowsMillis is how long a mailbox is in trouble after a message has died.
const deadGrowsMillis = 3_600_000

// assessMailbox returns the condition of a mailbox: its counts, its oldest waiting message and its troubles. rows must
// be the snapshot that its state is from.
func (g *mailGroup) assessMailbox(rows storage.Reader, mb *storage.Mailbox, s *storage.MailboxState, now int64,
	owners *names.Check,
) (wire.MailboxCondition, error) {
	c := wire.MailboxCondition{
		Name: mb.Name, Ready: s.Ready(), Leased: s.Leased, Delayed: s.Delayed, Dead: s.Dead, Bytes: s.Bytes,
	}
	front, err := rows.Front(mb.Number, s)
	if err != nil {
		return c, err
	}
	receivers := g.patterns.matchingReceivers(mb)
	g.waits.forEachOf(mb.ID, func(r *receiver) { receivers = append(receivers, r) })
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

	seen := g.server.sightings.observe(mb.ID, s, front.Undated.Seq, now, attended || s.Parked.Any())
	seen.addLastAck(g.lastAcks.find(mb, now), now)
	oldest := front.Oldest
	if front.Undated.Seq != 0 && (oldest.Seq == 0 || seen.undatedSince < oldest.SinceMillis) {
		oldest = front.Undated
		oldest.SinceMillis = seen.undatedSince
	}
	c.QuietMillis, c.DueMillis = millisBetween(seen.quietSince, now), millisBetween(now, front.DueMillis)
	if oldest.Seq != 0 {
		c.Seq, c.WaitedMillis = g.server.numbers.toClient(oldest.Seq), millisBetween(oldest.SinceMillis, now)
		c.Attempts, c.Failures = uint64(oldest.Attempts), uint64(oldest.Failures)
		c.HeldMillis = millisBetween(now, oldest.Lease.DeadlineMillis)
		if c.HeldMillis > 0 {
			c.Holder = holderName(oldest.Lease.Principal, mb.Owner, receivers)
		}
	}

	settings, paused := machine.SettingsOf(mb), machine.Paused(mb, machine.PauseReceiving)
	target, handedBack := settings[machine.SettingTargetAge], false
	if back := front.HandedBack; back.Seq != 0 {
		waited := millisBetween(back.SinceMillis, now)
		c.SetHandedBack(g.server.numbers.toClient(back.Seq), waited, uint64(back.Attempts))
		handedBack = waited > target && !paused
	}
	if c.WaitedMillis > target {
		switch {
		case paused, blocked, handedBack && c.Ready+c.Leased == 0: // receivers have nothing that they could acknowledge
		case c.Keyless > 0:
			c.Troubles = wire.TroubleNoKey
		case attended && c.QuietMillis > target:
			c.Troubles = wire.TroubleNoProgress
		case !attended && millisBetween(seen.ackedAfter, now) > target: // else one comes and goes
			c.Troubles = wire.TroubleNoReceiver
		}
		c.Troubles |= wire.TroubleTooOld
		if handedBack {
			c.Troubles |= wire.TroubleHandedBack
		}
	}
	g.addGaps(&c, s, now)
	if order.HeldKeys > 0 || refused {
		c.Troubles |= wire.TroubleHeldKey
	}
	if isMailboxFull(settings[:], s) {
		c.Troubles |= wire.TroubleFull
	}
	g.server.storageQuotas.FlagReached(&c, mb)
	if s.Dead > 0 && millisBetween(max(front.DiedMillis, seen.diedAfter), now) < deadGrowsMillis {
		c.Troubles |= wire.TroubleDeadGrowing
	}
	sending, err := setupTroubles(rows, mb, s, now, owners)
	c.Troubles |= sending
	return c, err
}

// assessForSurvey returns the condition of a mailbox during a scan of many. If the mailbox has no live messages, it
// checks only its setup, its gaps, and the quota if the mailbox uses some of it.
func (g *mailGroup) assessForSurvey(rows storage.Reader, mb *storage.Mailbox, s *storage.MailboxState, now int64,
	owners *names.Check,
) (c wire.MailboxCondition, err error) {
	if !s.OnlyRetained() {
		return g.assessMailbox(rows, mb, s, now, owners)
	}
	c.Name = mb.Name
	c.Troubles, err = setupTroubles(rows, mb, s, now, owners)
	if s.Bytes > 0 {
		c.Bytes = s.Bytes
		g.server.storageQuotas.FlagReached(&c, mb)
	}
	g.addGaps(&c, s, now)
	return c, err
}

// firstKeysMillis is how long an owner may take to publish the first keys of a mailbox.
const firstKeysMillis = 3_600_000

// setupTroubles returns the troubles that stop sends to a mailbox regardless of space, or soon will: missing or
// expiring keys, a pause, and missing or expiring signatures.
func setupTroubles(rows storage.Reader, mb *storage.Mailbox, s *storage.MailboxState, now int64, owners *names.Check,
) (wire.Troubles, error) {
	troubles, err := keysTrouble(rows, mb, now)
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

// keysEndingMillis is how long before their expiry keys are a trouble. Owners renew keys with 15 days left.
const keysEndingMillis = 10 * 24 * 60 * 60_000

// keysEndingBefore returns the Unix minute before which keys expire soon.
func keysEndingBefore(nowMillis int64) uint32 { return uint32((nowMillis + keysEndingMillis) / 60_000) }

// keysTrouble returns [wire.TroubleKeysEnding] if the keys of a mailbox expire soon, or are not valid yet. It verifies
// nothing.
func keysTrouble(rows storage.Reader, mb *storage.Mailbox, now int64) (wire.Troubles, error) {
	until, err := keysUntil(rows, mb)
	if until == 0 || until >= keysEndingBefore(now) && mb.KeysUntil <= latestExpiry(now) {
		return 0, err
	}
	return wire.TroubleKeysEnding, nil
}

// keysUntil returns the Unix minute at which the keys of a mailbox expire, or 0 if that is unknown.
func keysUntil(rows storage.Reader, mb *storage.Mailbox) (uint32, error) {
	until := mb.KeysUntil
	if until == 0 && mb.KeyVersion > 0 {
		record, err := rows.KeyRecord(mb.Number, mb.KeyVersion)
		if err != nil && !errors.Is(err, storage.ErrNotFound) {
			return 0, err
		}
		until = lineage.RecordExpiry(record)
	}
	if e, ok := lineage.ParseExtension(mb.Extension); ok && e.Record == mb.KeyHash {
		until = max(until, e.Until)
	}
	return until, nil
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
func countKeyless(mb *storage.Mailbox, s *storage.MailboxState, receivers []*receiver) (n uint64) {
	for _, e := range s.Epochs {
		if e.Epoch == wire.ReceiptEpoch && machine.AcceptsReceipts(mb) {
			continue // The cluster's receipts need no key.
		}
		opens := func(r *receiver) bool {
			r.mu.Lock()
			defer r.mu.Unlock()
			return containsEpoch(r.epochs, e.Epoch)
		}
		if len(receivers) > 0 && !slices.ContainsFunc(receivers, opens) {
			n += e.Ready
		}
	}
	return n
}

// holderName returns the principal with a hash, if it is the mailbox's owner or one of its receivers, and otherwise "".
// A lease stores only the hash.
func holderName(hash [16]byte, owner string, receivers []*receiver) string {
	if storage.Hash16(owner) == hash {
		return owner
	}
	for _, r := range receivers {
		if storage.Hash16(r.conn.principal) == hash {
			return r.conn.principal
		}
	}
	return ""
}

// sighting is what was seen of a mailbox, and when that changed, in unix milliseconds.
type sighting struct {
	acked, dead, undated uint64

	at                       int64
	quietSince, undatedSince int64 // the first look that saw acked, and undated, as they are
	ackedAfter, diedAfter    int64 // the last look before acked, and dead, grew
}

// addLastAck makes the times of acks independent of earlier looks. Those still count if the leader has forgotten the
// last ack, or if the clock was set back since.
func (s *sighting) addLastAck(last wire.LastAck, now int64) {
	s.quietSince = min(s.quietSince, last.Millis)
	if last.Seen && last.Millis <= now {
		s.ackedAfter = max(s.ackedAfter, last.Millis)
	}
}

const (
	// sightingsKept bounds how many mailboxes a node remembers. The others are always seen for the first time.
	sightingsKept = 1 << 15
	// sightingMillis is how long a mailbox that is not seen any more keeps its place from others.
	sightingMillis = 3_600_000
)

// sightings remembers mailboxes from one look to the next.
type sightings struct {
	mu     sync.Mutex
	by     map[[16]byte]sighting
	tidied int64
}

// observe records the state of a mailbox, and returns the times of its last changes that follow from this and earlier
// observations. Half of all places are kept for mailboxes that are active, because most troubles of the others show at
// first sight.
func (all *sightings) observe(id [16]byte, s *storage.MailboxState, undated uint64, now int64, active bool) sighting {
	acked := s.Next - s.Waiting() + s.Features.Retained.Messages - s.Ended.Expired - s.Ended.Dropped
	all.mu.Lock()
	defer all.mu.Unlock()
	seen, known := all.by[id]
	if now < seen.at {
		return seen // a long survey has older rows than somebody else had meanwhile
	}
	if !known || acked != seen.acked {
		seen.quietSince, seen.ackedAfter = now, seen.at
	}
	if undated != seen.undated {
		seen.undatedSince = now
	}
	if s.Dead > seen.dead {
		seen.diedAfter = seen.at
	}
	seen.acked, seen.dead, seen.undated, seen.at = acked, s.Dead, undated, now
	if len(all.by) >= sightingsKept/2 && now-all.tidied > sightingMillis/10 {
		all.tidied = now
		maps.DeleteFunc(all.by, func(_ [16]byte, s sighting) bool { return now-s.at > sightingMillis })
	}
	if all.by == nil {
		all.by = map[[16]byte]sighting{}
	}
	if known || len(all.by) < sightingsKept/2 || active && len(all.by) < sightingsKept {
		all.by[id] = seen
	}
	return seen
}
