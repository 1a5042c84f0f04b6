package node

import (
	"context"
	"errors"
	"time"

	"github.com/sealmq/sealmq/broker/internal/backups"
	"github.com/sealmq/sealmq/broker/internal/headers"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/storage"
)

// These types appear in the methods of [Node]. Package backups documents them.
type (
	Backups       = backups.Service
	BackupStatus  = backups.Status
	BackupRefusal = backups.Refusal
)

// Backups returns the node's backup service.
func (n *Node) Backups() *Backups { return n.backups }

// newBackups creates the backup service of a node.
func newBackups(n *Node) *Backups {
	return backups.New(backupNode{n}, backups.Options{
		Self: n.o.Node, Cluster: n.o.Cluster, Incarnation: n.Incarnation(), Groups: n.o.Groups,
		RaftTimeout: n.o.RaftTimeout, DigestTimeout: checksumTimeout, PointTimeout: n.o.Testing.PointPatience,
		Peers: n.rpc, Log: n.log, WrapDestination: n.o.Testing.Destination,
		ErasureDelay: n.o.Testing.ErasureDelay, BeforeCutStep: n.o.Testing.BeforeCutStep,
	})
}

// Setup returns the part of this node's configuration that backups include.
func (n *Node) Setup() (s backup.NodeSetup) {
	if n.o.Setup != nil {
		s = n.o.Setup(n.keys.Status().Root)
	}
	if n.membership.Roster.Layout().LeaderZone != "" { // It depends on the zones, which a restore does not carry over.
		s.Omitted = append(s.Omitted, "leader-zone")
	}
	s.Node = n.o.Node
	return s
}

// handleSetup answers another node's request for the part of this node's configuration that backups include.
func (n *Node) handleSetup(_ string, call *peerrpc.NodeSetup) error {
	if n.joined.Load() == nil {
		return peerrpc.ErrRefused
	}
	call.Reply = n.Setup()
	return nil
}

// handleListeners answers another node's request for the settings of this node's listeners.
func (n *Node) handleListeners(_ string, call *peerrpc.NodeListeners) error {
	if n.joined.Load() == nil {
		return peerrpc.ErrRefused
	}
	call.Reply = n.Setup().Listeners
	return nil
}

// handleCut passes a step of a backup's cut to the backup service. It refuses until the groups have started.
func (n *Node) handleCut(from string, call *peerrpc.BackupCut) error {
	if n.joined.Load() == nil {
		return peerrpc.ErrRefused
	}
	return n.backups.HandleCut(from, call)
}

// handleLacksPoint passes a question about a backup point to the backup service. It refuses until the groups have
// started.
func (n *Node) handleLacksPoint(from string, call *peerrpc.LacksPoint) error {
	if n.joined.Load() == nil || int(call.Group) > n.o.Groups {
		return peerrpc.ErrRefused
	}
	return n.backups.HandleLacksPoint(from, call)
}

// backupNode implements [backups.Node].
type backupNode struct{ *Node }

func (n backupNode) Control() backups.Control   { return backupControl{n.control} }
func (n backupNode) Layout() *storage.Layout    { return n.membership.Roster.Layout() }
func (n backupNode) Leader(group uint16) string { return membershipNode(n).Leader(group) }
func (n backupNode) StateBytes() uint64         { return n.stores.Metrics()[storage.State].DiskBytes }
func (n backupNode) FreeBytes() int64           { return n.disks.Space.Usage().Free }

func (n backupNode) PinReplica(group uint16) (backups.Replica, func()) {
	if group == controlGroup {
		return backupReplica{Group: &n.control.Group}, func() {}
	}
	mail, unpin := n.pinMail(group)
	if mail == nil {
		return nil, unpin
	}
	return backupReplica{&mail.Group, mail}, unpin
}

// backupReplica implements [backups.Replica].
type backupReplica struct {
	*Group
	mail *Mail // nil for the control group
}

func (g backupReplica) Machine() backups.Machine  { return g.rules }
func (g backupReplica) Lifetime() context.Context { return g.life }

func (g backupReplica) CommitPoint(ctx context.Context, point [16]byte) error {
	ctx, release := g.WithLifetime(ctx)
	defer release()
	_, err := g.Commit(ctx, g.pointCommand(point))
	return err
}

// backupControl implements [backups.Control].
type backupControl struct{ *Control }

// Fresh is also false below the floor, so that this node writes no backup for the leader of an older version.
func (c backupControl) Fresh() bool { return c.Control.Fresh() && !c.isBelowFloor() }

// pointCommand returns the command that records a backup's point in the group. It names the time of the newest backup,
// so that the group can forget older points. If the control group lags on this node, the group only keeps more of them.
func (g *Group) pointCommand(point [16]byte) appender {
	row := g.node.control.Backups()
	if row.Comparison.Due { // That comparison needs the older points.
		return &machine.Point{ID: point}
	}
	return &machine.PointAfter{Point: machine.Point{ID: point}, BackupMillis: row.Newest.TimeMillis}
}

func (g backupReplica) PauseCommands(limit time.Duration) (backups.Pause, error) {
	state := g.log.State()
	if !state.Leading || g.MustLead() != nil {
		return nil, ErrNotLeader
	}
	paused, err := g.proposer.beginPause(limit)
	return backupPause{paused, g.pointCommand, state.Term}, err
}

// backupPause implements [backups.Pause].
type backupPause struct {
	*pause
	pointCommand func(point [16]byte) appender
	term         uint64 // in which this node led before the pause began
}

func (p backupPause) CommitPoint(ctx context.Context, point [16]byte) (uint64, error) {
	at := p.commitFirst(ctx, p.pointCommand(point).Append)
	if at.err == nil && at.term != p.term {
		return 0, ErrNotLeader // Another leader may have appended commands during the pause.
	}
	return at.index, at.err
}

func (g backupReplica) EachBody(ctx context.Context, at *storage.Hold, from, to uint64, fn func(backup.Body) error,
) (whole bool, err error) {
	return g.mail.bodies.Export(ctx, at, from, to, fn)
}

func (g backupReplica) EachSecret(rows storage.Reader, fn func(backup.Secret) error) error {
	erased, err := g.node.erasures.ErasedMailboxes(g.id)
	if err != nil {
		return err
	}
	return rows.Mailboxes(func(mb *storage.Mailbox) error {
		if erased[mb.ID] {
			return nil
		}
		keyring, err := rows.Keyring(mb.Number)
		if err != nil && !errors.Is(err, storage.ErrNotFound) {
			return err
		}
		key, err := rows.Secret(mb.ID, headers.FirstGeneration)
		if errors.Is(err, storage.ErrNotFound) {
			return nil // deleted just now
		} else if err != nil {
			return err
		}
		return fn(backup.Secret{
			Group: g.id, Mailbox: mb.ID, Number: mb.Number, Generation: headers.FirstGeneration, Key: key,
			KeyringVersion: keyring.Version, Keyring: keyring.Sealed,
		})
	})
}

func (g backupReplica) AwaitErasures(ctx context.Context) error {
	return g.node.erasures.AwaitDeletions(ctx, erasureReplica{g.mail})
}
