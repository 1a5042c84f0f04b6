package server

import (
	"cmp"
	"context"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/wire"
)

const (
	// confirmTolerance is how far the clock of a client that confirms the time may be from this node's.
	confirmTolerance = 2 * time.Minute
	// confirmWait is how long the answer waits for the messages that the confirmed time makes due or removes.
	confirmWait = 5 * time.Second
)

// handleClockConfirm confirms the time of a group that this node leads. The client's clock is a second witness: a
// confirmed time that is too late destroys messages.
func (c *conn) handleClockConfirm(request uint32, payload []byte) error {
	var m wire.ClockConfirm
	if err := m.Decode(payload); err != nil {
		return err
	}
	s := c.server
	if int(m.Group) > len(s.mail) {
		return c.failControl(request, refusal(wire.CodeBadRequest, "there is no group %d", m.Group))
	}
	g, now := s.groups()[m.Group], s.node.NowMillis()
	err := cmp.Or(g.MustLead(), c.mayAll(wire.ActionAdmin, ">"), needsLevel(g, machine.LevelSetTime))
	if most := confirmTolerance.Milliseconds(); err == nil && (m.TimeMillis < now-most || m.TimeMillis > now+most) {
		err = refusal(wire.CodePreconditionFailed, "the clocks of the nodes say %s, and that of this client says %s",
			moment(now), moment(m.TimeMillis))
	}
	if err != nil {
		c.failIn(request, g, err)
		return nil
	}
	act := c.act(audit.ClockConfirm, "", "group=%d from=%s to=%s", g.ID(), moment(g.Clock().Confirmed(g.NowMillis())),
		moment(now))
	go func() {
		if err := c.audited(act, g.ConfirmTime); err != nil {
			c.failIn(request, g, err)
			return
		}
		if mail, ok := g.(*mailGroup); ok {
			ctx, cancel := context.WithTimeout(context.Background(), confirmWait)
			mail.catchUp(ctx)
			cancel()
		}
		c.answer(request, &wire.Done{})
	}()
	return nil
}
