package broker

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// A node with an empty disk cannot know whether it has voted before. It therefore waits, with nothing but the directory
// WAITING in its data directory. A replica is formatted in there, and runs only after it has been moved up. The mark is
// on the same disk as the data, so a disk that is merely not mounted is never taken for an empty one.
const (
	waitingDir = "WAITING"
	firstDraft = "first"  // the node's first replica, which votes at once
	laterDraft = "later"  // a replica that copies a snapshot before it votes
	calledMark = "called" // a running node has connected, so no first replica may be formatted
)

// HasData reports whether a data directory has anything but the mark of [MarkWaiting].
func HasData(dataDir string) (bool, error) {
	entries, err := durable.ReadDir(dataDir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return len(entries) > 0 && !IsWaiting(dataDir), err
}

// MarkWaiting makes a node wait in [AwaitData] if its data directory is missing or empty.
func MarkWaiting(dataDir string) error {
	if has, err := HasData(dataDir); has || err != nil {
		return err
	}
	return durable.MakeDir(filepath.Join(dataDir, waitingDir))
}

// IsWaiting reports whether a node needs [AwaitData] before it can be opened.
func IsWaiting(dataDir string) bool {
	_, err := files.Stat(filepath.Join(dataDir, waitingDir))
	return err == nil && !datadir.Formatted(dataDir)
}

// CheckNewHost returns an error if a node does not belong on this host, because the host lacks its address or because
// the node is running elsewhere.
func CheckNewHost(ctx context.Context, o Options) error {
	ids, err := loadIdentities(&o)
	if err != nil {
		return err
	}
	if runsElsewhere(ctx, &o, ids) {
		return &ConfigError{Option: "node", Reason: o.Node + " is already running"}
	}
	l, err := bind("client", o.Client.Address)
	if err != nil {
		return err
	}
	return l.Close()
}

// runsElsewhere reports whether another process already answers at this node's own peer address.
func runsElsewhere(ctx context.Context, o *Options, ids *identities) bool {
	return slices.ContainsFunc(o.Members, func(m Member) bool {
		return m.Node == o.Node && isPeerRunning(ctx, o, ids, m)
	})
}

// isPeerRunning reports whether a node serves its peer port, which a waiting node does not.
func isPeerRunning(ctx context.Context, o *Options, ids *identities, m Member) bool {
	c, err := visitPeer(ctx, o, ids.peer, m.Node, m.Peer)
	if err == nil {
		c.Close()
	}
	return err == nil
}

// emptyDisk is the data directory of a waiting node. Each of its steps can be repeated after a crash.
type emptyDisk struct{ o Options }

// path returns the path of a draft, which is a data directory in preparation below WAITING.
func (d emptyDisk) path(draft string) string { return filepath.Join(d.o.DataDir, waitingDir, draft) }

// hasDraft reports whether a draft has been formatted completely.
func (d emptyDisk) hasDraft(draft string) bool { return datadir.Formatted(d.path(draft)) }

// hasSeenCluster reports whether the node has met a running one while it waited.
func (d emptyDisk) hasSeenCluster() bool {
	_, err := files.Stat(d.path(calledMark))
	return err == nil || d.hasDraft(laterDraft)
}

// formatDraft creates a draft as the node's first replica or as a later one, unless the draft is already complete.
func (d emptyDisk) formatDraft(draft string) error {
	if d.hasDraft(draft) {
		return nil
	}
	o := d.o
	o.DataDir = d.path(draft)
	if err := files.RemoveAll(o.DataDir); err != nil {
		return err
	}
	if draft == firstDraft {
		return Format(o)
	}
	_, err := Reseed(o)
	return err
}

// adoptDraft moves a draft into the data directory. NODE comes last, because it makes a directory complete.
func (d emptyDisk) adoptDraft(draft string) error {
	const last = "NODE"
	moveUp := func(name string) error {
		return durable.Rename(filepath.Join(d.path(draft), name), filepath.Join(d.o.DataDir, name))
	}
	entries, err := files.ReadDir(d.path(draft))
	for _, e := range entries {
		if err == nil && e.Name() != last {
			err = moveUp(e.Name())
		}
	}
	if err != nil {
		return err
	}
	if err := moveUp(last); err != nil {
		return err
	}
	return d.removeMark()
}

// removeMark durably deletes the directory WAITING with all drafts, if it exists.
func (d emptyDisk) removeMark() error {
	if _, err := files.Stat(d.path("")); err != nil {
		return nil
	}
	if err := files.RemoveAll(d.path("")); err != nil {
		return err
	}
	return durable.SyncDir(d.o.DataDir)
}
