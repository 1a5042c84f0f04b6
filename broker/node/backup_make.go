package node

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/storage"
)

// A backup has the rows of each group at its point. Bodies and secrets are read later, as they are by then, so that
// nothing but the rows has to be held: what was acknowledged or erased meanwhile is left out, and a restore removes
// its rows.

// making is a run on this node.
type making struct {
	node     *Node
	row      storage.Backups
	began    time.Time
	cancel   context.CancelCauseFunc
	progress backup.Progress
	end      atomic.Pointer[runReport]

	run       *backup.Run
	summary   backup.Summary
	sources   []source    // by group
	stretches [][]stretch // by group
	messages  int64
	paced     time.Time // when the limit allows the next object
}

// stretch is a part of a group's log with live bodies.
type stretch struct {
	from, to  uint64
	liveBytes int64
	kept      *backup.Object // has its bodies already
}

func (m *making) make(ctx context.Context) (end runReport, err error) {
	n := m.node
	store, err := n.openDestination(m.row.Destination)
	if err != nil {
		return end, err
	}
	defer store.Close()
	defer m.closeSources()
	if err := m.openSources(ctx); err != nil {
		return end, err
	}
	if err := m.begin(ctx, store); err != nil {
		return end, err
	}
	defer m.run.Close()
	for _, step := range []func(context.Context) error{m.writeRows, m.findWitnesses, m.askSetups, m.writeContents} {
		if err := step(ctx); err != nil {
			return end, err
		}
	}
	m.closeSources()
	list, err := m.run.Finish(ctx, &m.summary)
	if err != nil {
		return end, err
	}
	end.made = storage.Backup{
		Number: list.Number, TimeMillis: list.Time().UnixMilli(), Messages: m.messages, Lost: list.Lost(),
	}
	end.made.Bytes, end.made.ShippedBytes = list.Bytes()
	oldest, err := m.run.EndSecrets(ctx, time.UnixMilli(n.control.Clock().Confirmed(n.NowMillis())))
	if err != nil {
		n.log.Info("old mailbox secrets remain at the backup destination; to delete them, run: sealmq backup prune",
			"err", err)
	}
	end.oldestSecretsMillis = oldest.UnixMilli()
	return end, nil
}

// begin starts the run and its summary.
func (m *making) begin(ctx context.Context, store destination.Store) error {
	n, control := m.node, m.sources[controlGroup].groupReader.(*replicaReader).at.rows
	m.summary = backup.Summary{
		Format: storage.Format, Level: n.control.Level(), Incarnation: n.Incarnation(), Node: n.o.Node,
	}
	ledger, err := readLedger(control, m.row.LedgerShipped)
	if err == nil {
		m.summary.Setup, err = m.beginSetup(control)
	}
	// The rows about this node's store say nothing about rows from another one.
	if err == nil && !slices.ContainsFunc(m.sources, func(s source) bool { return s.node != n.o.Node }) {
		m.summary.StoreRows, err = control.StoreRows()
	}
	if err != nil {
		return err
	}
	m.run, err = backup.Begin(ctx, store, backup.Options{
		Cluster: n.o.Cluster, Groups: n.o.Groups + 1, Secret: m.row.Secret, Recipients: m.row.Recipients,
		Point: m.row.Run.Point, After: m.row.Newest.Number, Fresh: time.UnixMilli(m.row.FreshMillis), Ledger: ledger,
		Pace: m.pace, Damaged: m.row.Damage.Names,
	})
	return err
}

// pace keeps the run to its limit, which an operator may change meanwhile.
func (m *making) pace(ctx context.Context, bytes int) error {
	for left := float64(bytes); left > 0; {
		rate := float64(cmp.Or(m.row.Run.RateBytes, m.node.control.Backups().RateBytes))
		if rate == 0 {
			break
		}
		if earliest := time.Now().Add(-backupLook); m.paced.Before(earliest) {
			m.paced = earliest
		}
		some := min(left, rate)
		left, m.paced = left-some, m.paced.Add(time.Duration(some/rate*float64(time.Second)))
		if err := background.Sleep(ctx, time.Until(m.paced)); err != nil {
			return err
		}
	}
	m.progress.Done.Add(int64(bytes))
	return nil
}

// writeRows writes the rows of all groups, and finds out which bodies have to follow.
func (m *making) writeRows(context.Context) error {
	toWrite := int64(0)
	for group, from := range m.sources {
		digest, err := m.run.WriteRows(uint16(group), from.rows)
		if err != nil {
			return err
		}
		stretches, err := m.weigh(uint16(group), from)
		if err != nil {
			return err
		}
		if err := from.releaseRows(); err != nil {
			return err
		}
		m.summary.Digests, m.stretches = append(m.summary.Digests, digest), append(m.stretches, stretches)
		for _, s := range stretches {
			if s.kept == nil {
				toWrite += s.liveBytes
			}
		}
	}
	m.progress.Total.Store(m.progress.Done.Load() + toWrite)
	return nil
}

// weigh divides the entries up to the point into stretches whose objects are kept, because at least half of them is
// live, and stretches whose bodies have to be written.
func (m *making) weigh(group uint16, from source) (live []stretch, err error) {
	earlier, err := m.run.Stretches(group, from.hasPoint)
	if err != nil {
		return nil, err
	}
	bounds := []uint64{0}
	for _, o := range earlier {
		bounds = append(bounds, o.From, o.To)
	}
	bounds = append(bounds, from.index+1)
	liveBytes, messages, err := from.weigh(bounds)
	if err != nil {
		return nil, err
	}
	m.messages += messages
	for i := range liveBytes {
		s := stretch{from: bounds[i], to: bounds[i+1], liveBytes: liveBytes[i]}
		if i%2 == 1 {
			s.kept = &earlier[i/2]
		}
		if s.kept != nil && 2*s.liveBytes < s.kept.Size {
			s.kept = nil
		}
		switch last := len(live) - 1; {
		case s.liveBytes == 0:
		case s.kept == nil && last >= 0 && live[last].kept == nil:
			live[last].to, live[last].liveBytes = s.to, live[last].liveBytes+s.liveBytes
		default:
			live = append(live, s)
		}
	}
	return live, nil
}

// writeContents writes the bodies and then the secrets. The secrets come last, so that the backup has none of a mailbox
// that was erased while it was made.
func (m *making) writeContents(context.Context) error {
	for group, from := range m.sources {
		for _, s := range m.stretches[group] {
			if s.kept != nil {
				m.run.Keep(*s.kept)
				continue
			}
			err := m.run.WriteBodies(uint16(group), func(add func(backup.Body) error) error {
				return from.bodies(s.from, s.to, add)
			})
			if err != nil {
				return err
			}
		}
	}
	return m.run.WriteSecrets(func(add func(backup.Secret) error) error {
		for _, from := range m.sources[controlGroup+1:] {
			if err := from.secrets(m.node.control.Backups().Ledger.Entries, add); err != nil {
				return err
			}
		}
		return nil
	})
}
