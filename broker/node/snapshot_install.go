package node

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/internal/snapshot"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/sys/beat"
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
		if err := n.dir.Staging().Request(false); err != nil {
			n.fatal(fmt.Errorf("marking the node for a snapshot transfer: %w", err))
			return
		}
		n.fatal(fmt.Errorf("%w: %w", why, ErrNeedsSeed))
	})
}

// Seeding reports whether the node must complete a snapshot transfer before it can join its groups.
func (n *Node) Seeding() bool { return n.dir.Staging().Pending() }

// installSnapshot copies a snapshot and puts it in place, before the node opens its stores.
func (n *Node) installSnapshot(ctx context.Context) (err error) {
	o := n.dir.JournalOptions(n.fatal)
	n.journal, err = journal.Open(o)
	if err != nil {
		return datadir.UnusableError(o.Dir, err, false)
	}
	defer func() {
		err = errors.Join(err, n.journal.Close())
		n.journal = nil
	}()
	if !n.dir.Staging().Complete() {
		if err := n.stageSnapshot(ctx); errors.Is(err, snapshot.ErrLocal) {
			return datadir.UnusableError(n.dir.Staging().Path(), err, false)
		} else if err != nil {
			return fmt.Errorf("copying a snapshot from another node: %w", err)
		}
		if err := n.dir.Staging().MarkComplete(); err != nil {
			return datadir.UnusableError(n.dir.Staging().Path(), err, false)
		}
	}
	if n.dir.Staging().NeedsSalvage() {
		if err := n.salvageBodies(ctx); err != nil {
			return err
		}
	}
	err = n.replaceStores()
	if err == nil {
		err = n.dir.Staging().Remove()
	}
	if err != nil {
		return datadir.StoresError(n.dir.Path, err, true)
	}
	n.snapshots.Progress.DoneBytes.Store(0)
	n.log.Info("snapshot installed")
	return nil
}

// salvageBodies saves the relocated bodies that are not damaged, because the other nodes may be lost before they have
// given them again.
func (n *Node) salvageBodies(ctx context.Context) error {
	if err := n.disks.Space.Measure(); err != nil {
		return err
	}
	stores := n.dir.StoreOptions(n.fatal)
	stores.Dir = n.dir.Staging().Path()
	room := n.disks.Space.Usage()
	copied, err := 0, error(nil)
	if n.dir.Staging().HasState() { // otherwise an earlier version has begun to put the snapshot in place
		copied, err = storage.Salvage(ctx, stores, n.dir.Path, n.o.Groups+1, room.Free-room.MinFreeBytes())
	}
	if errors.Is(err, storage.ErrNoRoom) {
		return errors.Join(n.dir.Staging().Request(true), &nodeerr.DataError{Path: n.dir.Path, Err: err,
			Reason: "has damaged stores that still contain readable relocated messages; free enough disk space for a " +
				"second copy of them, and start the node again"})
	}
	if err == nil {
		err = n.dir.Staging().MarkSalvaged()
	}
	if err != nil {
		return datadir.UnusableError(n.dir.Staging().Path(), err, false)
	}
	if copied > 0 {
		n.log.Info("kept the intact relocated message bodies", "copied", copied)
	}
	return nil
}

// replaceStores puts a snapshot in place when all of it is there. It can be repeated after a crash.
func (n *Node) replaceStores() error {
	stores := n.dir.StoreOptions(n.fatal)
	if err := storage.InstallStaged(stores, n.dir.Staging().Path()); err != nil {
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
	stores := n.dir.StoreOptions(n.fatal)
	stores.Dir = n.dir.Staging().Path()
	staged, err := storage.Stage(stores, n.dir.Staging().NeedsSalvage())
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
