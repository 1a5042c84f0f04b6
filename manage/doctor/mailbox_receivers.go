package doctor

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/sealmq/sealmq/client/admin"
)

// namedFromFailures is the number of failures in a row from which a receiver is named.
const namedFromFailures = 3

// explainUnhealthyReceivers names the receivers that keep failing, are silent, or are occupied by a suspect.
func (e *explanation) explainUnhealthyReceivers() {
	var failing, silent, isolating []admin.ConnectionInfo
	for _, c := range e.Connections {
		switch {
		case c.Receiver.Silent:
			silent = append(silent, c)
		case c.Receiver.Isolating:
			isolating = append(isolating, c)
		case c.Receiver.Failures >= namedFromFailures:
			failing = append(failing, c)
		}
	}
	slices.SortStableFunc(failing, func(a, b admin.ConnectionInfo) int {
		return cmp.Compare(b.Receiver.Failures, a.Receiver.Failures)
	})
	if len(failing) > 0 {
		e.addCause("receiver_failing", true, "a receiver keeps failing", "%s failures without an acknowledgement%s",
			formatCount(failing[0].Receiver.Failures), locateReceivers(failing)).
			advise("check its log. If other receivers handle the same messages, repair or stop it")
	}
	if len(silent) > 0 {
		e.addCause("receiver_silent", true, "a receiver is frozen or cut off, and gets no new messages",
			"no answer to a ping%s", locateReceivers(silent)).
			advise("check its process and its network. Its messages are redelivered when their leases expire")
	}
	if len(isolating) > 0 {
		e.addCause("suspects", false, "a worker handles a suspected poison message alone",
			"its other handlers wait%s", locateReceivers(isolating)).
			advise("find out why workers have crashed. This one continues when the suspects are cleared")
	}
}

// locateReceivers returns the end of a sentence, which says where the first of some receivers runs. The instance is
// quoted, so that a client cannot pass its own words off as advice.
func locateReceivers(all []admin.ConnectionInfo) string {
	if len(all) == 0 {
		return ""
	}
	first := all[0]
	text := ": " + first.Principal
	if first.Instance != "" {
		text += fmt.Sprintf(" on %q", first.Instance)
	}
	if first.Address != "" {
		text += " at " + first.Address
	}
	if more := len(all) - 1; more > 0 {
		text += fmt.Sprintf(", and %d more", more)
	}
	return text
}

// hasOnlySilentReceivers reports whether the mailbox has receivers, and none of them answers pings.
func (m *Mailbox) hasOnlySilentReceivers() bool {
	answers := func(c admin.ConnectionInfo) bool { return !c.Receiver.Silent }
	return len(m.Connections) > 0 && !slices.ContainsFunc(m.Connections, answers)
}
