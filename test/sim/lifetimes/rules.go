// Package lifetimes decides for how long a message must stay in its mailbox, open for its owner, and keep its place in
// an ordering key, while the settings, keys and names around it change and expire.
//
// It is written from the documentation, and must import none of the product. Unlike package model, it needs a history
// in which calls do not overlap and every outcome is known. It is not safe for concurrent use.
package lifetimes

import (
	"fmt"
	"time"
)

// A Rule is a promise of docs/concepts/guarantees.md.
type Rule string

// The rules.
const (
	Stays      Rule = "a message stays until it expires or a limit removes it"
	Leaves     Rule = "a message that has left does not return"
	Expires    Rule = "a waiting message has the expiry time of its send, or of a prolongation"
	Opens      Rule = "a message opens for its owner"
	Arrives    Rule = "a message that is due is delivered"
	Lives      Rule = "a message becomes a dead letter only for a reason"
	Receipted  Rule = "a receipt lasts for the TTL of its mailbox"
	Serves     Rule = "a mailbox serves clients whose clocks are right"
	Refuses    Rule = "a quota or a missing title stops sends"
	GivesWay   Rule = "retained messages give way to a send"
	Dated      Rule = "no key record is dated in the future"
	Signed     Rule = "only the mail of a current sender is shown as signed"
	Consented  Rule = "the mail of a distrusted key opens only with consent"
	Ordered    Rule = "the messages of a key are delivered in order"
	KeepsPlace Rule = "a message that expires behind a failed one becomes a dead letter"
	Resumes    Rule = "a key resumes when its failed message has run out"
	TellsGap   Rule = "the delivery after a gap says so"
	Replays    Rule = "a replay reports every gap"
	StaysOpen  Rule = "a quiet mailbox stays open"
	Works      Rule = "a worker that has its owner's key gets its jobs"
	Recovers   Rule = "the mail of a replaced identity opens with its former key"
	Genuine    Rule = "genuine mail is not reported as forged"
	StaysDead  Rule = "a stolen key stays dead"
	Explained  Rule = "a client is told why its mail has stopped, and is not alarmed otherwise"
)

// A Case is a situation in which a rule has something to decide.
type Case string

// The cases.
const (
	OpenedOld       Case = "message opened after more than a month"
	OpenedDead      Case = "dead letter opened"
	OpenedRetained  Case = "retained message opened"
	OpenedBeyond    Case = "message opened beyond a TTL that was shortened"
	OpenedDeparted  Case = "message of an expired or erased sender opened"
	OpenedFormer    Case = "message of a replaced key opened"
	OpenedAllowed   Case = "message of a blocked key opened with consent"
	OpenedRecovered Case = "message of a replaced owner opened with its former key"
	DiedInPlace     Case = "message that expired behind a failed one kept"
	Skipped         Case = "dead letter skipped after a gap"
	GapTold         Case = "gap in an ordering key reported"
	ReplayStopped   Case = "gap in a replay reported"
	Prolonged       Case = "waiting message prolonged"
	GaveWay         Case = "retained message gave way"
)

// Cases lists all cases.
var Cases = []Case{OpenedOld, OpenedDead, OpenedRetained, OpenedBeyond, OpenedDeparted, OpenedFormer, OpenedAllowed,
	OpenedRecovered, DiedInPlace, Skipped, GapTold, ReplayStopped, Prolonged, GaveWay}

// A Violation is an observation that breaks a rule.
type Violation struct {
	Rule   Rule
	Detail string
}

func (v Violation) Error() string { return fmt.Sprintf("violation of %q: %s", v.Rule, v.Detail) }

// A Checker receives the findings about all mailboxes. A violation does not end the checks.
type Checker struct {
	Now         func() time.Time // the true time
	OnViolation func(Violation)
	OnCase      func(Case)
}

// Reportf reports a violation.
func (c *Checker) Reportf(rule Rule, format string, args ...any) {
	c.OnViolation(Violation{rule, fmt.Sprintf(format, args...)})
}

// These are from docs/reference/limits.md.
const (
	Day             = 24 * time.Hour
	defaultTTL      = 14 * Day
	defaultDeadKeep = 14 * Day
	// keysOutlast is how long a dead letter opens after its sealed expiry time.
	keysOutlast = 14 * Day
	// overlap is how long a replaced key can still send.
	overlap = Day
	// slack covers the rounding to minutes, and the difference of clocks that a sender does not correct.
	slack = 4 * time.Minute
)

// Before reports whether t has certainly not come yet.
func (c *Checker) Before(t time.Time) bool { return c.Now().Add(slack).Before(t) }

// After reports whether t has certainly passed.
func (c *Checker) After(t time.Time) bool { return c.Now().Add(-slack).After(t) }

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
