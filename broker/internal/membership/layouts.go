package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// Control is a node's replica of the control group.
type Control interface {
	// Layout and Configuration return the layout and the names of the replicas, as far as this node has applied them.
	Layout() *storage.Layout
	Configuration() (voters, learners []string)
	Leader() string
	MustLead() error
	HasVote() bool
	// Fresh reports whether the replica was recently up to date. CatchUp waits until it is up to date now.
	Fresh() bool
	CatchUp(context.Context) error
	// Commit proposes a command on this node, and Record on the leader. Both wait until it is applied.
	Commit(ctx context.Context, command interface{ Append([]byte) []byte }) (machine.Code, error)
	Record(context.Context, *machine.Audit) (machine.Code, error)
}

// LayoutsNode is what [Layouts] needs from its node.
type LayoutsNode interface {
	Control() Control // see [RosterNode]
	Leader(group uint16) string
	// HasAnyVote reports whether the node votes in any group.
	HasAnyVote() bool

	// LastReport returns what a node's regular reports say, and when the last one arrived.
	LastReport(node string) (layout.Seen, time.Time)
	MemberStatuses() []MemberStatus
	// ReachedBy reports whether a node has a connection to this one. Redirect sets where this one dials that node.
	ReachedBy(node string) bool
	Redirect(node, address string)

	// Wipe destroys the node's data keys, and Wiped reports whether that has succeeded.
	Wipe() error
	Wiped() bool
}

// Layouts reads and changes the cluster's layout.
type Layouts struct {
	node     LayoutsNode
	o        *Options
	roster   *Roster
	holdings *Holdings
	wake     chan struct{}
	wipedAt  time.Time // when this node destroyed its keys; only run uses it

	leadingSince atomic.Pointer[time.Time] // nil unless this node leads the control group
	transfers    transfers
}

func newLayouts(node LayoutsNode, o *Options, roster *Roster, holdings *Holdings) *Layouts {
	return &Layouts{node: node, o: o, roster: roster, holdings: holdings, wake: make(chan struct{}, 1)}
}

// Edit is one of the changes in package layout.
type Edit func(*storage.Layout, *layout.View) (*storage.Layout, error)

// Try reports whether an edit would change the layout, or returns its error. Only the leader of the control group can.
func (l *Layouts) Try(ctx context.Context, edit Edit) (changes bool, err error) {
	now, next, err := l.applyEdit(ctx, edit)
	return err == nil && !layout.Equal(now, next), err
}

// applyEdit returns the current layout and the result of an edit, without committing that result. It fails unless this
// node leads the control group. If the cluster has no layout yet, it commits the first one.
func (l *Layouts) applyEdit(ctx context.Context, edit Edit) (now, next *storage.Layout, err error) {
	control := l.node.Control()
	if err := control.MustLead(); err != nil {
		return nil, nil, err
	}
	if control.Layout().Version == 0 {
		if err := l.commitFirstLayout(ctx); err != nil {
			return nil, nil, err
		}
	}
	now = control.Layout()
	next, err = edit(now, l.reportedView(now))
	return now, next, err
}

// WantedVoters is [layout.WantedVoters] for the layout that this node knows.
func (l *Layouts) WantedVoters() int { return layout.WantedVoters(l.roster.Layout()) }

// Change applies an edit. If another change comes first, it judges the edit again.
func (l *Layouts) Change(ctx context.Context, edit Edit) error {
	for {
		now, next, err := l.applyEdit(ctx, edit)
		if err != nil || layout.Equal(now, next) {
			return err
		}
		if done, err := l.commitLayout(ctx, next); done || err != nil {
			return err
		}
	}
}

// commitLayout proposes the successor of the layout that has the version of next. done is false if that is not the
// current one.
func (l *Layouts) commitLayout(ctx context.Context, next *storage.Layout) (done bool, err error) {
	command := &machine.LayoutPut{Row: *next}
	command.Row.Version++
	code, err := l.node.Control().Commit(ctx, command)
	if err == nil && code != machine.CodeOK && code != machine.CodePrecondition {
		err = fmt.Errorf("storing the layout: %v", code)
	}
	return err == nil && code == machine.CodeOK, err
}

