package world

import "time"

// These are from docs/reference/limits.md.
const (
	// HoldAbove is the size above which a forward jump of the cluster's time starts a clock hold.
	HoldAbove = 5 * time.Minute
	// HoldFor is how long all clocks must agree before a hold ends.
	HoldFor = 5 * time.Minute
)

const (
	// slewPart says that a node's time runs at most 1/slewPart faster or slower than its monotonic clock.
	slewPart = 8
	// skewSlack is how far one wrong clock can move the cluster's time in either direction. Nodes tolerate a difference
	// of 5 seconds, and a node that hears only one other node slews towards a correction that may be out of date.
	skewSlack = 20 * time.Second
)

// Skew bounds how wrong the cluster's time may have been. All durations are zero if no clock was wrong and no
// commit was slow.
type Skew struct {
	// Behind and Ahead apply to whatever starts: timestamps, TTLs, delays and leases.
	Behind, Ahead time.Duration
	// Expiry is how far ahead the time may have been that expires messages and makes them due. Unlike Ahead, it omits
	// the jumps that docs/reference/cluster.md promises to hold.
	Expiry time.Duration
	// Held is true if a clock hold may have been in force.
	Held bool
}

// skewPeriod is a skew that may last until a time, or that still lasts if until is zero.
type skewPeriod struct {
	Skew
	until time.Time
}

// Skew returns bounds for the period from since until now.
func (w *World) Skew(since time.Time) (s Skew) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.skews {
		if p.until.IsZero() || !p.until.Before(since) {
			s = Skew{max(s.Behind, p.Behind), max(s.Ahead, p.Ahead), max(s.Expiry, p.Expiry), s.Held || p.Held}
		}
	}
	return s
}

// noteSkew records that a skew begins. end says for how much longer its effects may last.
func (w *World) noteSkew(s Skew) (end func(lingers time.Duration)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	at := len(w.skews)
	w.skews = append(w.skews, skewPeriod{Skew: s})
	return func(lingers time.Duration) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.skews[at].until = time.Now().Add(lingers)
	}
}

// noteSlowCommits records that each step of a commit can take as long as step. A log entry gets its time when its
// first command arrives, and collects further commands until earlier entries have committed. The leases and delays of
// those commands therefore start in the past.
func (w *World) noteSlowCommits(step time.Duration) (end func()) {
	const stepsOfQueuedCommits = 8
	backdated := stepsOfQueuedCommits * step
	ended := w.noteSkew(Skew{Behind: backdated})
	return func() { ended(backdated) }
}

// SetClocks sets the wall clocks of nodes ahead of the true time, or behind it if ahead is negative, until correct is
// called. Calls must not overlap, and the clocks must be corrected within [HoldFor].
func (w *World) SetClocks(ahead time.Duration, nodes ...*Node) (correct func()) {
	slack := min(ahead.Abs(), skewSlack)
	s := Skew{Behind: max(slack, -ahead), Ahead: slack, Expiry: slack, Held: ahead.Abs() > HoldAbove}
	// A single clock that is ahead never wins, because of two clocks the earlier one counts. But a single voter
	// need not hear another clock.
	if ahead > 0 && (len(nodes) > 1 || !w.redundant.Load()) {
		if s.Ahead = ahead; !s.Held {
			s.Expiry = ahead
		}
	}
	end := w.noteSkew(s)
	set := func(to time.Duration) {
		w.Logf("the clocks of %v are off by %v", nodes, to)
		for _, n := range nodes {
			n.clockAhead.Store(int64(to))
		}
	}
	set(ahead)
	return func() {
		set(0)
		lingers := time.Minute + slewPart*min(ahead.Abs(), HoldAbove)
		if s.Held {
			lingers = time.Minute + slewPart*slack + HoldFor
		}
		end(lingers)
	}
}
