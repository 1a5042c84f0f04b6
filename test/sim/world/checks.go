package world

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/storage"
)

const (
	// healthyWithin is how long all nodes may take to become complete voters after the last fault. A node that could
	// not fetch a body tries again after 5 minutes.
	healthyWithin = 7 * time.Minute
	// floorWithin is how long an empty cluster may take to give its disk space back.
	floorWithin = 2 * time.Minute
	// bodiesFloor is what bodies/ may take without live bodies: its own files, and too few dead bodies for a
	// compaction.
	bodiesFloor = 320 << 10
	// stateFloor is what state/ may take without mailboxes: the audit log, the grants, and its own files.
	stateFloor = 1 << 20
	// deletedRowBytes is how much of state/ may be deleted rows before an idle node compacts it.
	deletedRowBytes = 4 << 20
)

// awaitAll waits until problem returns "" for all nodes at once, and fails the run if that takes longer than limit.
func (w *World) awaitAll(ctx context.Context, limit time.Duration, what string, problem func(*process) string) bool {
	last := ""
	ok := Poll(ctx, limit, func() bool {
		return !slices.ContainsFunc(w.Nodes(), func(n *Node) bool {
			found := "is not running"
			if p := n.serving(); p != nil {
				found = problem(p)
			}
			last = n.Name + " " + found
			return found != ""
		})
	})
	if !ok && ctx.Err() == nil {
		w.Failf("the cluster is not %s after %v: %s", what, limit, last)
	}
	return ok
}

// AwaitHealthy waits until every node is ready, reaches all others, votes, and has all its data. It fails the run if
// that takes too long, so faults must have stopped or be about to stop.
func (w *World) AwaitHealthy(ctx context.Context) bool {
	return w.awaitAll(ctx, healthyWithin, "healthy", func(p *process) string {
		ctx, cancel := context.WithTimeout(p.wanted, time.Second)
		defer cancel()
		if err := p.inner.Whole(ctx); err != nil {
			return "reports: " + err.Error()
		}
		if !p.broker.Ready() {
			return "is not ready"
		}
		return ""
	})
}

// Votes reports whether the node is running and is a voter in all groups.
func (n *Node) Votes() bool {
	p := n.serving()
	return p != nil && p.inner.Control().HasVote() && len(p.inner.Mail()) == n.world.Groups() &&
		!slices.ContainsFunc(p.inner.Mail(), func(g *node.Mail) bool { return !g.HasVote() })
}

// CheckBodies makes the node read all live bodies from its disk. It returns nil if the node is not running or stops.
func (n *Node) CheckBodies(ctx context.Context) *node.BodyCheck {
	p := n.serving()
	if p == nil {
		return nil
	}
	// A node that closes waits for the check on a mutex, which would stop virtual time if the check went on.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.wanted, cancel)()
	found, _ := p.broker.CheckBodies(ctx)
	return found
}

// Applied returns the last index that the node has applied in each mail group, or nil if the node is not running.
func (n *Node) Applied() (indexes []uint64) {
	if p := n.serving(); p != nil {
		for _, g := range p.inner.Mail() {
			indexes = append(indexes, g.Status().Applied)
		}
	}
	return indexes
}

// CheckBodiesUpTo fails the run unless the node can read the body of every live message up to the indexes that
// [Node.Applied] has returned. Unlike CheckBodies it needs no quorum, and it proves something only while all other
// nodes are down. It returns the number of bodies.
func (n *Node) CheckBodiesUpTo(indexes []uint64) int {
	p, read := n.serving(), 0
	if p == nil || indexes == nil {
		return 0
	}
	for i, g := range p.inner.Mail() {
		var live []storage.Address
		reader, closer, err := g.Messages()
		if err == nil {
			err = reader.EachLive(0, indexes[i]+1, func(m *storage.Placed) { live = append(live, m.Address) })
			err = errors.Join(err, closer.Close())
		}
		for ; err == nil && len(live) > 0; live, read = live[1:], read+1 {
			_, err = g.Body(live[0])
		}
		if err != nil {
			n.world.Failf("%s cannot read a body of group %d that it had before: %v", n.Name, g.ID(), err)
		}
	}
	return read
}

