package model

import (
	"fmt"
	"time"
)

// An Outcome is what a client knows about its request.
type Outcome int

// The outcomes of docs/concepts/guarantees.md. A call that has not ended is Unknown.
const (
	Unknown Outcome = iota
	Succeeded
	Refused // the request definitely had no effect
)

func (o Outcome) String() string { return [...]string{"unknown", "succeeded", "refused"}[o] }

// truth is a three-valued answer. The conjunction of two answers is their minimum, and the disjunction their maximum.
type truth int

const (
	no truth = iota
	maybe
	yes
)

func (t truth) not() truth { return yes - t }

// forever is the end of a call that has not ended.
var forever = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)

// A Call is one request of a client, with all its retries.
type Call struct {
	model      *Model
	begin, end time.Time
	outcome    Outcome
}

func (m *Model) begin() *Call { return &Call{model: m, begin: m.now(), end: forever} }

// End records that the request has returned.
func (c *Call) End(o Outcome) {
	c.model.mu.Lock()
	defer c.model.mu.Unlock()
	c.end, c.outcome = c.model.now(), o
}

// Resolve records an outcome that became known only after the call had ended. The time of the end stays as it is.
func (c *Call) Resolve(o Outcome) {
	c.model.mu.Lock()
	defer c.model.mu.Unlock()
	c.outcome = o
}

// by reports whether the call had taken effect at t, regardless of restores and imports. A call with an unknown
// outcome can take effect after its end.
func (c *Call) by(t time.Time) truth {
	switch {
	case c.outcome == Refused || c.begin.After(t):
		return no
	case c.outcome == Succeeded && !c.end.After(t):
		return yes
	}
	return maybe
}

func (c *Call) String() string {
	if c.end.Equal(forever) {
		return stamp(c.begin) + " to now"
	}
	return fmt.Sprintf("%s to %s %s", stamp(c.begin), stamp(c.end), c.outcome)
}

func stamp(t time.Time) string { return t.UTC().Format("06-01-02 15:04:05.000") }
