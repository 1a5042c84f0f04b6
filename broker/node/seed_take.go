package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/internal/durable"
	"github.com/sealmq/sealmq/internal/files"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// A node takes a seed if it was away for longer than the other nodes keep entries for it, or if its stores are damaged
// or differ from those of a majority. The seed has the rows of all groups. It comes from any other node, into a
// directory of its own, and nothing that this node has is changed until all rows are there. Then the seed takes the
// place of the old stores, and the logs go on behind it. Until then no group runs on this node. Bodies come later,
// while the node works (bodies.go).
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

const (
	seedDir = "seed"
	// seedPause is how long a node waits before it asks again. seedPatience is how long it asks for a page before it
	// begins a new seed, perhaps from another node.
	seedPause    = time.Second
	seedPatience = time.Minute
	// seedTell is how often the node logs how far it is.
	seedTell = 10 * time.Second
	// seedPart bounds the time for taking rows: at most 1/seedPart of it, because the donor has other things to do.
	seedPart = 2
	// seedBeside is how many bytes of rows may come on top of what the donor has announced, which only counts files.
	seedBeside = 16 << 20
)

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
		s := seeding{node: n}
		if err := s.run(ctx); errors.Is(err, errPlant) {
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
		if err := raftlog.GoOnBehind(n.journal.Group(uint16(group)), a.Index, a.Term); err != nil {
			return fmt.Errorf("the log of group %d: %w", group, err)
		}
	}
	return nil
}

// seeding is the state of a node while it takes a seed.
type seeding struct {
	node  *Node
	host  *raftlog.Host
	from  string // the donor
	id    [16]byte
	offer seedOffer
	bytes int64
	told  time.Time
}