// commitFirstLayout stores the layout that the configuration describes.
func (l *Layouts) commitFirstLayout(ctx context.Context) error {
	if !l.roster.listsAllReplicas() {
		return layout.Refusal("cluster.members of " + l.o.Self + " lacks a node of the cluster: correct it")
	}
	first := ConfiguredLayout(l.o.Members, l.o.Groups)
	layout.CopySettings(first, l.o.Layout)
	for name, status := range l.fetchStatuses(ctx, first) {
		layout.Find(first, name).Zone = status.Zone
	}
	_, err := l.commitLayout(ctx, first)
	return err
}

// run follows the layout as long as the node runs, and plans while this node leads the control group.
func (l *Layouts) run(ctx context.Context) {
	for {
		if err := l.roster.SaveLayout(); err != nil {
			l.o.Repeated.Warn("cannot save the list of nodes", "err", err)
		}
		l.leaveIfTold(ctx)
		l.requestConnections(ctx)
		l.announceAddresses(ctx)
		if l.node.Control().MustLead() != nil {
			l.leadingSince.Store(nil)
		} else {
			l.leadingSince.CompareAndSwap(nil, new(time.Now()))
			l.advanceLayout(ctx)
		}
		select {
		case <-ctx.Done():
			return
		case <-l.wake:
		case <-time.After(beat.Until(pollInterval)):
		}
	}
}

// advanceLayout takes the layout one step towards its goal. After an error it tries again at its next call.
func (l *Layouts) advanceLayout(ctx context.Context) {
	now := l.node.Control().Layout()
	if now.Version == 0 {
		l.commitFirstLayout(ctx)
		return
	}
	if next := layout.RaiseFloors(now, l.roster.Layout().Nodes); !layout.Equal(now, next) {
		l.commitRecovery(ctx, now, next)
		return
	}
	if layout.Idle(now, l.reportedView(now)) {
		return
	}
	if next := layout.Plan(now, l.confirmedView(ctx, now)); !layout.Equal(now, next) {
		if done, _ := l.commitLayout(ctx, next); done {
			l.logChanges(now, next)
		}
	}
}

// commitRecovery records a recovery in the audit log, and then replicates its floors, which only the survivors know.
func (l *Layouts) commitRecovery(ctx context.Context, now, next *storage.Layout) {
	var lost []string
	for i, n := range next.Nodes {
		if n.Lost && n.Floor > now.Nodes[i].Floor {
			lost = append(lost, n.Name)
		}
	}
	event := &machine.Audit{Act: audit.Act{Kind: audit.Recover, Detail: "lost=" + strings.Join(lost, ",")}}
	if _, err := l.node.Control().Commit(ctx, event); err == nil {
		l.commitLayout(ctx, next)
	}
}

// logChanges logs each group whose voters or learners differ between two layouts.
func (l *Layouts) logChanges(from, to *storage.Layout) {
	for id, g := range to.Groups {
		if was := from.Groups[id]; !slices.Equal(was.Voters, g.Voters) || !slices.Equal(was.Learners, g.Learners) {
			l.o.Log.Info("changed the placement of a group", "group", id, "voters", g.Voters, "learners", g.Learners,
				"leaving", g.Leaving)
		}
	}
}

// ownAddresses returns an announcement of the addresses and the zone in this node's configuration.
func (l *Layouts) ownAddresses() *peerrpc.Announce {
	o := l.o
	own := o.Members[slices.IndexFunc(o.Members, func(m Member) bool { return m.Node == o.Self })]
	return &peerrpc.Announce{Peer: own.Peer, Client: own.Client, Zone: o.Zone}
}

