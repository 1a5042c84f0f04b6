package world

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/node"
)

// Step is a step in the move of a replica or in the removal of a node, as a node reports it in its log.
type Step struct {
	Name    string
	message string
	// Taken counts the step, and Hit counts the faults that came right after it.
	Taken, Hit Event
}

func newStep(name, message string, declare func(string) Event) *Step {
	return &Step{name, message, declare(NodesPrefix + name), DeclareRare(NodesPrefix + "fault after: " + name)}
}

// Messages in the log of a node, each with the attribute "group".
const (
	logGroupInstalled = "snapshot of a group installed"
	logPromoted       = "this replica is now a voter"
	logDropping       = "deleting a group that has moved to another node"
)

// Steps are all kinds of steps.
var Steps = []*Step{
	newStep("copy of a group begun", LogSnapshotBegun, Declare),
	newStep("copy of a group installed", logGroupInstalled, Declare),
	newStep("replica promoted", logPromoted, Declare),
	newStep("vote taken from a replica", "taking the vote of a replica", Declare),
	newStep("replica removed from its group", "removing a replica", Declare),
	newStep("group deleted from a node", logDropping, Declare),
	newStep("keys destroyed", "destroyed the data keys, because this node is leaving the cluster", Declare),
}

// stepWatch waits for some kinds of steps.
type stepWatch struct {
	steps []*Step
	seen  chan takenStep // has room for one
}

type takenStep struct {
	step *Step
	node *Node
}

// AwaitStep returns as soon as a node reports one of the steps. It returns nil if that does not happen within limit.
func (w *World) AwaitStep(ctx context.Context, limit time.Duration, steps ...*Step) (*Step, *Node) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	watch := &stepWatch{steps, make(chan takenStep, 1)}
	w.mu.Lock()
	w.stepWatches = append(w.stepWatches, watch)
	w.mu.Unlock()
	select {
	case taken := <-watch.seen:
		return taken.step, taken.node
	case <-ctx.Done():
		return nil, nil
	}
}

// observeStep counts a message that reports a step, and wakes those who wait for it.
func (p *process) observeStep(message string, value func(key string) slog.Value) {
	w := p.node.world
	at := slices.IndexFunc(Steps, func(s *Step) bool { return s.message == message })
	if at < 0 || !w.Changing {
		return
	}
	step := Steps[at]
	w.Count(step.Taken)
	if message == logGroupInstalled || message == logPromoted || message == logDropping {
		go p.judgeStep(message, uint16(value("group").Uint64())) // The node may be logging under a lock.
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stepWatches = slices.DeleteFunc(w.stepWatches, func(watch *stepWatch) bool {
		if !slices.Contains(watch.steps, step) {
			return false
		}
		watch.seen <- takenStep{step, p.node}
		return true
	})
}

// judgeStep fails the run if a node deletes a group in which it votes, or gets a vote before it has all bodies. The
// other copies would usually hide both mistakes from the clients.
func (p *process) judgeStep(message string, group uint16) {
	n, w := p.node, p.node.world
	leader := w.Leader(int(group))
	led, known := leader.holding(group)
	known = known && led.Leader == leader.Name && led.Applied >= led.Commit
	votes := slices.Contains(led.Voters, n.Name)
	switch message {
	case logGroupInstalled: // A voter that has fallen behind keeps its vote while it fetches bodies.
		p.learning.Store(group, known && !votes)
	case logPromoted:
		learning, _ := p.learning.LoadAndDelete(group)
		if own, _ := n.holding(group); learning == true && own.LacksBodies {
			w.Failf("%s has become a voter of group %d before it has all bodies", n, group)
		}
	case logDropping:
		if known && votes {
			w.Failf("%s deletes group %d, in which it is a voter", n, group)
		}
	}
}

// holding returns the state of the node's replica of a group, if one is running.
func (n *Node) holding(group uint16) (node.Holding, bool) {
	if p := n.serving(); p != nil {
		for _, h := range p.inner.Holdings(n.Name) {
			if h.Group == group {
				return h, true
			}
		}
	}
	return node.Holding{}, false
}
