package server

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/storage"
)

// catchUp returns true once the group has done all that is due, and false if this node does not lead it. An operator
// who confirms the time waits for that, and so does a test cluster whose clock was moved.
func (g *mailGroup) catchUp(ctx context.Context) bool {
	for now := g.NowMillis(); g.MustLead() == nil && g.WriteOut() == nil && ctx.Err() == nil; {
		if g.hasDeadlineBy(now) {
			time.Sleep(expireEvery / 10)
			continue
		}
		done := make(ticked, 1)
		if g.ProposeNow(node.NewCommand(new(machine.Tick).Append, done)) != nil {
			return false
		}
		if <-done {
			return true
		}
	}
	return false
}

func (g *mailGroup) hasDeadlineBy(nowMillis int64) (has bool) {
	g.Rows().Deadlines(func(h storage.Deadline) error {
		if g.Clock().Reached(h) <= nowMillis && !has {
			_, err := g.Rows().Mailbox(h.Mailbox)
			has = err == nil
		}
		return nil
	})
	return has
}

// ticked gets whether a tick has left nothing to remove.
type ticked chan bool

func (t ticked) Done(o *machine.Outcome, err error) { t <- err == nil && !o.More }
