package doctor

import (
	"slices"

	"github.com/sealmq/sealmq/wire"
)

// explainHeldKeys names the ordering keys whose messages wait for a dead letter, each with the command that frees it.
func (e *explanation) explainHeldKeys() {
	order := e.Ordering()
	held, deadlines := order.Held, map[uint64]string{}
	for _, b := range e.Blockers() {
		deadlines[b.Seq] = describeDeadlines(b)
		if b.Strict && b.Cause == wire.BlockerDead { // It also counts if only dead letters are behind it.
			held = []wire.HeldKey{b.HeldKey}
		}
	}
	for _, k := range held {
		summary := "a dead letter holds up its ordering key"
		if k.Strict {
			summary = "a dead letter holds up the strictly ordered mailbox"
		}
		e.addCause("held_key", true, summary, "dead letter %s%s", describeHold(k), deadlines[k.Seq]).
			advise("to retry it: sealmq dead requeue %s %d; to delete it: sealmq dead discard %[1]s %[2]d --yes",
				e.Name,
				k.Seq)
	}
	if more := order.HeldKeys - min(order.HeldKeys, uint64(len(order.Held))); more > 0 {
		e.addCause("held_key", true, "dead letters hold up more ordering keys", "%s more key(s)", formatCount(more)).
			advise("to retry all: sealmq dead requeue %s --all; to deliver the messages behind them: "+
				"sealmq mailbox set %[1]s on-dead=continue", e.Name)
	}
}

// waitsInStrictOrder reports whether the ready messages of a strict mailbox wait for an earlier message, and not for a
// receiver. A receiver that is waiting would have taken them otherwise.
func (e *explanation) waitsInStrictOrder() bool {
	blocked := slices.ContainsFunc(e.Blockers(), func(b wire.Blocker) bool { return b.Cause != wire.BlockerReturned })
	return e.setting(wire.SettingOrder) == wire.OrderStrict && e.Ready > 0 &&
		(blocked || e.Leased > 0 || e.Ordering().HeldKeys > 0 || e.Delayed > 0 && e.Receivers > 0)
}

// explainWaitingInOrder adds a finding about the messages that wait for earlier ones, except those behind a dead
// letter.
func (e *explanation) explainWaitingInOrder() {
	order, late := e.Ordering(), e.Troubles&wire.TroubleTooOld != 0
	waiting := order.Behind
	if e.waitsInStrictOrder() {
		waiting += e.Ready
	}
	for _, k := range order.Held {
		waiting -= min(waiting, k.Waiting)
	}
	if waiting > 0 && order.HeldKeys <= uint64(len(order.Held)) {
		e.addCause("in_order", late, "messages wait for earlier messages, which must be handled first",
			"%s waiting", formatCount(waiting)).
			advise("they follow when those are acknowledged. More workers do not speed up one ordering key")
	}
}
