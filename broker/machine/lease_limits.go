package machine

import (
	"math"
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// SettingMaxLeased and SettingDeliveryRate limit all receivers of a mailbox together. Ordering keys and priorities
// choose which messages are leased, and these limits choose how many.
//
// The rate is a token bucket in one number: the time up to which deliveries have used the rate. It advances with each
// message that is leased, and lags behind the present by at most a burst. Nothing in the log says when the next
// delivery is allowed, so a lease command tells the leader when to wake the receivers.

const (
	nanosPerMilli = 1_000_000
	// burstNanos is how much of an unused rate a mailbox saves up, unless one delivery takes longer.
	burstNanos = 100 * nanosPerMilli
	// paceMillis is the shortest time from a delivery to the next wake, so that high rates are leased in batches.
	paceMillis = 10
)

// deliveryNanos returns the time that one delivery uses of a rate, rounded up, or 0 if there is no rate.
func deliveryNanos(perHour uint64) int64 {
	if perHour == 0 {
		return 0
	}
	return int64((3_600_000*nanosPerMilli-1)/perHour + 1)
}

// LimitsDeliveries reports whether a mailbox has SettingMaxLeased or SettingDeliveryRate.
func LimitsDeliveries(row *storage.Mailbox) bool {
	return slices.ContainsFunc(row.Settings, func(s storage.Setting) bool {
		return s.Value != 0 && (s.Number == SettingMaxLeased || s.Number == SettingDeliveryRate)
	})
}

// DeliversFreely reports whether a mailbox is neither paused nor limited, so that a new message can be leased at once.
func DeliversFreely(row *storage.Mailbox) bool {
	return !Paused(row, PauseReceiving) && !LimitsDeliveries(row)
}

// UsesWholeRate reports whether the receivers of a mailbox keep up with its delivery rate, so that less than a burst of
// it is saved up at a time.
func UsesWholeRate(row *storage.Mailbox, s *storage.MailboxState, nowMillis int64) bool {
	b := bucket{int64(s.Features.PaidNanos), deliveryNanos(SettingsOf(row)[SettingDeliveryRate])}
	return b.paidNanos != 0 && b.paidAt(nowMillis) <= b.paidNanos
}

// countFreePlaces returns how many more messages SettingMaxLeased lets the mailbox lease.
func (mb *mailbox) countFreePlaces() uint64 {
	if limit := mb.settings.maxLeased; limit != 0 {
		return limit - min(limit, mb.counts.leased)
	}
	return math.MaxUint64
}

// bucket is the state of a delivery rate.
type bucket struct{ paidNanos, deliveryNanos int64 }

func (mb *mailbox) bucket() bucket {
	return bucket{int64(mb.features.PaidNanos), mb.settings.deliveryNanos}
}

// paidAt returns paidNanos without what is older than a burst. A time that was set back leaves no debt.
func (b bucket) paidAt(nowMillis int64) int64 {
	now := nowMillis * nanosPerMilli
	return min(max(b.paidNanos, now-max(burstNanos, b.deliveryNanos)), now)
}

// countAllowed returns how many deliveries the rate allows at a time.
func (b bucket) countAllowed(nowMillis int64) uint64 {
	if b.deliveryNanos == 0 {
		return math.MaxUint64
	}
	return uint64((nowMillis*nanosPerMilli - b.paidAt(nowMillis)) / b.deliveryNanos)
}

// payForDeliveries takes the messages that the command has leased from the rate. If further ones are ready, it limits
// the outcome's count to those that the rate allows, and says when to wake the receivers for more. It does not if this
// receiver has only lacked their keys, because the leader would then wake it again and again.
func (op *leasing) payForDeliveries() {
	mb, o, now := op.mailbox, op.outcome, op.rows.now
	b := mb.bucket()
	if op.leased > 0 || b.paidNanos > now*nanosPerMilli {
		b.paidNanos = b.paidAt(now) + int64(op.leased)*b.deliveryNanos
		mb.features.PaidNanos = uint64(b.paidNanos)
		mb.dirty = true
	}
	ready, allowed := o.Ready, b.countAllowed(now)
	o.Ready = min(ready, allowed)
	if ready > 0 && (op.leased > 0 || allowed == 0) {
		at := (b.paidAt(now)+b.deliveryNanos-1)/nanosPerMilli + 1
		if op.leased > 0 {
			at = max(at, now+paceMillis)
		}
		o.Pace = Pace{AtMillis: at, Messages: uint32(min(ready, b.countAllowed(at))), Exhausted: allowed == 0}
	}
}

// Pace says when the receivers of a mailbox with a delivery rate are to be woken. The zero value means never.
type Pace struct {
	AtMillis  int64  // in replicated time
	Messages  uint32 // how many can be leased then
	Exhausted bool   // none can be leased now
}
