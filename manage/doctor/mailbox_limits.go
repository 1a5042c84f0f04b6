package doctor

import (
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
	late := e.Troubles&wire.TroubleTooOld != 0
	if e.Ready > 0 && e.isAtMaxLeased() {
		holders := slices.DeleteFunc(slices.Clone(e.Connections), func(c admin.ConnectionInfo) bool {
			return c.Leases == 0
		})
		e.addCause("max_leased", late, "as many messages are leased as max-leased allows", "%s ready, and %s leased%s",
			formatCount(e.Ready), formatCount(e.Leased), locateReceivers(holders)).
			advise("if more jobs may run at a time: sealmq mailbox set %s max-leased=MORE", e.Name)
	}
	rate := wire.SettingValue{Setting: wire.SettingDeliveryRate, Value: e.setting(wire.SettingDeliveryRate)}
	tooLow := e.Troubles&wire.TroubleRateTooLow != 0
	if rate.Value == 0 || !tooLow && (e.Ready == 0 || !e.UsesWholeRate()) {
		return
	}
	backlog := e.Ready + e.Delayed + e.Ordering().Behind
	f := e.addCause("delivery_rate", late || tooLow, "the delivery rate limits the receivers",
		"at %s, %s waiting message(s) take %s", rate.Text(), formatCount(backlog),
		formatSpan(uint64(schema.DrainTime(backlog, rate.Value).Milliseconds())))
	f.advise("if the receivers may go faster: sealmq mailbox set %s delivery-rate=MORE", e.Name)
	if tooLow {
		f.Evidence += ", so some may expire unread"
		f.Next += ". Otherwise let the messages last longer: sealmq mailbox set " + e.Name + " ttl=TIME --prolong"
	}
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
