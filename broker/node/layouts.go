package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/beat"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// Layouts reads and changes the cluster's layout. It is safe for concurrent use.
type Layouts struct {
	node    *Node
	changed chan struct{} // has room for one signal
	wipedAt time.Time     // when this node destroyed its keys; run's own

	leadingSince atomic.Pointer[time.Time] // nil unless this node leads the control group
	transfers    transfers
}

// Layouts returns the cluster's layout.
func (n *Node) Layouts() *Layouts { return &n.layouts }

const errNoLayout = layout.Refusal("nodes can be added and removed only after the cluster's upgrade is finished. " +
	"Upgrade all nodes, and run: sealmq upgrade finish --yes")

// Edit is one of the changes in package layout.
type Edit func(*storage.Layout, *layout.View) (*storage.Layout, error)

// Try reports whether an edit would change the layout, or returns its error. Only the leader of the control group can.
func (l *Layouts) Try(ctx context.Context, edit Edit) (changes bool, err error) {
	now, next, err := l.try(ctx, edit)
	return err == nil && !layout.Equal(now, next), err
}

func (l *Layouts) try(ctx context.Context, edit Edit) (now, next *storage.Layout, err error) {
	control := l.node.control
	if err := control.MustLead(); err != nil {
		return nil, nil, err
	}
	if control.machine.Layout().Version == 0 {
		l.catchUp(ctx) // the upgrade may have been finished a moment ago
		if err := l.putFirst(ctx); err != nil {
			return nil, nil, err
		}
	}
	now = control.machine.Layout()
	next, err = edit(now, l.glance(now))
	return now, next, err
}

// Change applies an edit. If another change comes first, it judges the edit again.
func (l *Layouts) Change(ctx context.Context, edit Edit) error {
	for {
		now, next, err := l.try(ctx, edit)
		if err != nil || layout.Equal(now, next) {
			return err
		}
		if done, err := l.put(ctx, next); done || err != nil {
			return err
		}
	}
}

// put proposes the successor of the layout that has the version of next. done is false if that is not the current one.
func (l *Layouts) put(ctx context.Context, next *storage.Layout) (done bool, err error) {
	command := &machine.LayoutPut{Row: *next}
	command.Row.Version++
	code, err := l.node.control.await(ctx, command.Append)
	if err == nil && code != machine.CodeOK && code != machine.CodePrecondition {
		err = fmt.Errorf("storing the layout: %v", code)
	}
	return err == nil && code == machine.CodeOK, err
}

// putFirst stores the layout that the configuration describes, once no node can be rolled back to an older version.
func (l *Layouts) putFirst(ctx context.Context) error {
	if l.node.anyGroup(func(g *Group) bool { return g.Level() < machine.LevelLayout }) {
		return errNoLayout
	}
	if !l.node.roster.describesGroups() {
		return layout.Refusal("cluster.members of " + l.node.o.Node + " lacks a node of the cluster: correct it")
	}
	first := configuredLayout(&l.node.o)
	first.Copies = l.node.dir.layout.Copies
	for name, said := range l.askStandings(ctx, first) {
		layout.Find(first, name).Zone = said.zone
	}
	_, err := l.put(ctx, first)
	return err
}

// run follows the layout as long as the node runs, and plans while this node leads the control group.
func (l *Layouts) run(ctx context.Context) {
	n := l.node
	for {
		if err := n.roster.save(); err != nil {
			n.repeated.Warn("cannot save the list of nodes", "err", err)
		}
		l.leaveIfTold(ctx)
		l.callBack(ctx)
		l.announceAddresses(ctx)
		if n.control.MustLead() != nil {
			l.leadingSince.Store(nil)
		} else {
			l.leadingSince.CompareAndSwap(nil, new(time.Now()))
			l.plan(ctx)
		}
		select {
		case <-ctx.Done():
			return
		case <-l.changed:
		case <-time.After(beat.Until(reportLook)):
		}
	}
}

// plan takes one step. After an error it tries again at its next call.
func (l *Layouts) plan(ctx context.Context) {
	n := l.node
	now := n.control.machine.Layout()
	if now.Version == 0 {
		l.putFirst(ctx)
		return
	}
	if next := layout.RaiseFloors(now, n.roster.current.Load().Nodes); !layout.Equal(now, next) {
		l.putRecovery(ctx, now, next)
		return
	}
	if layout.Idle(now, l.glance(now)) {
		return
	}
	if next := layout.Plan(now, l.look(ctx, now)); !layout.Equal(now, next) {
		if done, _ := l.put(ctx, next); done {
			l.logChanges(now, next)
		}
	}
}

// putRecovery records a recovery in the audit log, and then replicates its floors, which only the survivors know.
func (l *Layouts) putRecovery(ctx context.Context, now, next *storage.Layout) {
	var lost []string
	for i, n := range next.Nodes {
		if n.Lost && n.Floor > now.Nodes[i].Floor {
			lost = append(lost, n.Name)
		}
	}
	event := &machine.Audit{Act: audit.Act{Kind: audit.Recover, Detail: "lost=" + strings.Join(lost, ",")}}
	if _, err := l.node.control.await(ctx, event.Append); err == nil {
		l.put(ctx, next)
	}
}

