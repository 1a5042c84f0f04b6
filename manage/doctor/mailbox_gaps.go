package doctor

import (
	"fmt"
	"time"

	"github.com/sealmq/sealmq/wire"
)

func formatUnixMinutes(unixMinutes uint32) string { return formatTime(int64(unixMinutes) * 60_000) }

// describeHold says which ordering key or strict mailbox a message holds up, and how many messages wait behind it.
func describeHold(k wire.HeldKey) string {
	what := fmt.Sprintf("the key with the hash %x", k.Key)
	if k.Strict {
		what = "the mailbox"
	}
	return fmt.Sprintf("%d holds %s, with %s message(s) waiting", k.Seq, what, formatCount(k.Waiting))
}

// describeDeadlines says what happens to a blocker and to the messages behind it if nobody acts, and when.
func describeDeadlines(b wire.Blocker) string {
	text := "; it expires at " + formatUnixMinutes(b.EndMinutes)
	switch b.Cause {
	case wire.BlockerDead:
		text = "; it is deleted at " + formatUnixMinutes(b.EndMinutes) + ", which leaves a gap"
	case wire.BlockerDelayed:
		text = "; it is due by " + formatUnixMinutes(b.EndMinutes)
	}
	if b.NextSeq == 0 || b.NextMinutes > b.EndMinutes {
		return text
	}
	result := "is deleted"
	if b.NextKept {
		result = "becomes a dead letter"
	}
	return fmt.Sprintf("%s; message %d expires behind it at %s and %s", text, b.NextSeq,
		formatUnixMinutes(b.NextMinutes), result)
}

// explainBlockers adds a finding for each expired or delayed message that holds up its ordering key, and one for all
// returned ones. explainHeldKeys covers dead letters.
func (e *explanation) explainBlockers() {
	var retried []string
	for _, b := range e.Blockers() {
		evidence := "message " + describeHold(b.HeldKey) + describeDeadlines(b)
		switch b.Cause {
		case wire.BlockerExpired:
			e.addCause("held_key", true, "a requeued message is too old, so ordinary receivers refuse it", "%s",
				evidence).
				advise("run its worker with the option expired, or consume it yourself: sealmq recv %s --expired",
					e.Name)
		case wire.BlockerReturned:
			retried = append(retried, evidence)
		case wire.BlockerDelayed:
			e.addCause("order_delay", b.Strict || b.NextSeq != 0 && b.NextMinutes <= b.EndMinutes,
				"messages wait for an earlier one that was sent with a delay", "%s", evidence).
				advise("wait, or delete it: sealmq scheduled cancel %s %d", e.Name, b.Seq)
		}
	}
	if len(retried) == 0 {
		return
	}
	f := e.addCause("order_retry", e.Troubles&wire.TroubleTooOld != 0, "messages wait for the retry of an earlier one",
		"%s", retried[0])
	f.advise("check the receiver's log%s%s", e.adviseOnRetries(), e.adviseDeadLetter())
	if len(retried) > 1 {
		f.Evidence += fmt.Sprintf("; at least %d more key(s) wait likewise", len(retried)-1)
	}
}

// adviseDeadLetter returns further sentences of advice for an SQS FIFO queue that retries a bad message for many hours.
// No command reaches such a message until it is a dead letter, which is safe only if that holds its group.
func (e *explanation) adviseDeadLetter() string {
	attempt := e.Shown.Lease + time.Duration(e.setting(wire.SettingBackOff))*time.Millisecond
	inAnHour := uint64(max(time.Hour/max(attempt, time.Second), 3))
	if !e.HasNoRedrive || e.setting(wire.SettingOnDead) != wire.OnDeadHold ||
		e.setting(wire.SettingFailures) <= 10*inAnHour {
		return ""
	}
	return fmt.Sprintf(". If the message can never succeed, let it become a dead letter, which still holds its group, "+
		"and which you can requeue, or discard and so lose: sealmq mailbox set %s lease-expiry=failure failures=%d. "+
		"After an outage of more than an hour, you must then requeue the first message of each group",
		e.Name, inAnHour)
}

// explainGaps reports that the cluster has removed messages from ordering keys.
func (e *explanation) explainGaps() {
	g := e.Gaps()
	if g.Removed == 0 {
		return
	}
	last := "skipped by an import"
	if g.LastSeq != 0 {
		last = fmt.Sprint("message ", g.LastSeq)
	}
	e.addCause("order_gap", e.Troubles&wire.TroubleOrderGap != 0, "ordered messages were deleted unacknowledged",
		"%s message(s) expired or were dropped while their key had others; the last was %s at %s",
		formatCount(g.Removed), last, formatTime(g.LastMillis)).
		advise("the next message of each such key is marked after_gap. Reconcile those keys with their senders")
}

// explainFullOfHeld reports that messages which no receiver can get use the room of a full mailbox.
func (e *explanation) explainFullOfHeld() {
	var held uint64
	for _, b := range e.Blockers() {
		held += 1 + b.Waiting
	}
	if held > 0 && e.Troubles&wire.TroubleFull != 0 {
		e.addCause("held_room", true, "keys that are held up use room that other messages need",
			"they have %s message(s)", formatCount(held)).advise("free these keys, as their findings describe")
	}
}
