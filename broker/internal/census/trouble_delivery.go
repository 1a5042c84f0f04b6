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

// findDeliveryTroubles returns whether a mailbox's deliveries all fail, and whether its rate is too low for its
// backlog. c must have the counts and the longest wait.
func (g *mailGroup) findDeliveryTroubles(mb *storage.Mailbox, c *wire.MailboxCondition, now int64) (t wire.Troubles) {
	settings, f := machine.SettingsOf(mb), g.FindFailures(mb)
	recent := millisBetween(f.lastMillis, now) < failuresMillis+settings[machine.SettingBackOffMost]
	until := now
	if c.Leased > 0 { // A job that is running may yet succeed.
		until = f.lastMillis
	}
	if f.count >= failingFrom && until-f.firstMillis > failingMillis && recent && c.Seq != 0 &&
		!machine.Paused(mb, machine.PauseReceiving) {
		t |= wire.TroubleFailing
	}
	ttl, waited := schema.DurationOf(settings[machine.SettingLife]), schema.DurationOf(c.WaitedMillis)
	if schema.OutlastsTTL(c.Ready+c.Delayed+c.Ordering().Behind, settings[machine.SettingDeliveryRate], ttl, waited) {
		t |= wire.TroubleRateTooLow
	}
	return t
}

// isBoundByRate reports whether a mailbox's delivery rate limits its receivers, and not their own speed.
func (g *mailGroup) isBoundByRate(mb *storage.Mailbox, s *storage.MailboxState) bool {
	return machine.UsesWholeRate(mb, s, g.NowMillis()) &&
		(s.Leased == 0 || slices.ContainsFunc(g.ListReceivers(mb), Receiver.HasCredit))
}