var bodiesChecked = Declare("body verified on a node's disk")

// CheckBodies fails the run unless each node of a healthy cluster has the body of every live message on its own disk.
func (w *World) CheckBodies(ctx context.Context) bool {
	return w.awaitAll(ctx, time.Minute, "able to check its bodies", func(p *process) string {
		found := p.node.CheckBodies(ctx)
		if found == nil || found.Seeding {
			return "cannot finish the check"
		}
		if found.Missing > 0 {
			w.Failf("%s lacks %d bodies on its disk: %+v", p.node.Name, found.Missing, found.Places)
		}
		w.Add(bodiesChecked, int(found.Messages))
		return ""
	})
}

var replicasCompared = Declare("replicas compared and found equal")

// AwaitFloor checks a cluster from which all mailboxes were deleted. It fails the run unless no mailbox and no live
// byte is left, and each node shrinks to the size that docs/reference/cluster.md gives for an idle node.
func (w *World) AwaitFloor(ctx context.Context) bool {
	began := time.Now()
	return w.awaitAll(ctx, floorWithin, "empty", func(p *process) string {
		for _, g := range p.inner.Mail() {
			if left := g.Mailboxes(); left != 0 {
				return fmt.Sprintf("counts %d mailboxes in group %d", left, g.ID())
			}
			if has, _ := p.opened.Stores.HasRelocated(g.ID(), 0, math.MaxUint64); has {
				if time.Since(began) < floorWithin/2 {
					return "keeps relocated bodies"
				}
				p.checkUnswept(ctx, g.ID())
			}
		}
		if live := p.inner.Disk().Live; live != 0 {
			return fmt.Sprintf("counts %d live bytes", live)
		}
		if above := p.node.aboveFloor(); above != "" {
			return fmt.Sprintf("%s; its closed segments are %+v", above, p.opened.Journal.Closed())
		}
		return ""
	})
}

// AwaitBodiesShrunk fails the run unless bodies/ of each idle node shrinks to what its live bodies may take.
func (w *World) AwaitBodiesShrunk(ctx context.Context) bool {
	return w.awaitAll(ctx, floorWithin, "rid of dead bodies", (*process).excessBodies)
}

// KeepsDeadBodies reports whether [World.AwaitBodiesShrunk] would have to wait.
func (w *World) KeepsDeadBodies() bool {
	return slices.ContainsFunc(w.Nodes(), func(n *Node) bool {
		p := n.serving()
		return p != nil && p.excessBodies() != ""
	})
}

// excessBodies describes bodies/ if it exceeds its floor by more than 2.3 times the live bytes, and returns "" if not.
func (p *process) excessBodies() string {
	used, names := p.node.usage()
	if live := int64(p.inner.Disk().Live); used["bodies"] > bodiesFloor+live*23/10 {
		return fmt.Sprintf("keeps %d bytes in bodies for %d live bytes %v", used["bodies"], live, names["bodies"])
	}
	return ""
}

// checkUnswept fails the run if an idle node has left more dead bodies in bodies/ than are too few for a sweep. The
// size of the files cannot show that, because a store is not compacted for so little.
func (p *process) checkUnswept(ctx context.Context, group uint16) {
	stores := p.opened.Stores
	before := stores.SweptBytes()
	_, err := stores.Sweep(ctx, group)
	if dead := stores.SweptBytes() - before; dead > SegmentBytes/4 || err != nil {
		p.node.world.Failf("%s has not swept %d bytes of dead bodies in group %d: %v", p.node.Name, dead, group, err)
	}
}

