// Package model says what each recipient of a simulated cluster must, may and must not receive.
//
// The model is written from the documentation and imports nothing of the product, so that it cannot share a mistake
// with it. Each rule in rules.go names the section that it comes from.
//
// A workload records what its clients do and see. Each request is a [Call] that begins just before the real request
// and ends just after it, so the request took effect somewhere in between, or not at all. Where the history leaves
// open what happened, the model accepts every possibility. [Model.Check] applies the rules to the history, and
// [Model.Drained] also requires that no message is still owed.
package model

import (
	"cmp"
	"fmt"
	"sync"
	"time"
)

// Skew bounds how wrong the cluster's time has been during a period. All durations are zero or positive.
type Skew struct {
	Behind, Ahead time.Duration
	// Expiry is the part of Ahead that can expire messages or make them due. It excludes jumps that were held.
	Expiry time.Duration
	Held   bool // a clock hold may have been in force
}

// A Model is the history of one cluster. It is safe for concurrent use.
type Model struct {
	clock func() time.Time
	skew  func(since time.Time) Skew

	mu        sync.Mutex
	last      time.Time
	mailboxes map[string]*mailbox
	receivers []*Receiver
	restores  []rewind
	receipts  map[string][]receipt // by message id
	quotas    map[string][]*Call   // by owner
	found     []Violation          // violations that were evident when they were recorded
}

// New returns an empty model. clock returns the true time, and skew describes the period from since until now.
func New(clock func() time.Time, skew func(since time.Time) Skew) *Model {
	return &Model{clock: clock, skew: skew, mailboxes: map[string]*mailbox{}, receipts: map[string][]receipt{},
		quotas: map[string][]*Call{}}
}

// now returns the true time. It never returns the same time twice, so times also order the records of one instant.
func (m *Model) now() time.Time {
	m.last = latest(m.clock(), m.last.Add(time.Nanosecond))
	return m.last
}

// A Violation is a part of the history that breaks a rule.
type Violation struct {
	Rule    *Rule
	Mailbox string
	Detail  string
}

func (v Violation) Error() string {
	return fmt.Sprintf("broken rule %q (docs/%s): mailbox %s: %s", v.Rule.Promise, v.Rule.Source, v.Mailbox, v.Detail)
}

// Settings are the settings of a mailbox. A zero field selects the default of docs/reference/limits.md.
type Settings struct {
	TTL, Lease, Backoff, DeadKeep, DedupWindow time.Duration
	Failures, MaxMessages, MaxBytes            int
	DropOldest                                 bool
	Strict, Continue                           bool // order=strict and on-dead=continue
	Keep                                       time.Duration
	KeepMessages                               int
	Signs                                      bool // receipts=signed
	Turns                                      bool // the default retry-order, in place of oldest
	MaxLeased                                  int
	DeliveryEvery                              time.Duration // delivery-rate; at least 100 ms, so that a burst is one
}

// These figures come from docs/reference/limits.md.
const (
	defaultTTL      = 14 * 24 * time.Hour
	lateOpening     = 14 * 24 * time.Hour
	expiryRounding  = time.Minute     // expiry times are rounded up to whole minutes
	sealTolerance   = 5 * time.Minute // the skew that a receiver tolerates for a sealed expiry time
	workerCrashes   = 2               // crashes after which a worker handles a message alone
	freeCrashes     = 5               // crashes that are not failures for other receivers
	prefetchCrashes = 3               // crashes that a message can collect while it waits in a receiver
)

// precision is the error that the model allows for each deadline, because the cluster keeps time in milliseconds and
// clients estimate that time over the network.
const precision = 100 * time.Millisecond

func (s Settings) withDefaults() Settings {
	s.TTL = cmp.Or(s.TTL, defaultTTL)
	s.Lease = cmp.Or(s.Lease, 30*time.Second)
	s.Backoff = cmp.Or(s.Backoff, time.Second)
	s.DeadKeep = cmp.Or(s.DeadKeep, 14*24*time.Hour)
	s.DedupWindow = cmp.Or(s.DedupWindow, 10*time.Minute)
	s.Failures = cmp.Or(s.Failures, 20)
	return s
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func earliest(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
