package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/internal/durable"
	"github.com/sealmq/sealmq/internal/files"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// A node takes a seed if it was away for longer than the other nodes keep entries for it, or if its stores are damaged
// or differ from those of a majority. The seed has the rows of all groups that the node should hold. It comes from
// other nodes, into a directory of its own, and nothing that this node has is changed until all rows are there. Then
// the seed takes the place of the old stores, and the logs go on behind it. Until then no group runs on this node.
// Bodies come later, while the node works (bodies.go). A node that holds only some groups replaces a mail group that
// has fallen behind without a restart, in the way that it gets a new one (placer.go).
//
//	seed/        exists while a node needs a seed, or has not finished taking one
//	seed/all     exists if relocated bodies may be damaged too, until the undamaged ones are saved
//	seed/whole   exists once all rows are there and durable
//	seed.done/   is a seed/ that has done its work and is being removed
//
// After a crash before seed/whole exists, the node takes a new seed. After a later crash, it repeats the steps that
// follow.

// ErrNeedsSeed is passed to Options.Fatal when the node cannot continue with its local state. At its next start, the
// node copies a snapshot from another node.
var ErrNeedsSeed = errors.New("this node will copy a snapshot from another node when it restarts")

const seedDir = "seed"

func (d *dataDir) seedPath() string { return filepath.Join(d.path, seedDir) }

func (d *dataDir) endedSeedPath() string { return d.seedPath() + ".done" }

// seedHas reports whether a file is in seed/ or, if name is "", whether seed/ exists.
func (d *dataDir) seedHas(name string) bool {
	_, err := files.Lstat(filepath.Join(d.seedPath(), name))
	return err == nil
}

const (
	seedAll   = "all"
	seedWhole = "whole"
)

// wantSeed notes that the node needs a seed when it is opened next, whatever became of an earlier one. everything says
// that even relocated bodies may be damaged.
func (d *dataDir) wantSeed(everything bool) error {
	if err := d.endSeed(); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := files.MkdirAll(d.seedPath(), 0o700); err != nil {
		return err
	}
	if everything {
		if err := durable.Replace(filepath.Join(d.seedPath(), seedAll), nil); err != nil {
			return err
		}
	}
	return durable.SyncDir(d.path)
}

// endSeed removes seed/ in one step, because a part of what it notes would mean something else.
func (d *dataDir) endSeed() error {
	done := d.endedSeedPath()
	if err := files.RemoveAll(done); err != nil {
		return err
	}
	if err := errors.Join(files.Rename(d.seedPath(), done), durable.SyncDir(d.path)); err != nil {
		return err
	}
	return files.RemoveAll(done)
}

