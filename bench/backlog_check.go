package bench

import (
	"errors"
	"fmt"
	"sync/atomic"
)

// backlogOrder is the order in which a backlog must be delivered.
type backlogOrder int

const (
	anyOrder backlogOrder = iota
	oldestFirst
	byKey
	byPriority
)

// minPriorityLead is how many times as many messages the highest priority must get as any other, while it has some.
// The others get a few, so that they do not starve.
const minPriorityLead = 4

var (
	errNotSent    = errors.New("was never sent")
	errDuplicate  = errors.New("arrived twice")
	errOutOfOrder = errors.New("arrived out of order")
)

// backlogCheck checks the messages of a backlog as concurrent handlers get them.
type backlogCheck struct {
	order backlogOrder
	// slack is how many messages that were delivered earlier may not be noted yet: one for each other handler.
	slack  int
	seen   []atomic.Bool
	counts [len(priorities)]atomic.Int64 // by priority; without priorities, only the first is used
	keyOf  keySpread
	latest []atomic.Int32 // the number of each ordering key's latest message
}

func newBacklogCheck(order backlogOrder, keyOf keySpread, messages, handlers int) *backlogCheck {
	c := &backlogCheck{order: order, slack: handlers - 1, seen: make([]atomic.Bool, messages), keyOf: keyOf}
	if order == byKey {
		c.latest = make([]atomic.Int32, countKeys(messages))
	}
	return c
}

// noteMessage returns an error if a body is changed, repeated or out of order.
func (c *backlogCheck) noteMessage(body []byte) error {
	s, err := readStamp(body)
	if err != nil {
		return err
	}
	switch n := s.sequence - 1; {
	case n >= uint64(len(c.seen)):
		err = errNotSent
	case c.seen[n].Swap(true):
		err = errDuplicate
	case !c.noteOrder(int(n)):
		err = errOutOfOrder
	default:
		return nil
	}
	return fmt.Errorf("message %d %w", s.sequence, err)
}

// noteOrder counts the n-th message, and reports whether it has come in its turn.
func (c *backlogCheck) noteOrder(n int) bool {
	switch c.order {
	case oldestFirst:
		return n < int(c.counts[0].Add(1))+c.slack
	case byKey:
		before := c.latest[c.keyOf(n, len(c.latest))].Swap(int32(n))
		return int(before) <= n
	case byPriority:
		const highest = len(priorities) - 1
		priority, rank := n%len(priorities), n/len(priorities)
		if rank >= int(c.counts[priority].Add(1))+c.slack {
			return false
		}
		urgent := int(c.counts[highest].Load()) + c.slack
		return priority == highest || urgent >= min(rank*minPriorityLead, len(c.seen)/len(priorities))
	}
	return true
}
