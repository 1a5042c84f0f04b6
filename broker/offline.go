package broker

import (
	"cmp"
	"context"
	"log/slog"
	"net"

	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/storage"
)

// GroupEnd describes the end of a group's log on a stopped node.
type GroupEnd = restore.GroupEnd

// RecoveryError means that the state of the other nodes does not allow a recovery.
type RecoveryError = restore.RecoveryError

// Format creates a node's data directory with key rings, an empty journal and empty stores. It writes the NODE file
// last. The directory must be empty or not exist. If Format fails, it removes the files that it created.
func Format(o Options) error {
	if err := o.fillAndValidate(); err != nil {
		return err
	}
	dir := o.dirConfig()
	return datadir.Format(&dir, o.Node)
}

// InUse reports whether a process is using a data directory. It changes nothing. The result may be out of date
// immediately; only [Open] takes the lock.
func InUse(dataDir string) bool { return datadir.InUse(dataDir) }

// Formatted reports whether a directory is the complete data directory of a node.
func Formatted(dataDir string) bool { return datadir.Formatted(dataDir) }

// Restoring reports whether a data directory holds a restore that has not finished.
func Restoring(dataDir string) bool { return datadir.Restoring(dataDir) }

// ReadRings returns the data keys of a node, for tools that inspect its files.
func ReadRings(o Options) (*atrest.Rings, error) {
	dir := o.dirConfig()
	return datadir.ReadRings(&dir)
}

// Reseed marks a stopped node so that its next [Open] copies a snapshot from another node. The snapshot replaces all
// stores. The journal must be intact. If the data directory is missing or empty, Reseed creates it and returns the name
// of a new replica, because the Raft votes of the old replica are lost.
func Reseed(o Options) (replica string, err error) {
	if err := o.fillAndValidate(); err != nil {
		return "", err
	}
	dir := o.dirConfig()
	return datadir.Reseed(&dir)
}

// Inspect returns the end of each group's log on a stopped node.
func Inspect(o Options) ([]GroupEnd, error) {
	if err := o.fillAndValidate(); err != nil {
		return nil, err
	}
	return restore.Inspect(o.restoreOptions())
}

// InspectLedger compares the ledger of a stopped node with that at the backup destination.
func InspectLedger(ctx context.Context, o Options) (restore.MissedLedger, error) {
	if err := o.fillAndValidate(); err != nil {
		return restore.MissedLedger{}, err
	}
	return restore.InspectLedger(ctx, o.restoreOptions())
}

// InspectBackups compares some groups of a stopped node with the newest backup that has them.
func InspectBackups(ctx context.Context, o Options, groups storage.GroupSet) (restore.NewerBackup, error) {
	if err := o.fillAndValidate(); err != nil {
		return restore.NewerBackup{}, err
	}
	return restore.InspectBackups(ctx, o.restoreOptions(), groups)
}

// Recover reconfigures a stopped node so that it runs without the other nodes after its next [Open]. Use it when the
// quorum is permanently lost. It returns the end of each group's log.
func Recover(o Options) ([]GroupEnd, error) {
	if err := o.fillAndValidate(); err != nil {
		return nil, err
	}
	return restore.Recover(o.restoreOptions())
}

// RecoverGroups finds the groups that have no quorum without the lost nodes, and if write is true recovers those that
// this stopped node should continue. See [restore.RecoverGroups].
func RecoverGroups(ctx context.Context, o Options, lost []string, write bool, lostGroups ...int) ([]GroupEnd, error) {
	if err := o.fillAndValidate(); err != nil {
		return nil, err
	}
	ids, err := loadIdentities(&o)
	if err != nil {
		return nil, err
	}
	n := o.restoreOptions()
	n.Dial = func(ctx context.Context, name, address string) (net.Conn, error) {
		return visitPeer(ctx, &o, ids.peer, name, address)
	}
	return restore.RecoverGroups(ctx, &n, lost, write, lostGroups...)
}

// Restore creates a node's data directory from a backup. See [restore.Restore].
func Restore(ctx context.Context, o Options, from restore.Restoration) (*restore.Restored, error) {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if err := o.fillAndValidate(); err != nil {
		return nil, err
	}
	n := o.restoreOptions()
	return restore.Restore(ctx, &n, from, server.GroupOf)
}

// restoreOptions returns the options for package restore.
func (o *Options) restoreOptions() restore.Options {
	return restore.Options{Config: o.dirConfig(), MailboxCacheBytes: o.nodeMemory().Mailboxes}
}
