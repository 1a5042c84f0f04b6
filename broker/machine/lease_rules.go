package machine

import (
	"math"

	"github.com/sealmq/sealmq/storage"
)

// LeaseRules selects the rules by which a [Lease] delivers messages.
type LeaseRules uint8

const (
	// RulesNative delivers as SettingRetryOrder says, and settles the messages of a key in their order.
	RulesNative LeaseRules = iota
	// RulesSQS delivers as Amazon SQS does: see pick_lanes.go and order_any.go. The lease also records the time of a
	// message's first receive, and does not round up the mailbox's TTL.
	RulesSQS
	// RulesSQSNamed is RulesSQS for an attempt that the application has named. It can be repeated for repeatMillis, and
	// each repetition restarts the lease.
	RulesSQSNamed
)

const repeatMillis = 5 * minuteMillis

// selectSQSRules makes the command lease by the SQS rules: several messages of a key may be settled in any order,
// except in a strict mailbox. With RulesSQSNamed, the attempt can be repeated for repeatMillis.
func (op *leasing) selectSQSRules(rules LeaseRules) {
	op.sqs = true
	op.lanes = true
	op.receivedAt = op.rows.now
	if op.mailbox.settings.strict { // Its messages cannot be settled in any order.
		op.perKey = 0
	}
	op.lease.AnyOrder = op.perKey > 1
	if rules == RulesSQSNamed {
		op.lease.RepeatUntil = uint32((op.rows.now + repeatMillis) / 1000)
	}
}

// mayRepeat reports whether the command can still repeat the attempt that got a lease.
func (op *leasing) mayRepeat(l *lease) (may bool) {
	if op.lease.RepeatUntil == 0 {
		return true
	}
	op.mailbox.eachSpanOfLease(op.rows, l, func(p *page, s storage.Span) {
		until := p.Leases[s.Ref].RepeatUntil
		// A later time than the command's own is from before the clock was set back.
		may = may || op.rows.now/1000 <= int64(until) && until <= op.lease.RepeatUntil
	})
	return may && op.mailbox.leadsItsKeys(op.rows, l)
}

// restartLease gives the messages of a lease the command's deadline, unless they have a later one.
func (op *leasing) restartLease(l *lease) {
	var extend Extend
	op.mailbox.eachSpanOfLease(op.rows, l, func(p *page, s storage.Span) {
		if p.Leases[s.Ref].DeadlineMillis < op.lease.DeadlineMillis {
			extend.Ranges = append(extend.Ranges, SeqRange{p.seq(s.First), uint32(s.Last-s.First) + 1})
		}
	})
	op.mailbox.extendLease(op.rows, new(Outcome), holder{l.id, l.principal}, &extend, op.lease.DeadlineMillis)
}

// isPastRetention reports whether a message of a span is only alive because the mailbox's TTL was rounded up to a whole
// minute. A message that was delayed, requeued or held up in its key keeps that time.
func (op *leasing) isPastRetention(p *page, span storage.Span, a *storage.Address) bool {
	mb := op.mailbox
	if mb.settings.ttlMillis == math.MaxInt64 || mb.settings.strict {
		return false
	}
	end := a.StoredMillis + mb.settings.ttlMillis
	if end > op.rows.confirmedMillis() || minutesUp(end) != a.NotAfterMinutes {
		return false
	}
	return p.parked == nil || p.parked.wait.SinceMillis <= a.StoredMillis && mb.spanStalledUntil(op.rows, p, span) == 0
}