// run asks one node after another until it has taken a seed from one of them.
func (s *seeding) run(ctx context.Context) (err error) {
	n := s.node
	peers, returned := Lend(n.o.Listener)
	if s.host, err = n.newHost(peers); err != nil {
		return err
	}
	defer returned()
	defer s.host.Close()
	for {
		for _, k := range storage.Kinds() { // what an earlier attempt has left takes the room for this one
			if err := files.RemoveAll(filepath.Join(n.dir.seedPath(), k.String())); err != nil {
				return errors.Join(errPlant, err)
			}
		}
		if err := n.space.measure(); err != nil {
			return err
		}
		why := errors.New("no other node is reachable; if the nodes that this one knows have been removed, add a " +
			"present one to cluster.members")
		for _, donor := range n.roster.Nodes() {
			if donor == n.o.Node || !s.host.Reachable(donor) {
				continue
			}
			s.from = donor
			err := s.take(ctx)
			if err == nil || errors.Is(err, errPlant) {
				return err
			}
			why = fmt.Errorf("node %s: %w", donor, err)
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		n.repeated.Warn("snapshot transfer has not succeeded yet; retrying", "err", why)
		if err := pause(ctx, seedPause); err != nil {
			return err
		}
	}
}

// errPlant marks errors of this node, against which another donor would not help.
var errPlant = errors.New("writing the snapshot")

// take takes a seed from s.from.
func (s *seeding) take(ctx context.Context) (err error) {
	n := s.node
	rand.Read(s.id[:])
	offer, err := s.ask(ctx, &seedQuestion{what: seedBegin})
	if err != nil {
		return err
	}
	if s.offer, err = parseSeedOffer(offer); err == nil {
		err = s.suits()
	}
	if err != nil {
		return err
	}
	defer s.ask(context.WithoutCancel(ctx), &seedQuestion{what: seedEnd})
	stands := map[uint16]uint64{}
	for group, a := range s.offer.applied {
		stands[uint16(group)] = a.Index
	}
	s.host.Stand(stands)
	s.bytes, s.told = 0, time.Now()
	n.copying.total.Store(uint64(s.offer.diskBytes))
	n.log.Info("copying a snapshot from another node", "node", s.from, "bytes", s.offer.diskBytes)

	stores := n.dir.storeOptions(&n.o, n.fatal)
	stores.Dir = n.dir.seedPath()
	planting, err := storage.Plant(stores, n.o.Groups+1, n.dir.seedHas(seedAll))
	if err != nil {
		return errors.Join(errPlant, err)
	}
	defer func() { err = errors.Join(err, planting.Close()) }()
	for _, store := range [...]storage.Kind{storage.State, storage.Keys} {
		if err := s.rows(ctx, planting, store); err != nil {
			return err
		}
	}
	return planted(planting.Finish(s.offer.applied))
}

// planted marks an error with errPlant, unless it says that the seed itself is damaged.
func planted(err error) error {
	if err == nil || errors.Is(err, storage.ErrDamaged) {
		return err
	}
	return errors.Join(errPlant, err)
}

// suits returns an error if a seed cannot be used here.
func (s *seeding) suits() error {
	n := s.node
	needed, free := s.offer.diskBytes+s.offer.diskBytes/4, n.space.disk().free
	n.copying.noRoom.Store(free < needed)
	switch {
	case s.offer.format != storage.Format:
		return fmt.Errorf("the source node's stores have format %d, but this program supports format %d",
			s.offer.format, storage.Format)
	case free < needed:
		return fmt.Errorf("the snapshot needs %d bytes, but only %d are free; free some space on this node's disk",
			needed, free)
	case len(s.offer.applied) != n.o.Groups+1:
		return fmt.Errorf("the source node has %d groups, but this node has %d", len(s.offer.applied), n.o.Groups+1)
	}
	for group, a := range s.offer.applied {
		if log := n.journal.Group(uint16(group)); a.Index == 0 || !raftlog.CanGoOnBehind(log, a.Index) {
			base, _ := log.Base()
			return fmt.Errorf("the snapshot of group %d ends at index %d, but this node's log begins at %d",
				group, a.Index, base)
		}
	}
	return nil
}

// rows takes all rows of one store.
func (s *seeding) rows(ctx context.Context, to *storage.Planting, store storage.Kind) error {
	pace := newPace(seedPart)
	for last := false; !last; pace.rest(ctx) {
		q := seedQuestion{what: seedPage, store: store, behind: to.Behind(store)}
		page, err := s.ask(ctx, &q)
		if err != nil {
			return err
		}
		var rows []byte
		if rows, last, err = openSeedPage(page, q.append(nil)); err == nil && !last && len(rows) == 0 {
			err = errSeedMessage
		}
		if err != nil {
			return err
		}
		if err := planted(to.Add(store, rows)); err != nil {
			return err
		}
		if err := s.progress(len(rows)); err != nil {
			return err
		}
	}
	return nil
}

// ask asks the donor a question. If it is for a page, ask tries again for a while when the connection fails: the donor
// still has the seed.
func (s *seeding) ask(ctx context.Context, q *seedQuestion) ([]byte, error) {
	q.id = s.id
	for start := time.Now(); ; {
		answer, err := s.host.AskSeed(ctx, s.from, q.append(nil))
		if loses := s.node.o.Testing.LosesPage; loses != nil && q.what == seedPage && loses(q.append(nil)) {
			err = errors.New("connection lost")
		}
		if err == nil || errors.Is(err, raftlog.ErrNotFound) || q.what != seedPage || time.Since(start) > seedPatience {
			return answer, err
		}
		if err := pause(ctx, seedPause); err != nil {
			return nil, err
		}
	}
}

// progress counts the bytes of rows, and logs now and then how many there are. It returns an error if far more come
// than the donor has announced, because there may be no room for them.
func (s *seeding) progress(n int) error {
	s.bytes += int64(n)
	s.node.copying.done.Store(uint64(s.bytes))
	if s.bytes > 2*s.offer.diskBytes+seedBeside {
		return fmt.Errorf("%w: received %d bytes, but expected %d", errSeedMessage, s.bytes, s.offer.diskBytes)
	}
	if time.Since(s.told) > seedTell {
		s.told = time.Now()
		s.node.log.Info("copying a snapshot from another node", "node", s.from, "taken_bytes", s.bytes,
			"bytes", s.offer.diskBytes)
	}
	return nil
}