// requestConnections tells this node's address to the nodes that accept its connections, but make none to it. They
// cannot always learn it from the layout: the control group may need this node for a quorum, or they may have no layout
// yet.
func (l *Layouts) requestConnections(ctx context.Context) {
	if l.roster.Layout().Version == 0 {
		return
	}
	var telling sync.WaitGroup
	for _, node := range l.roster.Nodes() {
		if node != l.o.Self && l.o.Peers.Reachable(node) && !l.node.ReachedBy(node) {
			telling.Go(func() { l.o.Peers.Call(ctx, node, l.ownAddresses()) })
		}
	}
	telling.Wait()
}

// announceAddresses tells the leader of the control group if this node's configuration may have other addresses or
// another zone than the layout. It asks all nodes, because a leader that dials the old address cannot make itself
// known.
func (l *Layouts) announceAddresses(ctx context.Context) {
	call := l.ownAddresses()
	listed := layout.Find(l.roster.Layout(), l.o.Self)
	if listed == nil || !layout.Serves(listed) {
		return
	}
	unchanged := listed.Peer == call.Peer && listed.Client == call.Client && listed.Zone == call.Zone
	if unchanged && l.node.Control().Fresh() {
		return
	}
	for _, m := range l.roster.Members() {
		if !l.o.Peers.Reachable(m.Node) {
			continue
		}
		if l.o.Peers.Call(ctx, m.Node, call) == nil {
			if call.Refusal != "" {
				l.o.Repeated.Warn("the cluster has refused this node's new addresses", "reason", call.Refusal)
			}
			return
		}
	}
}

// HandleAnnounce adopts the addresses and the zone of another node.
func (l *Layouts) HandleAnnounce(node string, call *peerrpc.Announce) error {
	l.node.Redirect(node, call.Peer)
	if l.node.Control() == nil {
		return peerrpc.ErrRefused
	}
	ctx, cancel := context.WithTimeout(context.Background(), l.o.CommitTimeout)
	defer cancel()
	edit := func(now *storage.Layout, _ *layout.View) (*storage.Layout, error) {
		return layout.Move(now, node, call.Peer, call.Client, call.Zone)
	}
	changes, err := l.Try(ctx, edit)
	if changes {
		_, err = l.node.Control().Record(ctx, &machine.Audit{Act: audit.Act{
			Principal: "node/" + node, Kind: audit.NodeMove, Subject: "node/" + node,
			Detail: layout.Describe(call.Client, call.Peer, call.Zone),
		}})
	}
	if changes && err == nil {
		err = l.Change(ctx, edit)
	}
	if refusal, ok := errors.AsType[layout.Refusal](err); ok {
		call.Refusal = string(refusal)
		return nil
	}
	return err
}

// removalTimeout is how long a node without keys waits for the cluster to record its removal.
const removalTimeout = time.Minute

// leaveIfTold destroys this node's keys when the layout says so, and ends the node when it is removed.
func (l *Layouts) leaveIfTold(ctx context.Context) {
	_, number := raftlog.SplitReplica(l.o.Replica)
	wiping := func() bool {
		own := layout.Find(l.roster.Layout(), l.o.Self)
		// A node that should wipe has a vote only after "sealmq recover", and then it has the only copy.
		return own != nil && own.State == storage.NodeWiping && !l.node.HasAnyVote()
	}
	switch {
	case l.roster.Admits(l.o.Self, number) == raftlog.AdmitRemoved,
		l.node.Wiped() && time.Since(l.wipedAt) > removalTimeout:
		l.o.Fatal(raftlog.ErrRemoved)
	// An old layout may be about an earlier node of this name, so the leader must confirm it.
	case !l.node.Wiped() && wiping() && l.node.Control().CatchUp(ctx) == nil && wiping():
		if err := l.node.Wipe(); err != nil {
			l.o.Repeated.Error("cannot destroy the keys of this node, which is leaving the cluster", "err", err)
			return
		}
		l.o.Log.Info("destroyed the data keys, because this node is leaving the cluster")
		l.wipedAt = time.Now()
	}
}
