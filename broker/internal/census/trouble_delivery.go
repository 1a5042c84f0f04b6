package census

import (
	"slices"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

const (
	// A mailbox is failing once failingFrom deliveries have failed, and failingMillis have passed since the first.
	failingFrom   = 2
	failingMillis = 60_000
	// failuresMillis is how long failures count without a further one, in addition to the mailbox's longest backoff.
	failuresMillis = 600_000
)

// Failures counts the deliveries of a mailbox that were rejected, or whose leases have expired.
type Failures struct {
	count                   uint64
	firstMillis, lastMillis int64
}

// Add counts n failures at a time. If the time was set back, the count begins anew.
func (f *Failures) Add(n uint32, nowMillis int64) {
	if f.count == 0 || nowMillis < f.lastMillis {
		*f = Failures{firstMillis: nowMillis}
	}
	f.count += uint64(n)
	f.lastMillis = nowMillis
}

// isFailing reports whether all deliveries of a mailbox fail. c must have the counts and the oldest message.
func (g *mailGroup) isFailing(mb *storage.Mailbox, c *wire.MailboxCondition, now int64) bool {
	settings, f := machine.SettingsOf(mb), g.FindFailures(mb)
	recent := millisBetween(f.lastMillis, now) < failuresMillis+settings[machine.SettingBackOffMost]
	until := now
	if c.Leased > 0 { // A job that is running may yet succeed.
		until = f.lastMillis
	}
	return f.count >= failingFrom && until-f.firstMillis > failingMillis && recent && c.Seq != 0 &&
		!machine.Paused(mb, machine.PauseReceiving)
}

// IsRateTooLow reports whether a mailbox has [wire.TroubleRateTooLow]. rows must be a snapshot.
func IsRateTooLow(rows storage.Reader, mb *storage.Mailbox, nowMillis int64) (bool, error) {
	if machine.SettingsOf(mb)[machine.SettingDeliveryRate] == 0 {
		return false, nil
	}
	s, err := rows.MailboxState(mb.Number)
	if err != nil {
		return false, err
	}
	front, err := rows.Front(mb.Number, &s)
	return outlastsFront(mb, &s, &front, nowMillis), err
}

// outlastsFront reports whether messages of a mailbox expire before its delivery rate lets them be delivered.
//
// The oldest message stands for all that are due. Delayed messages compete with none of those, and may be spread over
// days. They count only if they could not all be delivered within the mailbox's TTL, even from the next due time on.
func outlastsFront(mb *storage.Mailbox, s *storage.MailboxState, front *storage.Front, nowMillis int64) bool {
	settings := machine.SettingsOf(mb)
	rate := settings[machine.SettingDeliveryRate]
	outlasts := func(messages uint64, fromMillis, untilMillis int64) bool {
		// Expiry times are whole minutes, and a message that has expired can stay for a while.
		return rate != 0 && messages > 1 &&
			schema.DrainTime(messages-1, rate).Milliseconds() > max(untilMillis-fromMillis, 60_000)
	}
	due, later := s.Ready()+s.Parked.Behind, s.Delayed
	if front.DueIsScheduled {
		due, later = s.Ready(), s.Delayed+s.Parked.Behind
	}
	oldestEnd := int64(front.Oldest.NotAfterMinutes) * 60_000
	lastEnd := max(int64(front.DueNotAfterMinutes)*60_000, nowMillis+int64(settings[machine.SettingLife]))
	return oldestEnd != 0 && outlasts(due, nowMillis, oldestEnd) ||
		outlasts(later, max(front.DueMillis, nowMillis), lastEnd)
}

// isBoundByRate reports whether a mailbox's delivery rate limits its receivers, and not their own speed.
func (g *mailGroup) isBoundByRate(mb *storage.Mailbox, s *storage.MailboxState) bool {
	return machine.UsesWholeRate(mb, s, g.NowMillis()) &&
		(s.Leased == 0 || slices.ContainsFunc(g.ListReceivers(mb), Receiver.HasCredit))
}
