package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/internal/snapshot"
	"github.com/sealmq/sealmq/internal/sys/beat"
)

// MailGroup is a mail group on this node, whether the node holds it or not.
type MailGroup interface {
	ID() uint16
	Held() bool // a replica is running
	HasLog() bool
	Leader() string
	MustLead() error

	// StartReplica and StopReplica leave the log and the rows as they are.
	StartReplica() error
	StopReplica(context.Context) error
	// CopyRows copies a snapshot that reaches minIndex from one of the sources. An error of this node is marked with
	// [snapshot.ErrLocal]. The other nodes retain the entries after the snapshot until EndCopy is called.
	CopyRows(ctx context.Context, sources []string, minIndex uint64) error
	EndCopy()
	// MarkAbsent durably gives up the rows. DeleteLog keeps the term and the vote. DeleteData deletes rows and bodies.
	MarkAbsent() error
	DeleteLog() error
	DeleteData(context.Context) error
}

// PlacerNode is what a [Placer] needs from its node.
type PlacerNode interface {
	MailGroup(id uint16) MailGroup
	DiskFull() bool
	Wiped() bool // see [LayoutsNode]
}

// Placer brings the mail groups that this node holds in line with the layout, one at a time.
//
// The layout says which mail groups a node should hold, but the node acts only on the word of each group's leader:
//
//   - It copies a group after the leader has added it as a learner, from a holder that has applied that change. The
//     holders then keep their logs for it, so the copy cannot become too old. The bodies follow while the replica runs.
//   - It deletes a group only if, after its replica has stopped, the leader confirms a configuration without this node.
//     An outdated layout therefore deletes nothing, and a replica cannot be promoted just before it is deleted.
//
// The term and the vote of a deleted group stay, because the node may get the group again. Each step can be repeated
// after a crash: see [storage.Stores.MarkAbsent].
type Placer struct {
	node     PlacerNode
	o        *Options
	roster   *Roster
	holdings *Holdings
	wake     chan struct{}
	stopLock chan struct{} // a semaphore of one; only its holder may stop a replica
	changes  atomic.Uint64
	lagging  []atomic.Bool // by group: its log lacks entries that the leader has compacted
	clear    []atomic.Bool // by group: see IsClear
}

func newPlacer(node PlacerNode, o *Options, roster *Roster, holdings *Holdings) *Placer {
	return &Placer{
		node: node, o: o, roster: roster, holdings: holdings,
		wake: make(chan struct{}, 1), stopLock: make(chan struct{}, 1),
		lagging: make([]atomic.Bool, o.Groups+1), clear: make([]atomic.Bool, o.Groups+1),
	}
}

