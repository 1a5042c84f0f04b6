package doctor

import "time"

// usualClockHold is how long a clock hold lasts if all clocks agree.
const usualClockHold = 5 * time.Minute

// explainClockHold adds a finding if a clock hold keeps back a message that is due, or will be before the hold ends.
func (e *explanation) explainClockHold() {
	if !e.InClockHold || e.Delayed == 0 || e.DueMillis > uint64(usualClockHold.Milliseconds()) {
		return
	}
	e.addCause(timeHeld.ID, true, "a clock hold keeps delayed messages and retries waiting",
		"%s delayed; the cluster's time has jumped forward, as after an outage, and is not confirmed yet",
		formatCount(e.Delayed)).
		advise("wait until the nodes' clocks have agreed for 5 minutes. If they are correct, an operator can end the " +
			"hold now, which deletes the messages that have expired: sealmq clock confirm")
}
