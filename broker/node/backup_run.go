package node

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// pointPatience is how long a node may take to come to the point of a run in its groups. One that is further behind
// leaves the run to another.
const pointPatience = time.Minute

// runner follows the row about backups on every node: it proposes points, and makes the backups that fall to this node.
type runner struct {
	node *Node

	mu      sync.Mutex
	points  map[uint16]pointRows        // the latest of each group, until it is clear that this node does not need them
	making  *making                     // the latest run of this node
	readers map[*replicaReader]struct{} // for this node's run, and for loans
}

// pointRows are the rows of a group at a point.
type pointRows struct {
	point backup.ID
	of    rules // tells the replica from an earlier one of the same group
	rows  storage.Reader
	done  io.Closer
	since time.Time
}

func (r *runner) prepare(n *Node) {
	r.node, r.points, r.readers = n, map[uint16]pointRows{}, map[*replicaReader]struct{}{}
}

// note takes in the rows of a group at a point. It is called while the entry is applied.
func (r *runner) note(group uint16, at pointRows) {
	r.mu.Lock()
	before, had := r.points[group]
	r.points[group] = at
	r.mu.Unlock()
	if had {
		before.done.Close()
	}
}

// release closes the rows that are not needed.
func (r *runner) release(needed func(pointRows) bool) {
	var closers []io.Closer
	r.mu.Lock()
	for group, at := range r.points {
		if !needed(at) {
			closers = append(closers, at.done)
			delete(r.points, group)
		}
	}
	r.mu.Unlock()
	for _, c := range closers {
		c.Close()
	}
}

// close releases all rows. Call it after the last entry was applied, and before the stores close.
func (r *runner) close() { r.release(func(pointRows) bool { return false }) }

// take waits for the rows of a group at a point, which the caller has to close.
func (r *runner) take(ctx context.Context, g *Group, point backup.ID) (pointRows, error) {
	var passed uint64 // an entry after which the group had the point
	for {
		late := passed > 0 && g.rules.Applied().Index >= passed
		r.mu.Lock()
		at := r.points[g.id]
		found := at.point == point && at.of == g.rules
		if found {
			delete(r.points, g.id)
		}
		r.mu.Unlock()
		switch has, err := g.rows.HasPoint(point); {
		case found:
			return at, nil
		case err != nil:
			return pointRows{}, err
		case late:
			return pointRows{}, errors.New("the node was restarted, or got the group, during the backup")
		case has && passed == 0:
			applied, _, _ := g.rows.Applied() // after an error, the next look tries again
			passed = applied.Index
		}
		if err := background.Sleep(ctx, firstLooks); err != nil {
			return pointRows{}, err
		}
	}
}

func (r *runner) run(ctx context.Context) {
	n := r.node
	var m *making
	for background.NextBeat(ctx, n.backups.look()) == nil {
		row := n.control.Backups().Backups
		mine := row.Run.Node == n.o.Node
		wanted := mine || n.LayoutVersion() > 0 // the node that runs may ask for a loan
		r.release(func(at pointRows) bool {
			unheard := at.point.Time().UnixMilli() > row.StartedMillis // the control group is behind here
			return (wanted && at.point == row.Run.Point || unheard) && time.Since(at.since) < pointPatience
		})
		if m != nil && m.row.Run.Point != row.Run.Point {
			m.cancel(errOvertaken)
			m = nil
		}
		r.watchDisk()
		if m == nil && mine && n.control.Fresh() { // otherwise the row may be an old one that is being replayed
			m = r.start(ctx, row)
		}
		if row.Run.Node != "" && n.control.Fresh() {
			r.proposePoints(ctx, row.Run.Point)
		}
	}
}

// watchDisk ends the readers whose snapshots are filling the disk.
func (r *runner) watchDisk() {
	r.mu.Lock()
	readers := slices.Collect(maps.Keys(r.readers))
	r.mu.Unlock()
	stateBytes := sync.OnceValue(r.node.stateBytes)
	for _, s := range readers {
		s.watchDisk(stateBytes)
	}
}

func (r *runner) proposePoints(ctx context.Context, point [16]byte) {
	for g := range r.node.groups() {
		if has, err := g.rows.HasPoint(point); err == nil && !has && g.MustLead() == nil {
			held, release := g.within(ctx)
			g.Commit(held, &machine.Point{ID: point}) // after an error, the next look tries again
			release()
		}
	}
}

func (r *runner) start(ctx context.Context, row storage.Backups) *making {
	n := r.node
	m := &making{node: n, row: row, began: time.Now()}
	ctx, m.cancel = context.WithCancelCause(ctx)
	r.mu.Lock()
	r.making = m
	r.mu.Unlock()
	n.tasks.Go(func(context.Context) {
		end, err := m.make(ctx)
		if err = m.makeRoom(ctx, err); err == nil {
			n.log.Info("backup completed", "number", end.made.Number, "messages", end.made.Messages,
				"shipped_bytes", end.made.ShippedBytes, "took", time.Since(m.began).Round(time.Millisecond))
		} else {
			if ctx.Err() != nil {
				err = context.Cause(ctx)
			}
			if end.failure = err.Error(); !errors.Is(err, errOvertaken) && !n.Stopping() {
				n.log.Warn("backup attempt failed on this node", "err", err)
				n.backups.checker.doubt(err)
			}
		}
		m.end.Store(&end)
	})
	return m
}

// answer answers seedBackup.
func (r *runner) answer(point [16]byte) ([]byte, error) {
	r.mu.Lock()
	m := r.making
	r.mu.Unlock()
	if m == nil || m.row.Run.Point != point {
		return nil, raftlog.ErrNotFound
	}
	var report runReport
	if end := m.end.Load(); end != nil {
		report = *end
	}
	report.doneBytes, report.totalBytes = m.progress.Done.Load(), m.progress.Total.Load()
	return report.append(nil), nil
}

// runReport says how far a run is. It has ended if it has made a backup, or has a failure.
type runReport struct {
	point                 [16]byte // is in the question
	doneBytes, totalBytes int64
	made                  storage.Backup
	oldestSecretsMillis   int64
	failure               string
}

func (p *runReport) append(dst []byte) []byte {
	dst = codec.AppendU64(codec.AppendU64(append(dst, seedVersion), uint64(p.doneBytes)), uint64(p.totalBytes))
	return append(p.made.Append(codec.AppendU64(dst, uint64(p.oldestSecretsMillis))), p.failure...)
}

// parse changes nothing if it fails.
func (p *runReport) parse(b []byte) error {
	r := codec.NewReader(b)
	if r.U8() != seedVersion {
		return errSeedMessage
	}
	said := runReport{point: p.point, doneBytes: int64(r.U64()), totalBytes: int64(r.U64())}
	said.oldestSecretsMillis = int64(r.U64())
	said.made.Read(&r)
	if said.failure = string(r.Rest()); r.Err() == nil {
		*p = said
	}
	return r.Err()
}
