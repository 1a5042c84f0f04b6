package client

import (
	"context"

	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/client/internal/store"
)

// pinSender pins the sender if it is new. It precedes the ack, whose answer the nodes could withhold. After an error,
// the message must not be acknowledged.
func (m *Message) pinSender(ctx context.Context) error {
	if !m.stranger {
		return nil
	}
	sender := m.claimToPin()
	return m.c.checkPinned(m.c.opts.Pins.store.PinSender(ctx, &sender))
}

// awaitPin is pinSender without the default timeout. It reports whether the message may be acknowledged.
func (m *Message) awaitPin(ctx context.Context) bool {
	for {
		err := m.pinSender(ctx)
		if err == nil {
			return true
		}
		m.c.log.Warn("cannot pin a sender, so its message is not acknowledged yet", "error", err)
		if ctx.Err() != nil || m.c.ctx.Err() != nil {
			return false
		}
	}
}

// holdSender lets whoever shares the pins and acknowledges a handle pin the sender, if it is new.
func (m *Message) holdSender(ctx context.Context, handle string) error {
	if !m.stranger {
		return nil
	}
	sender := m.claimToPin()
	return m.c.checkPinned(m.c.opts.Pins.store.HoldSender(ctx, handle, &sender))
}

// holdSenderWhileLeased is holdSender for a caller without a context.
func (m *Message) holdSenderWhileLeased(handle string) {
	if !m.stranger {
		return
	}
	ctx, stop := context.WithTimeout(m.c.ctx, m.LeaseEnds().Sub(m.c.now()))
	defer stop()
	m.c.logUnpinned(m.holdSender(ctx, handle))
}

// claimToPin returns the sender's claim, with the authority under which its name is pinned.
func (m *Message) claimToPin() pinstore.Claim {
	sender := m.session.sender
	sender.By = m.c.directory.PinAuthority(sender.Name)
	return sender
}

// checkPinned filters the error of pinning a sender. It returns a timeout on the lock of the pins, and only logs other
// failures, so that a full disk does not stop a receiver.
func (c *Client) checkPinned(err error) error {
	if err == nil || store.IsLocked(err) {
		return err
	}
	c.logUnpinned(err)
	return nil
}

func (c *Client) logUnpinned(err error) {
	if err != nil {
		c.log.Error("cannot pin a sender", "error", err)
	}
}
