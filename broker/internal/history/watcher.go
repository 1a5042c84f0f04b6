package history

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/wire"
)

const (
	watchEvery = time.Second
	// maxLapse is the longest time between two looks that still counts as observed, and the largest change of the
	// clock that is not a step.
	maxLapse = 5 * time.Second
	// connectWithin is how long after its start a node records nothing about the others, which it has yet to reach.
	connectWithin = 3 * time.Second
)

// watcher records the cluster's health, the states of the nodes, and this node's leadership.
type watcher struct {
	name    string
	node    Node
	store   *store
	changed atomic.Bool // something has happened that should be saved soon

	states map[string]wire.NodeState
	terms  map[uint16]uint64 // the last term in which this node has led each group
}

// run records the cluster's health, clock steps, and changes of node states and leadership, every second until ctx
// ends.
func (w *watcher) run(ctx context.Context) {
	w.terms = map[uint16]uint64{}
	began := time.Now()
	last, lastMillis, lastHealth := began, w.node.NowMillis(), ""
	w.addEvent(lastMillis, w.name, wire.HistoryStarted)
	for background.NextBeat(ctx, watchEvery) == nil {
		status, health := w.node.Status()
		now, millis := time.Now(), w.node.NowMillis()
		elapsed := now.Sub(last)
		if jump := millis - lastMillis - elapsed.Milliseconds(); max(jump, -jump) > maxLapse.Milliseconds() {
			w.addEvent(millis, w.name, wire.HistoryClockStep)
		} else if elapsed <= maxLapse && millis > lastMillis {
			w.store.addPeriod(wire.HealthPeriod{FromMillis: lastMillis, UntilMillis: millis, Health: health})
		}
		if health != lastHealth {
			w.changed.Store(true)
		}
		if now.Sub(began) >= connectWithin {
			w.recordStates(millis, status.Nodes)
		}
		w.recordLeadership(millis, status.Groups)
		last, lastMillis, lastHealth = now, millis, health
	}
}

// addEvent records an event, and marks the history to be saved soon.
func (w *watcher) addEvent(millis int64, node, kind string, groups ...uint16) {
	w.store.addEvent(wire.HistoryEvent{TimeMillis: millis, Node: node, Kind: kind, Groups: groups})
	w.changed.Store(true)
}

// recordStates records an event for each node whose state has changed since the last call.
func (w *watcher) recordStates(millis int64, nodes []wire.NodeStatus) {
	states := map[string]wire.NodeState{}
	for _, n := range nodes {
		previous := cmp.Or(w.states[n.Node], wire.NodeOK)
		if n.State == wire.NodeStarting { // A node calls itself so whenever it lacks a leader, which the health shows.
			n.State = previous
		}
		if n.State != previous {
			w.addEvent(millis, n.Node, n.State.String())
		}
		states[n.Node] = n.State
	}
	w.states = states
}

// recordLeadership records one event for the groups that this node has begun to lead in a new term.
func (w *watcher) recordLeadership(millis int64, groups []wire.GroupStatus) {
	var gained []uint16
	for _, g := range groups {
		if g.Leader == w.name && w.terms[g.Group] != g.Term {
			w.terms[g.Group] = g.Term
			gained = append(gained, g.Group)
		}
	}
	if len(gained) > 0 {
		w.addEvent(millis, w.name, wire.HistoryLeader, gained...)
	}
}