func (l *Layouts) logChanges(from, to *storage.Layout) {
	for id, g := range to.Groups {
		if was := from.Groups[id]; !slices.Equal(was.Voters, g.Voters) || !slices.Equal(was.Learners, g.Learners) {
			l.node.log.Info("changed the placement of a group", "group", id, "voters", g.Voters, "learners", g.Learners,
				"leaving", g.Leaving)
		}
	}
}

// catchUp reports whether this node has applied all that its groups had committed before the call.
func (l *Layouts) catchUp(ctx context.Context) bool {
	return !l.node.anyGroup(func(g *Group) bool { return g.CatchUp(ctx) != nil })
}

// ownAddresses returns the seedMove with the addresses and the zone in this node's configuration.
func (l *Layouts) ownAddresses() *seedQuestion {
	o := &l.node.o
	own := o.Members[slices.IndexFunc(o.Members, func(m Member) bool { return m.Node == o.Node })]
	return &seedQuestion{what: seedMove, address: own.Peer, client: own.Client, zone: o.Zone}
}

// callBack tells this node's address to the nodes that accept its connections, but make none to it. They cannot always
// learn it from the layout: the control group may need this node for a quorum, or they may have no layout yet.
func (l *Layouts) callBack(ctx context.Context) {
	n := l.node
	if n.LayoutVersion() == 0 {
		return
	}
	var telling sync.WaitGroup
	for _, node := range n.roster.Nodes() {
		if node != n.o.Node && n.host.Reachable(node) && !n.host.ReachedBy(node) {
			telling.Go(func() { n.askNode(ctx, node, l.ownAddresses()) })
		}
	}
	telling.Wait()
}

// announceAddresses tells the leader of the control group if this node's configuration may have other addresses or
// another zone than the layout. It asks all nodes, because a leader that dials the old address cannot make itself
// known.
func (l *Layouts) announceAddresses(ctx context.Context) {
	n := l.node
	q, listed := l.ownAddresses(), layout.Find(n.roster.current.Load().Layout, n.o.Node)
	// Without a leader, this node's rows may be from before an upgrade that the others have finished.
	upgraded := n.control.Level() >= machine.LevelLayout
	if listed == nil || !layout.Serves(listed) || !upgraded && n.control.Leader() != "" ||
		listed.Peer == q.address && listed.Client == q.client && listed.Zone == q.zone && n.control.Fresh() {
		return
	}
	for _, m := range n.Members() {
		if !n.host.Reachable(m.Node) {
			continue
		}
		if answer, err := n.askNode(ctx, m.Node, q); err == nil {
			if len(answer) > 1 && upgraded {
				n.repeated.Warn("the cluster has refused this node's new addresses", "reason", string(answer[1:]))
			}
			return
		}
	}
}

// answerMove answers seedMove with the reason for a refusal, if there is one.
func (l *Layouts) answerMove(node string, q *seedQuestion) ([]byte, error) {
	n := l.node
	if host := n.newestHost.Load(); host != nil {
		host.Redirect(node, q.address)
	}
	if n.joined.Load() == nil {
		return nil, raftlog.ErrNotFound
	}
	ctx, cancel := context.WithTimeout(context.Background(), FreshFor)
	defer cancel()
	edit := func(now *storage.Layout, _ *layout.View) (*storage.Layout, error) {
		return layout.Move(now, node, q.address, q.client, q.zone)
	}
	changes, err := l.Try(ctx, edit)
	if changes {
		_, err = n.control.Record(ctx, &machine.Audit{Act: audit.Act{
			Principal: "node/" + node, Kind: audit.NodeMove, Subject: "node/" + node,
			Detail: layout.Describe(q.client, q.address, q.zone),
		}})
	}
	if changes && err == nil {
		err = l.Change(ctx, edit)
	}
	if refusal, ok := errors.AsType[layout.Refusal](err); ok {
		return append([]byte{seedVersion}, refusal...), nil
	}
	return []byte{seedVersion}, err
}

// wipedPatience is how long a node without keys waits for the cluster to record its removal.
const wipedPatience = time.Minute

// leaveIfTold destroys this node's keys when the layout says so, and ends the node when it is removed.
func (l *Layouts) leaveIfTold(ctx context.Context) {
	n := l.node
	_, number := raftlog.SplitReplica(n.dir.node.replica)
	wiping := func() bool {
		own := layout.Find(n.roster.current.Load().Layout, n.o.Node)
		// A node that should wipe has a vote only after "sealmq recover", and then it has the only copy.
		return own != nil && own.State == storage.NodeWiping && !n.anyGroup((*Group).HasVote)
	}
	switch {
	case n.roster.Admits(n.o.Node, number) == raftlog.AdmitRemoved,
		n.wiped.Load() && time.Since(l.wipedAt) > wipedPatience:
		n.fatal(raftlog.ErrRemoved)
	// An old layout may be about an earlier node of this name, so the leader must confirm it.
	case !n.wiped.Load() && wiping() && n.control.CatchUp(ctx) == nil && wiping():
		if err := n.keys.destroy(); err != nil {
			n.repeated.Error("cannot destroy the keys of this node, which is leaving the cluster", "err", err)
			return
		}
		n.log.Info("destroyed the data keys, because this node is leaving the cluster")
		l.wipedAt = time.Now()
		n.wiped.Store(true)
	}
}
