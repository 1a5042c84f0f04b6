package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// Format creates the data directory of a replica with key rings, an empty journal and empty stores. It writes the NODE
// file last. The directory must be empty or not exist. If Format fails, it removes the files that it created. A replica
// that replaces an earlier one copies a snapshot from another node when it starts.
func Format(o *Config, replica string) (err error) {
	if o.Incarnation > 1 && replica == o.Node {
		return &nodeerr.ConfigError{Option: "cluster.incarnation",
			Reason: "belongs to a restored cluster, in which a node cannot start with empty data"}
	}
	d, err := create(o, replica)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			d.discard()
		}
		d.Close()
	}()
	if err := journal.Create(d.JournalOptions(nil)); err != nil {
		return fmt.Errorf("creating the journal: %w", err)
	}
	if err := storage.Create(d.StoreOptions(nil)); err != nil {
		return fmt.Errorf("creating the stores: %w", err)
	}
	if replica != o.Node {
		if err := d.Staging().Request(false); err != nil {
			return fmt.Errorf("marking the node for a snapshot transfer: %w", err)
		}
	}
	if err := d.SaveInitialCopies(); err != nil {
		return err
	}
	return d.writeNodeFile()
}

// Formatted reports whether a data directory is complete.
func Formatted(dataDir string) bool {
	_, err := files.Lstat(filepath.Join(dataDir, nodeFile))
	return err == nil
}

// Reseed marks a stopped node so that it copies a snapshot from another node at its next start. The snapshot replaces
// all stores. The journal must be intact. If the data directory is missing or empty, Reseed creates it and returns the
// name of a new replica, because the Raft votes of the old replica are lost.
func Reseed(o *Config) (replica string, err error) {
	alone := &nodeerr.ConfigError{Option: "cluster.members",
		Reason: "lists only this node, so there is no other node to copy a snapshot " +
			"from. If the cluster has grown, list one more of its nodes"}
	entries, err := durable.ReadDir(o.DataDir)
	if errors.Is(err, os.ErrNotExist) || err == nil && len(entries) == 0 {
		if len(o.Members) == 1 {
			return "", alone
		}
		replica = raftlog.Replica(o.Node, uint64(time.Now().UnixMilli()))
		return replica, Format(o, replica)
	}
	d, err := Open(o)
	if err != nil {
		return "", err
	}
	defer d.Close()
	if len(membership.MembersOf(d.Layout)) == 1 {
		return "", alone
	}
	// An earlier snapshot that was about to be put in place has the relocated bodies that were saved, so put it in
	// place first.
	if d.Staging().Complete() && !d.Staging().NeedsSalvage() {
		err = storage.InstallStaged(d.StoreOptions(nil), d.Staging().Path())
	}
	if err == nil {
		err = d.Staging().Request(true)
	}
	if err != nil {
		return "", UnusableError(d.Path, err, false)
	}
	return "", nil
}
