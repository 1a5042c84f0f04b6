package sqs

import (
	"errors"
	"time"

	"github.com/sealmq/sealmq/client"
)

// A receipt handle is late when its lease has ended. In a standard queue it still works, and a worker that is slower
// than its visibility timeout depends on that. The sidecar has the cluster put the message back under the handle's
// lease, and then settles it as usual.

const (
	// settleLease is how long a message is leased for the ack or nack that follows.
	settleLease = 10 * time.Second
	// settleTries is more than one, because another late handle can take the message in between.
	settleTries = 4
)

// settleLate leases a message again, and calls settle.
func (c *call) settleLate(m *client.Message, handle string, settle func() []error) (err error) {
	for range settleTries {
		if err := c.backend.Retake(c.ctx, m, handle, settleLease); err != nil {
			return err
		}
		err = settle()[0]
		if !errors.Is(err, client.CodeLeaseLost) {
			return err
		}
	}
	return errServiceUnavailable.errorf("other requests keep changing the visibility of the message. Try again")
}

// deleteLate deletes the message of a late handle. A delete can be repeated in both kinds of queue.
func (c *call) deleteLate(a address, handle string) error {
	if _, err := c.queueAt(a); err != nil {
		return err
	}
	m, err := c.backend.FindByHandle(c.ctx, a.mailbox, handle)
	if a.fifo && (err == nil || errors.Is(err, client.CodeLeaseLost)) {
		return errInvalidParameterValue.errorf("the receipt handle has expired with the visibility timeout, so the " +
			"message may be delivered again. Extend the timeout with ChangeMessageVisibility before it ends")
	}
	if err == nil {
		err = c.settleLate(m, handle, func() []error { return c.backend.Ack(c.ctx, handle) })
	}
	if errors.Is(err, client.CodePositionGone) || errors.Is(err, client.CodeLeaseLost) {
		return nil
	}
	return err
}

// changeVisibilityLate is changeVisibility for a late handle.
func (c *call) changeVisibilityLate(a address, handle string, timeout time.Duration) error {
	m, err := c.backend.FindByHandle(c.ctx, a.mailbox, handle)
	switch {
	case errors.Is(err, client.CodePositionGone):
		return errInvalidParameterValue.errorf("Message does not exist or is not available for visibility timeout " +
			"change") // Some frameworks look for Amazon's words.
	case err != nil:
	case a.fifo:
		return notInFlight()
	case timeout > 0:
		err = c.backend.Retake(c.ctx, m, handle, timeout)
	default:
		err = c.settleLate(m, handle, func() []error { return c.backend.Nack(c.ctx, []string{handle}, "") })
	}
	if errors.Is(err, client.CodeLeaseLost) {
		return notInFlight()
	}
	return err
}

func notInFlight() error {
	return errMessageNotInflight.errorf("the visibility timeout of the message has ended. Receive it again to get a " +
		"new receipt handle")
}
