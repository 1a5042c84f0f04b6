package client

import (
	"strconv"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// Priority decides which of a mailbox's ready messages is delivered first. A greater value goes first, and the zero
// value is [PriorityNormal].
type Priority int8

// The priorities.
const (
	PriorityLow Priority = iota - 1
	PriorityNormal
	PriorityHigh
	PriorityUrgent
)

// WithPriority sets the priority of the message. A mailbox delivers its ready messages from the highest priority to the
// lowest, and those of one priority oldest first. No priority starves: after 15 messages of higher priorities have
// passed it, it gets a turn. The message keeps its priority through delays, retries and requeues.
//
// Nodes can see the priority. Any priority other than [PriorityNormal] fails with [CodeBadRequest] if the message has
// an [OrderKey], or if the mailbox is set to order=strict.
func WithPriority(priority Priority) SendOption {
	return func(p *Pending) { p.options().priority = priority }
}

// String returns "low", "normal", "high" or "urgent".
func (p Priority) String() string {
	if !p.isValid() {
		return "Priority(" + strconv.Itoa(int(p)) + ")"
	}
	return [...]string{"low", "normal", "high", "urgent"}[p-PriorityLow]
}

func (p Priority) isValid() bool { return PriorityLow <= p && p <= PriorityUrgent }

// check refuses an unknown priority, and a priority of a message that has an ordering key.
func (p Priority) check(ordered bool) error {
	switch {
	case !p.isValid():
		e := errs.New(CodeBadRequest, nil, "%d is not a priority", p)
		e.Hint = "Use PriorityLow, PriorityNormal, PriorityHigh or PriorityUrgent"
		return e
	case p != PriorityNormal && ordered:
		e := errs.New(CodeBadRequest, nil, "a message cannot have both an ordering key and a priority")
		e.Hint = "Omit one of them. To let some keys go first, send them to a mailbox of their own"
		return e
	}
	return nil
}

// addTo puts the priority into the header of a message. A normal message needs no option, so any node accepts it.
func (p Priority) addTo(h *wire.ClearHeader) {
	if p != PriorityNormal {
		h.SetPriority(uint8(int(wire.PriorityNormal) + int(p)))
	}
}

// priorityOf returns the priority of a message. A value that this version does not know counts as normal.
func priorityOf(h *wire.ClearHeader) Priority {
	if v := h.EffectivePriority(); wire.PriorityLow <= v && v <= wire.PriorityUrgent {
		return Priority(int(v) - int(wire.PriorityNormal))
	}
	return PriorityNormal
}

// priorityRefused explains a node's bad_request for a message with a priority. The reply has no text, so the error
// names each possible cause.
func priorityRefused(delayed bool) *Error {
	e := errs.New(CodeBadRequest, nil, "the mailbox is set to order=strict, which allows no priorities")
	e.Hint = "Send the message without a priority"
	if delayed {
		e.Detail += ", or the message would expire before it is due"
		e.Hint += ", or choose a shorter delay"
	}
	return e
}
