package node

import (
	"context"
	"errors"

	"github.com/sealmq/sealmq/broker/internal/backups"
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

func newBackups(n *Node) *Backups {
	return backups.New(backupNode{n}, backups.Options{
		Self: n.o.Node, Cluster: n.o.Cluster, Incarnation: n.Incarnation(), Groups: n.o.Groups,
		RaftTimeout: n.o.RaftTimeout, DigestTimeout: checksumPatience, PointTimeout: n.o.Testing.PointPatience,
		Peers: n.rpc, Log: n.log, WrapDestination: n.o.Testing.Destination,
	})
}

// Setup returns the part of this node's configuration that backups include.
func (n *Node) Setup() (s backup.NodeSetup) {
	if n.o.Setup != nil {
		s = n.o.Setup(n.keys.Status().Root)
	}
	s.Node = n.o.Node
	return s
}

func (n *Node) handleSetup(_ string, call *peerrpc.NodeSetup) error {
	if n.joined.Load() == nil {
		return peerrpc.ErrRefused
	}
	call.Reply = n.Setup()
	return nil
}

// backupNode implements [backups.Node].
type backupNode struct{ *Node }

func (n backupNode) Control() backups.Control   { return n.control }
func (n backupNode) Layout() *storage.Layout    { return n.membership.Roster.Layout() }
func (n backupNode) Leader(group uint16) string { return membershipNode(n).Leader(group) }
func (n backupNode) StateBytes() uint64         { return n.stores.Metrics()[storage.State].DiskBytes }
func (n backupNode) FreeBytes() int64           { return n.space.disk().free }

func (n backupNode) PinReplica(group uint16) (backups.Replica, func()) {
	if group == controlGroup {
		return backupReplica{Group: &n.control.Group}, func() {}
	}
	mail, unpin := n.pin(group)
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
	ctx, release := g.within(ctx)
	defer release()
	_, err := g.Commit(ctx, &machine.Point{ID: point})
	return err
}

func (g backupReplica) EachBody(ctx context.Context, from, to uint64, fn func(backup.Body) error) error {
	return g.mail.eachBody(ctx, from, to, fn)
}

func (g backupReplica) EachSecret(fn func(backup.Secret) error) error {
	return g.rows.Mailboxes(func(mb *storage.Mailbox) error {
		keyring, err := g.rows.Keyring(mb.Number)
		if err != nil && !errors.Is(err, storage.ErrNotFound) {
			return err
		}
		key, err := g.rows.Secret(mb.ID, FirstGeneration)
		if errors.Is(err, storage.ErrNotFound) {
			return nil // deleted just now
		} else if err != nil {
			return err
		}
		return fn(backup.Secret{
			Group: g.id, Mailbox: mb.ID, Number: mb.Number, Generation: FirstGeneration, Key: key,
			KeyringVersion: keyring.Version, Keyring: keyring.Sealed,
		})
	})
}

func (g backupReplica) AwaitErasures(ctx context.Context) error {
	pending, err := g.node.erasures.pending()
	if own := ofGroup(pending, g.id); err == nil && len(own) > 0 {
		err = g.node.erasures.awaitDeletion(ctx, g.mail, own)
	}
	return err
}