// Reseed marks a stopped node so that it copies a snapshot from another node at its next start. The snapshot replaces
// all stores. The journal must be intact. If the data directory is missing or empty, Reseed creates it and returns the
// name of a new replica, because the Raft votes of the old replica are lost.
func Reseed(o *Options) (replica string, err error) {
	alone := &ConfigError{"cluster.members", "lists only this node, so there is no other node to copy a snapshot " +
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
	if len(membersOf(d.layout)) == 1 {
		return "", alone
	}
	// An earlier seed that was about to be put in place has the relocated bodies that were saved, so put it in place
	// first.
	if d.seedHas(seedWhole) && !d.seedHas(seedAll) {
		err = storage.Transplant(d.storeOptions(o, nil), d.seedPath())
	}
	if err == nil {
		err = d.wantSeed(true)
	}
	if err != nil {
		return "", unusable(d.path, err, false)
	}
	return "", nil
}

// lacks is called when a log of this node lacks entries that no other node has in its log any more.
func (n *Node) lacks(group uint16) {
	elsewhere := func(g *MailGroup) bool { return !n.votesIn(g.id) }
	if group != controlGroup && n.LayoutVersion() > 0 && slices.ContainsFunc(n.mail, elsewhere) {
		n.placer.lacking[group].Store(true)
		background.Signal(n.placer.wake)
		return
	}
	n.needsSeed(fmt.Errorf("this node needs log entries of group %d that the other nodes have compacted", group))
}

// needsSeed ends the node, which takes a seed when it is opened again.
func (n *Node) needsSeed(why error) {
	n.lacking.Do(func() {
		if err := n.dir.wantSeed(false); err != nil {
			n.fatal(fmt.Errorf("marking the node for a snapshot transfer: %w", err))
			return
		}
		n.fatal(fmt.Errorf("%w: %w", why, ErrNeedsSeed))
	})
}

// Seeding reports whether the node must complete a snapshot transfer before it can join its groups.
func (n *Node) Seeding() bool { return n.dir.seedHas("") }

// takeSeed takes a seed and puts it in place, before the node opens its stores.
func (n *Node) takeSeed(ctx context.Context) (err error) {
	o := n.dir.journalOptions(&n.o, n.fatal)
	if n.journal, err = journal.Open(o); err != nil {
		return unusable(o.Dir, err, false)
	}
	defer func() {
		err = errors.Join(err, n.journal.Close())
		n.journal = nil
	}()
	if !n.dir.seedHas(seedWhole) {
		if err := n.seedNode(ctx); errors.Is(err, errPlant) {
			return unusable(n.dir.seedPath(), err, false)
		} else if err != nil {
			return fmt.Errorf("copying a snapshot from another node: %w", err)
		}
		if err := durable.Replace(filepath.Join(n.dir.seedPath(), seedWhole), nil); err != nil {
			return unusable(n.dir.seedPath(), err, false)
		}
	}
	if n.dir.seedHas(seedAll) {
		if err := n.salvage(ctx); err != nil {
			return err
		}
	}
	err = n.plantSeed()
	if err == nil {
		err = n.dir.endSeed()
	}
	if err != nil {
		return badStores(n.dir.path, err, true)
	}
	n.copying.done.Store(0)
	n.log.Info("snapshot installed")
	return nil
}

// salvage saves the relocated bodies that are not damaged, because the other nodes may be lost before they have given
// them again.
func (n *Node) salvage(ctx context.Context) error {
	if err := n.space.measure(); err != nil {
		return err
	}
	stores := n.dir.storeOptions(&n.o, n.fatal)
	stores.Dir = n.dir.seedPath()
	room := n.space.disk()
	copied, err := 0, error(nil)
	if n.dir.seedHas(storage.State.String()) { // otherwise an earlier version has begun to put the seed in place
		copied, err = storage.Salvage(ctx, stores, n.dir.path, n.o.Groups+1, room.free-room.lowBytes())
	}
	if errors.Is(err, storage.ErrNoRoom) {
		return errors.Join(n.dir.wantSeed(true), &DataError{Path: n.dir.path, Err: err,
			Reason: "has damaged stores that still contain readable relocated messages; free enough disk space for a " +
				"second copy of them, and start the node again"})
	}
	if err == nil {
		err = errors.Join(files.Remove(filepath.Join(n.dir.seedPath(), seedAll)), durable.SyncDir(n.dir.seedPath()))
	}
	if err != nil {
		return unusable(n.dir.seedPath(), err, false)
	}
	if copied > 0 {
		n.log.Info("kept the intact relocated message bodies", "copied", copied)
	}
	return nil
}

// plantSeed puts a seed in place when all of it is there. It can be repeated after a crash.
func (n *Node) plantSeed() error {
	stores := n.dir.storeOptions(&n.o, n.fatal)
	if err := storage.Transplant(stores, n.dir.seedPath()); err != nil {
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

// seedNode takes the control group and all mail groups that the node should hold, into new stores in seed/.
func (n *Node) seedNode(ctx context.Context) (err error) {
	peers, returned := Lend(n.o.Listener)
	s := seeding{node: n, needed: []uint16{controlGroup}}
	if s.host, err = n.newHost(peers); err != nil {
		return err
	}
	defer returned()
	defer s.host.Close()
	stores := n.dir.storeOptions(&n.o, n.fatal)
	stores.Dir = n.dir.seedPath()
	planting, err := storage.Plant(stores, n.dir.seedHas(seedAll))
	if err != nil {
		return errors.Join(errPlant, err)
	}
	defer func() { err = errors.Join(err, planting.Close()) }()
	s.stores = planting.Stores()
	s.finished = func(group uint16) error {
		if group != controlGroup {
			return nil
		}
		donors, err := s.stores.Reader(controlGroup).Layout()
		if n.roster.follow(&donors) {
			s.host.RosterChanged()
		}
		for id := uint16(1); id <= uint16(n.o.Groups) && err == nil; id++ {
			if n.LayoutVersion() == 0 || n.Placement(id).Has(n.o.Node) {
				s.needed = append(s.needed, id)
			} else {
				err = s.stores.MarkAbsent(id)
			}
		}
		return err
	}
	for {
		err := s.askAround(ctx, n.roster.Nodes())
		switch {
		case err == nil:
			return planted(planting.Finish())
		case errors.Is(err, errPlant):
			return err
		case ctx.Err() != nil:
			return context.Cause(ctx)
		}
		n.repeated.Warn("snapshot transfer has not succeeded yet; retrying", "err", err)
		if err := background.Sleep(ctx, seedPause); err != nil {
			return err
		}
	}
}
