package backups

import (
	"context"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/storage"
)

// A backup's setup is the configuration of the cluster that is not in its rows. A restore uses it to tell the operator
// what to set up again.

// beginSetup returns the cluster's setup with this node alone.
func (w *writer) beginSetup() *backup.Setup {
	return &backup.Setup{
		Nodes: []backup.NodeSetup{w.node.Setup()}, Recipients: w.row.Recipients, Shape: shapeOf(w.node.Layout()),
		EveryMillis: w.row.EveryMillis, RateBytes: w.row.RateBytes, Inherited: w.row.ToDo,
	}
}

// shapeOf returns the settings of a layout, and the nodes that have joined the cluster and are not leaving it.
func shapeOf(l *storage.Layout) *backup.Shape {
	s := &backup.Shape{Copies: l.Copies, RepairAfter: l.RepairAfter, MoveRate: l.MoveRate}
	for _, n := range l.Nodes {
		if n.State == storage.NodeJoining || n.State == storage.NodeMember {
			s.Members = append(s.Members, backup.Member{Node: n.Name, Peer: n.Peer, Client: n.Client})
		}
	}
	return s
}

// askSetups adds the other nodes to the setup. A node that does not answer is listed as silent, and the
// backup continues.
func (w *writer) askSetups(ctx context.Context) error {
	setup := w.summary.Setup
	if setup == nil {
		return nil
	}
	isSelf := func(s membership.MemberStatus) bool { return s.Node == w.o.Self }
	others := slices.DeleteFunc(w.node.MemberStatuses(), isSelf)
	replies := make([]*backup.NodeSetup, len(others))
	var all sync.WaitGroup
	for i, other := range others {
		if other.Reachable { // or the request would wait for its whole timeout
			all.Go(func() { replies[i] = w.askSetup(ctx, other.Node) })
		}
	}
	all.Wait()
	for i, other := range others {
		if s := replies[i]; s != nil {
			s.Node = other.Node
			setup.Nodes = append(setup.Nodes, *s)
		} else {
			setup.Silent = append(setup.Silent, other.Node)
		}
	}
	return context.Cause(ctx)
}

// askSetup returns the setup of another node, or nil. A node of version 0.7.0 tells only the names of its listeners'
// settings.
func (w *writer) askSetup(ctx context.Context, node string) *backup.NodeSetup {
	var setup peerrpc.NodeSetup
	if w.o.Peers.Call(ctx, node, &setup) != nil {
		return nil
	}
	var listeners peerrpc.NodeListeners
	if len(setup.Reply.Omitted) > 0 && w.o.Peers.Call(ctx, node, &listeners) == nil {
		setup.Reply.Listeners = listeners.Reply
	}
	return &setup.Reply
}

// writeListeners writes the part of the setup that is not in the summary.
func (w *writer) writeListeners(context.Context) error { return w.run.WriteListeners(w.summary.Setup) }

// unfinishedSetup returns what a restore could not carry over. A restore of a backup without a setup writes no list,
// and still leaves the backups to set up.
func (b *Service) unfinishedSetup(row *storage.Backups) []string {
	if b.o.Incarnation > 1 && row.Version == 0 {
		return []string{backup.UnfinishedBackups}
	}
	return row.ToDo
}

// formerSchedule returns a note if the row has a schedule from a restore, which its first destination puts in force.
func formerSchedule(row *storage.Backups) []string {
	if row.Destination != "" || row.EveryMillis == 0 && row.RateBytes == 0 {
		return nil
	}
	if row.EveryMillis == 0 {
		return []string{"The backup rate limit of the original cluster applies again. That cluster had no schedule."}
	}
	return []string{"The backup schedule of the original cluster applies again."}
}
