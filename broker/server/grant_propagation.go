package server

import (
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/wire"
)

const (
	// addWait is how long the answer to a new grant waits, at most, for reachable nodes to apply the grant.
	addWait = 2 * time.Second
	// removeWait is how long the answer to a removal waits at most, also for unreachable nodes. By then, these no
	// longer decide by the grants that they know, even if their clocks are 5 % slow.
	removeWait = node.FreshFor + node.FreshFor/20

	firstPause, mostPause = 2 * time.Millisecond, 100 * time.Millisecond
)

// propagation waits until the other nodes have applied what this node has applied.
type propagation struct {
	// behind returns the nodes that may not have applied it yet: the reachable ones, and the unreachable ones.
	behind func() (reached, away []string)
	stops  func() bool // whether to give up waiting
}

// wait waits until no node is behind, or until longest has passed, and returns the nodes that are still behind. It
// waits for unreachable nodes only if forAway is set. known is false if it had to give up before. It goes by the
// monotonic clock, because setting the wall clock of this node does not make another node's grants outdated any sooner.
func (p propagation) wait(longest time.Duration, forAway bool) (late []string, known bool) {
	began, pause := time.Now(), firstPause
	for {
		reached, away := p.behind()
		late := append(reached, away...)
		if len(reached) == 0 && (len(away) == 0 || !forAway) || time.Since(began) >= longest {
			return late, true
		}
		if p.stops() {
			return late, false
		}
		time.Sleep(pause)
		pause = min(2*pause, mostPause)
	}
}

// propagation returns the propagation of all that the control group has applied here. It gives up when this connection
// or the node ends.
func (c *conn) propagation() propagation {
	s := c.server
	index, served := s.control.Status().Applied, map[string]bool{}
	return propagation{
		behind: func() (reached, away []string) { return s.control.Behind(index, served) },
		stops: func() bool {
			select {
			case <-c.gone: // the client has gone
				return true
			default:
				return c.leaving.Load() || s.node.Stopping()
			}
		},
	}
}

// answerAdded answers that a grant was added or existed already, and names the nodes that do not honour it yet.
func (c *conn) answerAdded(request uint32, o *machine.Outcome) {
	late, _ := c.propagation().wait(addWait, false)
	reply := &wire.GrantAddReply{ID: o.Grant, Late: late}
	if g := c.server.control.Grants().ByID(o.Grant); g != nil {
		reply.SetLimits(wireLimits(g.Limits))
	}
	c.answer(request, reply)
}

// answerRemoved waits until no node decides by a removed grant any more, and then answers that it is removed.
func (c *conn) answerRemoved(request uint32) {
	if late, known := c.propagation().wait(removeWait, true); known {
		c.answer(request, &wire.GrantRemoveReply{Late: late})
		return
	}
	c.fail(request, wire.CodeTimeout, "the node stops before all nodes are known to have heard of it")
}

// answerGone answers that a grant does not exist. It may have existed until a moment ago, so answerGone first waits
// until no node decides by it any more.
func (c *conn) answerGone(request uint32) {
	if _, known := c.propagation().wait(removeWait, true); known {
		c.fail(request, wire.CodeNotFound, "there is no grant of this id that you administer")
		return
	}
	c.fail(request, wire.CodeTimeout, "the node stops before all nodes are known to have heard of it")
}