// LockReplicas keeps everybody else from stopping a replica until unlock is called.
func (p *Placer) LockReplicas(ctx context.Context) (unlock func(), err error) {
	select {
	case p.stopLock <- struct{}{}:
		return func() { <-p.stopLock }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// Changes returns a number that grows whenever a replica has been started, stopped or deleted.
func (p *Placer) Changes() uint64 { return p.changes.Load() }

// IsClear reports whether nothing of a group is on this node, and no transfer of it is running.
func (p *Placer) IsClear(group uint16) bool { return p.clear[group].Load() }

// ReplaceRows has the rows of a group copied again, because its log lacks entries that the leader has compacted.
func (p *Placer) ReplaceRows(group uint16) {
	p.lagging[group].Store(true)
	background.Signal(p.wake)
}

// run takes the next step for every mail group, periodically and whenever it is woken, until ctx ends. An error stops
// the node.
func (p *Placer) run(ctx context.Context) {
	for {
		wait := beat.Until(pollInterval)
		for id := 1; id <= p.o.Groups; id++ {
			pending, err := p.placeGroup(ctx, p.node.MailGroup(uint16(id)))
			switch {
			case ctx.Err() != nil:
				return
			case err != nil:
				p.o.Fatal(fmt.Errorf("moving group %d: %w", id, err))
				return
			case pending:
				wait = min(wait, p.o.RaftTimeout/4)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-p.wake:
		case <-time.After(wait):
		}
	}
}

// placeGroup takes the next step for a group. pending is true if it waits for other nodes. Errors are always local.
func (p *Placer) placeGroup(ctx context.Context, g MailGroup) (pending bool, err error) {
	if p.roster.Layout().Version == 0 || p.node.Wiped() {
		return false, nil
	}
	if g.Held() && p.lagging[g.ID()].Load() {
		if err := p.abandonRows(ctx, g); err != nil {
			return false, err
		}
	}
	switch wanted := p.roster.Placement(g.ID()).Has(p.o.Self); {
	case wanted && !g.Held():
		return p.copyGroup(ctx, g)
	case !wanted && !p.IsClear(g.ID()):
		return p.deleteGroup(ctx, g)
	}
	return false, nil
}

// abandonRows stops a replica that cannot continue with its log, and gives its rows up. The log and the bodies stay.
func (p *Placer) abandonRows(ctx context.Context, g MailGroup) error {
	unlock, err := p.LockReplicas(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	p.o.Log.Warn("the other nodes have compacted log entries that this node needs; replacing its rows of the group",
		"group", g.ID())
	err = p.stopReplica(ctx, g)
	return errors.Join(err, g.MarkAbsent())
}

// stopReplica stops the replica of a group, and tells the other nodes. The caller holds the lock of LockReplicas.
func (p *Placer) stopReplica(ctx context.Context, g MailGroup) error {
	err := g.StopReplica(ctx)
	p.changes.Add(1)
	p.holdings.SendNow()
	return err
}

// startReplica starts a replica on the rows of a group, and tells the other nodes.
func (p *Placer) startReplica(g MailGroup) error {
	p.lagging[g.ID()].Store(false)
	if err := g.StartReplica(); err != nil {
		return err
	}
	p.changes.Add(1)
	p.holdings.SendNow()
	return nil
}

// copyGroup copies the rows of a group from another node, and starts a replica on them.
func (p *Placer) copyGroup(ctx context.Context, g MailGroup) (pending bool, err error) {
	id := g.ID()
	// The flag is reset before the leader is asked. An erasure that finds the group clear thus knows that any transfer
	// is confirmed later than its own request, and cannot bring the erased mailbox here.
	wasClear := p.clear[id].Swap(false)
	c, err := p.AskLeader(ctx, id, nil)
	// A replica that has kept its log may be what the group needs to elect a leader, so it does not wait for one.
	// Nor does it wait while the disk is nearly full, because only the new rows tell it which bodies it can delete.
	if err == nil && !c.Added || (err != nil || p.node.DiskFull()) && !g.HasLog() {
		p.clear[id].Store(wasClear)
		return true, nil
	}
	defer g.EndCopy()
	err = g.CopyRows(ctx, p.snapshotSources(g), c.Applied)
	if errors.Is(err, snapshot.ErrLocal) {
		return false, err
	}
	if err != nil {
		if ctx.Err() == nil {
			p.o.Repeated.Warn("snapshot transfer has not succeeded yet; retrying", "group", id, "err", err)
		}
		return true, nil
	}
	p.o.Log.Info("snapshot of a group installed", "group", id)
	return false, p.startReplica(g)
}

// snapshotSources returns the nodes that may hold a group. The leader has the most to do, so it comes last.
func (p *Placer) snapshotSources(g MailGroup) []string {
	placement := p.roster.Placement(g.ID())
	sources := slices.Concat(placement.Voters, p.holdings.BestReport(g.ID()).Voters, placement.Learners)
	if leader := g.Leader(); slices.Contains(sources, leader) {
		sources = append(slices.DeleteFunc(sources, func(node string) bool { return node == leader }), leader)
	}
	return sources
}

// deleteGroup deletes everything that this node has of a group, if the node is out of the group's configuration.
func (p *Placer) deleteGroup(ctx context.Context, g MailGroup) (pending bool, err error) {
	if g.Held() || g.HasLog() {
		if left, err := p.leaveGroup(ctx, g); err != nil || !left {
			return true, err
		}
		if err := g.DeleteLog(); err != nil {
			return false, err
		}
		p.o.Log.Info("deleting a group that has moved to another node", "group", g.ID())
	}
	markErr := g.MarkAbsent()
	if err := errors.Join(markErr, g.DeleteData(ctx)); err != nil {
		return false, err
	}
	p.changes.Add(1)
	p.clear[g.ID()].Store(true)
	return false, nil
}

// leaveGroup stops the replica of a group and marks the group as absent, if its leader confirms that this node is out.
func (p *Placer) leaveGroup(ctx context.Context, g MailGroup) (left bool, err error) {
	confirmedOut := func() bool {
		c, err := p.AskLeader(ctx, g.ID(), nil)
		return err == nil && !c.Listed
	}
	if !g.Held() {
		return confirmedOut(), nil
	}
	if g.MustLead() == nil || !confirmedOut() { // This first reply only saves a needless stop.
		return false, nil
	}
	unlock, err := p.LockReplicas(ctx)
	if err != nil {
		return false, err
	}
	defer unlock()
	if err := p.stopReplica(ctx, g); err != nil {
		return false, err
	}
	if p.o.Dropping != nil {
		p.o.Dropping(g.ID())
	}
	if !confirmedOut() {
		return false, p.startReplica(g)
	}
	return true, g.MarkAbsent()
}

// AskLeader asks the leader of a mail group whether this node is in its configuration. It fails if the leader still has
// one of the erased mailboxes, of which there may be at most [peerrpc.MaxErased].
func (p *Placer) AskLeader(ctx context.Context, group uint16, erased [][16]byte) (peerrpc.Confirmation, error) {
	leader := p.node.MailGroup(group).Leader()
	if leader == "" {
		return peerrpc.Confirmation{}, errors.New("the group has no leader")
	}
	call := &peerrpc.ConfirmReplica{Group: group, Erased: erased}
	if err := p.o.Peers.Call(ctx, leader, call); err != nil {
		return peerrpc.Confirmation{}, err
	}
	return call.Reply, nil
}
