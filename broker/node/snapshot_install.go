package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/internal/snapshot"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// A node that cannot continue with its stores replaces them at its next start, before any group runs. It collects the
// rows of all groups that it should hold in a [snapshot.Staging], and changes nothing else until they are all there.
// Then they take the place of the old stores, and the logs continue after them. A node that holds only some groups
// replaces a lagging mail group without a restart, in the same way as it gets a new one.

// ErrNeedsSeed is passed to Options.Fatal when the node cannot continue with its local state. At its next start, the
// node copies a snapshot from another node.
var ErrNeedsSeed = errors.New("this node will copy a snapshot from another node when it restarts")

// staging returns the directory in which the node collects a snapshot.
func (d *dataDir) staging() snapshot.Staging { return snapshot.Staging{DataDir: d.path} }

// Reseed marks a stopped node so that it copies a snapshot from another node at its next start. The snapshot replaces
// all stores. The journal must be intact. If the data directory is missing or empty, Reseed creates it and returns the
// name of a new replica, because the Raft votes of the old replica are lost.
func Reseed(o *Options) (replica string, err error) {
	alone := &ConfigError{Option: "cluster.members",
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
	d, err := openDataDir(o)
	if err != nil {
		return "", err
	}
	defer d.close()
	if len(membership.MembersOf(d.layout)) == 1 {
		return "", alone
	}
	// An earlier snapshot that was about to be put in place has the relocated bodies that were saved, so put it in
	// place first.
	if d.staging().Complete() && !d.staging().NeedsSalvage() {
		err = storage.InstallStaged(d.storeOptions(o, nil), d.staging().Path())
	}
	if err == nil {
		err = d.staging().Request(true)
	}
	if err != nil {
		return "", unusableError(d.path, err, false)
	}
	return "", nil
}

// replaceLaggingGroup is called when a log of this node lacks entries that no other node has in its log any more.
func (n *Node) replaceLaggingGroup(group uint16) {
	elsewhere := func(g *MailGroup) bool { return !n.votesIn(g.id) }
	if group != controlGroup && n.LayoutVersion() > 0 && slices.ContainsFunc(n.mail, elsewhere) {
		n.membership.Placer.ReplaceRows(group)
		return
	}
	n.stopForSnapshot(fmt.Errorf("this node needs log entries of group %d that the other nodes have compacted", group))
}

// stopForSnapshot ends the node, which copies a snapshot when it is opened again.
func (n *Node) stopForSnapshot(why error) {
	n.snapshotOnce.Do(func() {
		if err := n.dir.staging().Request(false); err != nil {
			n.fatal(fmt.Errorf("marking the node for a snapshot transfer: %w", err))
			return
		}
		n.fatal(fmt.Errorf("%w: %w", why, ErrNeedsSeed))
	})
}

// Seeding reports whether the node must complete a snapshot transfer before it can join its groups.
func (n *Node) Seeding() bool { return n.dir.staging().Pending() }

// installSnapshot copies a snapshot and puts it in place, before the node opens its stores.
func (n *Node) installSnapshot(ctx context.Context) (err error) {
	o := n.dir.journalOptions(&n.o, n.fatal)
	n.journal, err = journal.Open(o)
	if err != nil {
		return unusableError(o.Dir, err, false)
	}
	defer func() {
		err = errors.Join(err, n.journal.Close())
		n.journal = nil
	}()
	if !n.dir.staging().Complete() {
		if err := n.stageSnapshot(ctx); errors.Is(err, snapshot.ErrLocal) {
			return unusableError(n.dir.staging().Path(), err, false)
		} else if err != nil {
			return fmt.Errorf("copying a snapshot from another node: %w", err)
		}
		if err := n.dir.staging().MarkComplete(); err != nil {
			return unusableError(n.dir.staging().Path(), err, false)
		}
	}
	if n.dir.staging().NeedsSalvage() {
		if err := n.salvageBodies(ctx); err != nil {
			return err
		}
	}
	err = n.replaceStores()
	if err == nil {
		err = n.dir.staging().Remove()
	}
	if err != nil {
		return storesError(n.dir.path, err, true)
	}
	n.snapshots.Progress.DoneBytes.Store(0)
	n.log.Info("snapshot installed")
	return nil
}

// salvageBodies saves the relocated bodies that are not damaged, because the other nodes may be lost before they have
// given them again.
func (n *Node) salvageBodies(ctx context.Context) error {
	if err := n.space.measureOwnDisk(); err != nil {
		return err
	}
	stores := n.dir.storeOptions(&n.o, n.fatal)
	stores.Dir = n.dir.staging().Path()
	room := n.space.ownDisk()
	copied, err := 0, error(nil)
	if n.dir.staging().HasState() { // otherwise an earlier version has begun to put the snapshot in place
		copied, err = storage.Salvage(ctx, stores, n.dir.path, n.o.Groups+1, room.Free-room.MinFreeBytes())
	}
	if errors.Is(err, storage.ErrNoRoom) {
		return errors.Join(n.dir.staging().Request(true), &DataError{Path: n.dir.path, Err: err,
			Reason: "has damaged stores that still contain readable relocated messages; free enough disk space for a " +
				"second copy of them, and start the node again"})
	}
	if err == nil {
		err = n.dir.staging().MarkSalvaged()
	}
	if err != nil {
		return unusableError(n.dir.staging().Path(), err, false)
	}
	if copied > 0 {
		n.log.Info("kept the intact relocated message bodies", "copied", copied)
	}
	return nil
}

// replaceStores puts a snapshot in place when all of it is there. It can be repeated after a crash.
func (n *Node) replaceStores() error {
	stores := n.dir.storeOptions(&n.o, n.fatal)
	if err := storage.InstallStaged(stores, n.dir.staging().Path()); err != nil {
		return err
	}
	applied, err := storage.Inspect(stores, n.o.Groups+1)
	if err != nil {
		return err
	}
	for group, a := range applied {
		if a.Index == 0 {
			continue // the group is absent
		}
		if err := raftlog.GoOnBehind(n.journal.Group(uint16(group)), a.Index, a.Term); err != nil {
			return fmt.Errorf("the log of group %d: %w", group, err)
		}
	}
	return nil
}

// stageSnapshot copies the control group and all mail groups that the node should hold, into new stores in seed/.
func (n *Node) stageSnapshot(ctx context.Context) (err error) {
	peers, returned := Lend(n.o.Listener)
	host, err := n.newHost(peers)
	if err != nil {
		return err
	}
	defer returned()
	defer host.Close()
	stores := n.dir.storeOptions(&n.o, n.fatal)
	stores.Dir = n.dir.staging().Path()
	staged, err := storage.Stage(stores, n.dir.staging().NeedsSalvage())
	if err != nil {
		return errors.Join(snapshot.ErrLocal, err)
	}
	defer func() { err = errors.Join(err, staged.Close()) }()
	transfer := n.snapshots.NewTransfer(host, staged.Stores(), controlGroup)
	transfer.AfterCommit = func(group uint16) error {
		if group != controlGroup {
			return nil
		}
		copied, err := staged.Stores().Reader(controlGroup).Layout()
		if n.membership.Roster.AdoptLayout(&copied) {
			host.RosterChanged()
		}
		for id := uint16(1); id <= uint16(n.o.Groups) && err == nil; id++ {
			if n.LayoutVersion() == 0 || n.Placement(id).Has(n.o.Node) {
				transfer.Needed = append(transfer.Needed, id)
			} else {
				err = staged.Stores().MarkAbsent(id)
			}
		}
		return err
	}
	for {
		err := transfer.TrySources(ctx, n.membership.Roster.Nodes())
		switch {
		case err == nil:
			return snapshot.WriteError(staged.Finish())
		case errors.Is(err, snapshot.ErrLocal):
			return err
		case ctx.Err() != nil:
			return context.Cause(ctx)
		}
		n.repeated.Warn("snapshot transfer has not succeeded yet; retrying", "err", err)
		if err := beat.Sleep(ctx, snapshot.RetryDelay); err != nil {
			return err
		}
	}
}
