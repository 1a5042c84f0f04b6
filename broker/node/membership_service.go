package node

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// newMembership creates the membership service of a node.
func newMembership(n *Node) *membership.Service {
	return membership.New(membershipNode{n}, membership.Options{
		Self: n.o.Node, Replica: n.dir.Replica(), Zone: n.o.Zone, Members: n.o.Members, Groups: n.o.Groups,
		Layout: n.dir.Layout, RaftTimeout: n.o.RaftTimeout, CommitTimeout: FreshFor, Peers: n.rpc,
		Log: n.log, Repeated: n.repeated, Fatal: n.fatal, Dropping: n.o.Testing.Dropping,
	})
}

// membershipNode implements [membership.Node].
type membershipNode struct{ *Node }

func (n membershipNode) StartedFromSnapshot() bool           { return n.fromSnapshot.Load() }
func (n membershipNode) PeerKey(node string) (PeerKey, bool) { return n.peers.Of(node) }
func (n membershipNode) HasAnyVote() bool                    { return n.anyGroup((*Group).HasVote) }
func (n membershipNode) ReachedBy(node string) bool          { return n.host.ReachedBy(node) }
func (n membershipNode) DiskFull() bool                      { return n.disks.Space.OwnIsFull() }
func (n membershipNode) Wiped() bool                         { return n.wiped.Load() }

func (n membershipNode) MailGroup(id uint16) membership.MailGroup { return placedGroup{n.mail[id-1]} }

func (n membershipNode) Control() membership.Control {
	if n.joined.Load() == nil {
		return nil
	}
	return n.control
}

func (n membershipNode) Leader(group uint16) string {
	if group == controlGroup {
		return n.control.Leader()
	}
	return n.mail[group-1].Leader()
}

// incarnationsPerSecond converts the incarnation of a restored cluster to the Unix time of its restore.
const incarnationsPerSecond = 1e9

func (n membershipNode) RecoveredAt() int64 {
	return max(int64(n.Incarnation()/incarnationsPerSecond), n.dir.RecoveredAt())
}

func (n membershipNode) SaveLayout(l *storage.Layout) error {
	return n.dir.WriteLayout(l)
}

func (n membershipNode) LastReport(node string) (layout.Seen, time.Time) {
	key, _ := n.peers.Of(node)
	encoded, heard := n.host.Report(node)
	r, reported := parseReport(encoded)
	if node == n.o.Node {
		r.disk = n.disks.Space.Usage()
	}
	return layout.Seen{
		Answers:   node == n.o.Node || n.host.Reachable(node) && time.Since(heard) < silentAfter,
		Outdated:  reported && r.level < n.control.Level(),
		Key:       key.Hash,
		Full:      n.disks.Space.IsFull(node),
		Seeding:   r.lacks == LacksState,
		DiskBytes: r.disk.Total,
		FreeBytes: r.disk.Free,
	}, heard
}

func (n membershipNode) Redirect(node, address string) {
	if host := n.newestHost.Load(); host != nil {
		host.Redirect(node, address)
	}
}

func (n membershipNode) Wipe() error {
	if err := n.dir.DestroyKeys(); err != nil {
		return err
	}
	n.wiped.Store(true)
	return nil
}

func (n membershipNode) OwnHoldings() (all []Holding) {
	if n.joined.Load() == nil {
		return nil
	}
	describe := func(g *Group) Holding {
		at := g.Status()
		voters, _ := g.configuredNodes()
		return Holding{
			Group: g.id, Term: at.Term, Commit: at.Commit, Applied: at.Applied, Leader: at.Leader, Level: g.Level(),
			Vote: g.HasVote(), Voters: voters, Time: g.TimeState(),
		}
	}
	all = append(all, describe(&n.control.Group))
	for g := range n.heldReplicas() {
		one := describe(&g.Group)
		one.LacksBodies = g.bodies.MayLackBodies()
		one.Mailboxes = g.Mailboxes()
		one.LiveBytes = g.bodies.LiveBytes()
		all = append(all, one)
	}
	return all
}

// placedGroup implements [membership.MailGroup].
type placedGroup struct{ *MailGroup }

func (g placedGroup) HasLog() bool                          { return g.node.journal.Group(g.id).LastIndex() > 0 }
func (g placedGroup) StopReplica(ctx context.Context) error { return g.stopReplica(ctx) }
func (g placedGroup) EndCopy()                              { g.node.host.Stand(nil) }
func (g placedGroup) MarkAbsent() error                     { return g.node.stores.MarkAbsent(g.id) }
func (g placedGroup) DeleteData(ctx context.Context) error  { return g.node.stores.Clear(ctx, g.id) }

func (g placedGroup) DeleteLog() error {
	log := g.node.journal.Group(g.id)
	first, _ := log.Base()
	return log.TruncateSuffix(first)
}

func (g placedGroup) StartReplica() error {
	replica, err := g.startReplica()
	if err != nil {
		return err
	}
	g.node.tasks.Go(replica.proposeTicks)
	return nil
}

func (g placedGroup) CopyRows(ctx context.Context, sources []string, minIndex uint64) error {
	n := g.node
	transfer := n.snapshots.NewTransfer(n.host, n.stores, g.id)
	transfer.MinIndex = minIndex
	if !n.votesIn(g.id) { // Only a move is throttled. A group needs a missing voter back as soon as possible.
		transfer.RateLimit = func() int64 { return n.membership.Roster.Layout().MoveRate }
	}
	transfer.Wanted = func() bool { return n.Placement(g.id).Has(n.o.Node) }
	transfer.BeforeCommit = func(at storage.Applied) error {
		return raftlog.GoOnBehind(n.journal.Group(g.id), at.Index, at.Term)
	}
	if err := transfer.TrySources(ctx, sources); err != nil {
		return err
	}
	n.snapshots.Progress.DoneBytes.Store(0)
	return nil
}
