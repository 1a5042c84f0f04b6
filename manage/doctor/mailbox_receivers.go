package doctor

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/wire"
)

const (
	// namedFromFailures is the number of failures in a row from which a receiver is named.
	namedFromFailures = 3
	// sparedFromFailures replaces it while the rejects of a worker are spared, which begins at that number.
	sparedFromFailures = 2
	// stuckMillis is how long a worker holds its messages without getting others before it is named.
	stuckMillis = 30_000

	adviceOnHangs = "restart it with a time limit for its jobs, which is --hard-time-limit for sealmq work, " +
		"TimeLimit in Go, timeLimit in Node.js, and time_limit in Python and HTTP"
)

// selectReceivers returns the connections that answer pings and have at least some rank, the highest first.
func (m *Mailbox) selectReceivers(rank func(wire.ReceiverState) uint64, from uint64) (all []admin.ConnectionInfo) {
	for _, c := range m.Connections {
		if !c.Receiver.Silent && rank(c.Receiver) >= from {
			all = append(all, c)
		}
	}
	slices.SortStableFunc(all, func(a, b admin.ConnectionInfo) int {
		return cmp.Compare(rank(b.Receiver), rank(a.Receiver))
	})
	return all
}

// sparesWorker reports whether the rejects of some worker do not count, because another one seems healthier.
func (m *Mailbox) sparesWorker() bool {
	return slices.ContainsFunc(m.Connections, func(c admin.ConnectionInfo) bool { return c.Receiver.Spared })
}

// explainWorkers names the workers that hold up messages, and those that keep failing. A bad job is spared beside any
// long one, so the failing worker comes first then.
func (e *explanation) explainWorkers() {
	isWaiting := e.explainWaitsToIsolate()
	if e.sparesWorker() {
		e.explainFailingReceivers()
	}
	if !isWaiting {
		e.explainStuckWorkers()
	}
	if !e.sparesWorker() {
		e.explainFailingReceivers()
	}
}

// selectHolders returns the workers that have got no messages for some time and still hold some, the longest first.
func (e *explanation) selectHolders(forMillis uint64) []admin.ConnectionInfo {
	if e.setting(wire.SettingPause)&wire.PauseReceiving != 0 {
		return nil
	}
	return e.selectReceivers(func(s wire.ReceiverState) uint64 { return s.HoldingMillis }, forMillis)
}

// explainWaitsToIsolate names the workers that start no job because of a suspect, and reports whether there are any.
func (e *explanation) explainWaitsToIsolate() bool {
	waiting := slices.DeleteFunc(e.selectHolders(1), func(c admin.ConnectionInfo) bool {
		return !c.Receiver.HasSuspect || c.Receiver.Isolating
	})
	if len(waiting) == 0 {
		return false
	}
	e.addLongJobs("suspect_waits", waiting[0].Receiver.HoldingMillis >= stuckMillis,
		"a worker waits for its jobs to end, to handle a suspect alone", waiting)
	return true
}

// explainStuckWorkers names the workers whose jobs do not end, if that affects other messages. Nodes cannot tell a job
// that hangs from a long one.
func (e *explanation) explainStuckWorkers() {
	stuck, late := e.selectHolders(stuckMillis), e.Troubles&wire.TroubleTooOld != 0
	switch {
	case len(stuck) == 0:
	case e.sparesWorker():
		e.addLongJobs("receiver_stuck", late, "a worker finishes no job, and seems healthier than a failing one", stuck)
	case e.Ready+e.Ordering().Behind > 0 && !e.UsesWholeRate():
		e.addLongJobs("receiver_stuck", late, "a worker's jobs do not end, and other messages wait", stuck)
	}
}

// addLongJobs adds a finding about workers whose jobs are long or hang.
func (e *explanation) addLongJobs(id string, troubles bool, summary string, workers []admin.ConnectionInfo) {
	e.addCause(id, troubles, summary, "its jobs have run for at least %s%s",
		formatSpan(workers[0].Receiver.HoldingMillis), locateReceivers(workers)).
		advise("if they hang, %s. A restart alone repeats them%s", adviceOnHangs, e.adviseTurns())
}

// explainFailingReceivers names the receivers that keep failing.
func (e *explanation) explainFailingReceivers() {
	from := uint64(namedFromFailures)
	if e.sparesWorker() {
		from = sparedFromFailures
	}
	failing := e.selectReceivers(func(s wire.ReceiverState) uint64 { return s.Failures }, from)
	if len(failing) == 0 {
		return
	}
	f := e.addCause("receiver_failing", true, "a receiver keeps failing", "%s failures without an acknowledgement%s",
		formatCount(failing[0].Receiver.Failures), locateReceivers(failing))
	f.advise("check its log. If other receivers handle the same messages, repair or stop it%s", e.adviseOnRetries())
	if !e.sparesWorker() {
		return
	}
	f.Evidence += "; its rejects of late tries do not count while a healthier worker subscribes, so a bad job " +
		"can be retried until its TTL ends"
	if seq, _, attempts := e.HandedBack(); seq != 0 {
		f.Evidence += fmt.Sprintf("; message %d has had %s deliveries", seq, formatCount(attempts))
		f.Next = fmt.Sprintf("as %s, read the job's last error: sealmq peek %s %d. If the worker is at fault, %s",
			e.Shown.Owner, e.Name, seq, f.Next)
	}
}

// explainIdledReceivers names the receivers that get no messages, because they are silent or occupied by a suspect.
func (e *explanation) explainIdledReceivers() {
	var silent, isolating []admin.ConnectionInfo
	for _, c := range e.Connections {
		switch {
		case c.Receiver.Silent:
			silent = append(silent, c)
		case c.Receiver.Isolating:
			isolating = append(isolating, c)
		}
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