// aboveFloor names what takes more space on the node's disk than an empty, idle node needs. It returns "" if nothing
// does.
func (n *Node) aboveFloor() string {
	// The journal keeps its open segment, its durability mark, a few nearly empty segments, and four spares if segments
	// are this small.
	floor := map[string]int64{
		"journal": 5*SegmentBytes + 32<<10, "reserve": 8 * SegmentBytes, "bodies": bodiesFloor, "state": stateFloor,
		"keys": 256 << 10, "NODE": 4 << 10, "RINGS": 4 << 10, "PEERS": 4 << 10, "ERASED": 4 << 10,
		"LAYOUT": 4 << 10, "history": 256 << 10,
		".RINGS.new": 4 << 10, ".PEERS.new": 4 << 10, ".ERASED.new": 4 << 10, // The next write removes these.
	}
	used, names := n.usage()
	// Each flush adds a small file for each kind of row. Even one with a single row takes more than 1 KiB, and Pebble
	// leaves up to 500 of them uncompacted.
	floor["state"] += int64(min(len(names["state"]), 500)) << 10
	// Deleted rows may be too few to be worth a compaction, but that does not excuse rows that were never deleted.
	if p := n.serving(); p != nil && used["state"] > floor["state"] && p.countRowBytes() <= stateFloor {
		floor["state"] += deletedRowBytes
	}
	var above []string
	for top, bytes := range used {
		if bytes > floor[top] {
			above = append(above, fmt.Sprintf("keeps %d bytes in %s %v", bytes, top, names[top]))
		}
	}
	slices.Sort(above)
	return strings.Join(above, " and ")
}

// countRowBytes returns the size of the rows of all groups in state/, without the deleted ones.
func (p *process) countRowBytes() (total int) {
	for group := range uint16(p.node.world.Groups() + 1) {
		if p.opened.Stores.Absent(group) {
			continue
		}
		reader, closer := p.opened.Stores.Snapshot(group)
		err := reader.Rows(func(k, row []byte) error {
			total += len(k) + len(row)
			return nil
		})
		if err = errors.Join(err, closer.Close()); err != nil {
			p.node.world.Failf("%s cannot read the rows of group %d: %v", p.node.Name, group, err)
		}
	}
	return total
}

// usage returns the bytes and the files below each entry of the node's data directory.
func (n *Node) usage() (used map[string]int64, names map[string][]string) {
	data := n.Options().DataDir
	used, names = map[string]int64{}, map[string][]string{}
	files.WalkDir(data, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return nil // The node may have deleted it meanwhile.
		}
		top, _, _ := strings.Cut(path[len(data)+1:], "/")
		if info, err := e.Info(); err == nil {
			size := info.Size()
			if top == "journal" {
				size = min(size, SegmentBytes) // A segment grows to fit an entry that is larger than it.
			}
			used[top] += size
			names[top] = append(names[top], fmt.Sprint(e.Name(), ":", info.Size()))
		}
		return nil
	})
	return used, names
}

// Finish collects the events that the nodes count themselves, and fails the run if a file of a node is missing
// from its simulated disk. The paths of a world cannot exist on the real disk, so that is how a call that bypasses
// package files and ignores its error shows.
func (w *World) Finish() {
	for _, n := range w.Nodes() {
		w.Add(hitNoSpace, n.disk.Refused())
		for _, name := range strings.Fields("NODE LOCK RINGS PEERS reserve journal state bodies keys") {
			if name == "PEERS" && len(w.Nodes()) == 1 { // It may never have met another node.
				continue
			}
			path := filepath.Join(n.Options().DataDir, name)
			if _, err := files.Stat(path); err != nil || !files.Simulated(path) {
				w.Failf("%s of %s is not on its simulated disk: %v", name, n.Name, err)
			}
		}
		if p := n.serving(); p != nil {
			w.Add(replicasCompared, p.equalChecksums())
		}
	}
}

// equalChecksums returns how often the node has found its rows equal to those of the others, in all its processes.
func (p *process) equalChecksums() int {
	families, _ := p.metrics.Gather()
	for _, f := range families {
		for _, m := range f.Metric {
			for _, label := range m.Label {
				if f.GetName() == "sealmq_checksums_total" && label.GetValue() == "same" {
					return int(m.Counter.GetValue())
				}
			}
		}
	}
	return 0
}
