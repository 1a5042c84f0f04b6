package doctor

import (
	"cmp"
	"slices"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/wire"
)

// isAtMaxLeased reports whether as many messages are leased as the mailbox's own limit allows.
func (e *explanation) isAtMaxLeased() bool {
	limit := e.setting(wire.SettingMaxLeased)
	return limit != 0 && e.Leased >= limit
}

// explainDeliveryLimits adds a finding for each limit of the mailbox that keeps ready messages waiting.
func (e *explanation) explainDeliveryLimits() {
	e.explainMaxLeased()
	e.explainDeliveryRate()
}

func (e *explanation) explainMaxLeased() {
	if e.Ready == 0 || !e.isAtMaxLeased() {
		return
	}
	holders := slices.DeleteFunc(slices.Clone(e.Connections), func(c admin.ConnectionInfo) bool {
		return c.Leases == 0
	})
	f := e.addCause("max_leased", e.Troubles&wire.TroubleTooOld != 0,
		"as many messages are leased as max-leased allows", "%s ready, and %s leased%s",
		formatCount(e.Ready), formatCount(e.Leased), locateReceivers(holders))
	isWorker := func(c admin.ConnectionInfo) bool { return c.Receiver.HoldingMillis > 0 }
	if len(holders) == 0 || slices.ContainsFunc(holders, isWorker) {
		f.Next = e.adviseOnLimit("if more jobs may run at a time: sealmq mailbox set " + e.Name + " max-leased=MORE")
		return
	}
	f.Evidence += "; no worker holds them, so their jobs may have failed"
	f.advise("check the receiver's log. An SQS consumer keeps the place of a failed message until its visibility "+
		"timeout ends, so limit such consumers by a rate instead: sealmq mailbox set %s max-leased=none "+
		"delivery-rate=RATE. If no job fails, and more may run at a time, raise max-leased", e.Name)
}

func (e *explanation) explainDeliveryRate() {
	rate := wire.SettingValue{Setting: wire.SettingDeliveryRate, Value: e.setting(wire.SettingDeliveryRate)}
	tooLow := e.Troubles&wire.TroubleRateTooLow != 0
	if rate.Value == 0 || !tooLow && (e.Ready == 0 || !e.UsesWholeRate()) {
		return
	}
	backlog := e.Ready + e.Delayed + e.Ordering().Behind
	f := e.addCause("delivery_rate", e.Troubles&wire.TroubleTooOld != 0 || tooLow,
		"the delivery rate limits the receivers", "at %s, %s waiting message(s) take %s", rate.Text(),
		formatCount(backlog), formatSpan(uint64(schema.DrainTime(backlog, rate.Value).Milliseconds())))
	f.Next = e.adviseOnLimit("if the receivers may go faster: sealmq mailbox set " + e.Name + " delivery-rate=MORE")
	if e.hasRetries() {
		f.Evidence += " without their retries"
	}
	if tooLow {
		f.Evidence += ", so some may expire unread"
		f.Next += ". To let the messages last longer: sealmq mailbox set " + e.Name + " ttl=TIME --prolong"
	}
}

// hasRetries reports whether a waiting message is known to have come back from a receiver.
func (e *explanation) hasRetries() bool {
	handedBack, _, _ := e.HandedBack()
	return handedBack != 0 || e.Attempts > 1 || e.Attempts == 1 && e.HeldMillis == 0
}

// adviseOnLimit returns the advice for a limit that is reached. A limit protects something, so raising it is no cure
// for retries that use it up.
func (e *explanation) adviseOnLimit(raise string) string {
	if !e.hasRetries() {
		return raise
	}
	const look = "retries count towards the limit, so check the receiver's log"
	return look + cmp.Or(e.adviseTurns(), ". If they are few, and "+raise)
}

// adviseTurns returns further sentences of advice if messages that keep coming back can starve the ready ones.
func (e *explanation) adviseTurns() string {
	if e.Ready == 0 || e.setting(wire.SettingRetryOrder) == wire.RetryOrderTurns ||
		e.setting(wire.SettingOrder) == wire.OrderStrict {
		return ""
	}
	return ". A message that comes back goes first. To let the others pass: sealmq mailbox set " + e.Name +
		" retry-order=turns"
}

// adviseOnRetries returns further sentences of advice for a finding about messages that fail or are postponed.
func (e *explanation) adviseOnRetries() string {
	advice := e.adviseTurns()
	if e.Delayed > 0 {
		advice += ". When the cause is gone, end the delays: sealmq mailbox retry " + e.Name + " --all"
	}
	return advice
}
