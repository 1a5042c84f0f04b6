package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sort"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/process"
	"github.com/sealmq/sealmq/storage"
)

// A backup has the rows of each group at its point. Bodies and secrets are read later, as they are by then, so that
// nothing but the rows has to be held: what was acknowledged or erased meanwhile is left out, and a restore removes
// its rows.

// yieldMessages is how many messages are weighed before the traffic gets the processor.
const yieldMessages = 4096

// making is a run on this node.
type making struct {
	node     *Node
	row      storage.Backups
	began    time.Time
	cancel   context.CancelCauseFunc
	progress backup.Progress
	end      atomic.Pointer[runReport]
	// mostState is how large state/ may become while the run holds rows; 0 while it holds none.
	mostState atomic.Uint64

	run       *backup.Run
	summary   backup.Summary
	indexes   []uint64    // of each group's point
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
	err = m.atPoint(ctx, func(groups []storage.Reader) error {
		ledger, err := readLedger(groups[controlGroup], m.row.LedgerShipped)
		if err != nil {
			return err
		}
		m.run, err = backup.Begin(ctx, store, backup.Options{
			Cluster: n.o.Cluster, Secret: m.row.Secret, Recipients: m.row.Recipients, Point: m.row.Run.Point,
			After: m.row.Newest.Number, Fresh: time.UnixMilli(m.row.FreshMillis), Ledger: ledger, Pace: m.pace,
			Damaged: m.row.Damage.Names,
		})
		if err != nil {
			return err
		}
		return m.writeRows(groups)
	})
	if m.run != nil {
		defer m.run.Close()
	}
	for _, step := range []func(context.Context) error{m.findWitness, m.askSetups, m.writeBodies, m.writeSecrets} {
		if err == nil {
			err = step(ctx)
		}
	}
	if err != nil {
		return end, err
	}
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

// atPoint calls fn with the rows of all groups at the run's point.
func (m *making) atPoint(ctx context.Context, fn func([]storage.Reader) error) error {
	defer m.hold()()
	patience := cmp.Or(m.node.o.Testing.PointPatience, pointPatience)
	ctx, cancel := context.WithTimeoutCause(ctx, patience, errors.New("the node is lagging, or a group has no leader"))
	defer cancel()
	var groups []storage.Reader
	for g := range m.node.groups() {
		at, err := m.node.backups.runner.take(ctx, g, m.row.Run.Point)
		if err != nil {
			return err
		}
		defer at.done.Close()
		groups = append(groups, at.rows)
	}
	return fn(groups)
}

func (m *making) stateBytes() uint64 { return m.node.stores.Metrics()[storage.State].DiskBytes }

// hold tells watchDisk that the run holds rows, until release is called.
func (m *making) hold() (release func()) {
	m.mostState.Store(m.stateBytes() + uint64(m.node.space.disk().free/heldShare))
	return func() { m.mostState.Store(0) }
}

// watchDisk ends the run before a destination that stalls can fill this node's disk.
func (m *making) watchDisk() {
	if most := m.mostState.Load(); most > 0 && m.stateBytes() > most {
		m.cancel(errors.New("the destination is too slow: the data retained for the backup would fill the node's disk"))
	}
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
		if err := pause(ctx, time.Until(m.paced)); err != nil {
			return err
		}
	}
	m.progress.Done.Add(int64(bytes))
	return nil
}

// writeRows writes the rows of all groups, and finds out which bodies have to follow.
func (m *making) writeRows(groups []storage.Reader) (err error) {
	n := m.node
	m.summary = backup.Summary{
		Format: storage.Format, Level: n.control.Level(), Incarnation: n.Incarnation(), Node: n.o.Node,
	}
	if m.summary.StoreRows, err = groups[controlGroup].StoreRows(); err != nil {
		return err
	}
	if m.summary.Setup, err = m.beginSetup(groups[controlGroup]); err != nil {
		return err
	}
	toWrite := int64(0)
	for id, rows := range groups {
		applied, _, err := rows.Applied()
		if err != nil {
			return err
		}
		digest, err := m.run.WriteRows(uint16(id), rows.BackupRows)
		if err != nil {
			return err
		}
		stretches, err := m.weigh(uint16(id), rows, applied.Index+1)
		if err != nil {
			return err
		}
		m.summary.Digests, m.indexes = append(m.summary.Digests, digest), append(m.indexes, applied.Index)
		m.stretches = append(m.stretches, stretches)
		for _, s := range stretches {
			if s.kept == nil {
				toWrite += s.liveBytes
			}
		}
	}
	m.progress.Total.Store(m.progress.Done.Load() + toWrite)
	return nil
}

// weigh divides the entries before end into stretches whose objects are kept, because at least half of them is live,
// and stretches whose bodies have to be written.
func (m *making) weigh(group uint16, rows storage.Reader, end uint64) (live []stretch, err error) {
	earlier, err := m.run.Stretches(group, rows.HasPoint)
	if err != nil {
		return nil, err
	}
	all := []stretch{{to: end}}
	for i := range earlier {
		o := &earlier[i]
		all[len(all)-1].to = o.From
		all = append(all, stretch{from: o.From, to: o.To, kept: o}, stretch{from: o.To, to: end})
	}
	at := &all[0]
	err = rows.EachLive(0, end, func(p *storage.Placed) {
		if p.Index < at.from || p.Index >= at.to {
			at = &all[sort.Search(len(all), func(i int) bool { return all[i].to > p.Index })]
		}
		at.liveBytes += int64(p.Length)
		if p.IsShared() {
			return
		}
		if m.messages++; m.messages%yieldMessages == 0 {
			process.Yield()
		}
	})
	for _, s := range all {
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
	return live, err
}

// findWitness waits until another node has the same rows at the point. A replica that has gone wrong heals itself
// within the hour, but its backup would stay.
func (m *making) findWitness(ctx context.Context) (err error) {
	if len(m.node.Voters()) == 1 {
		return nil
	}
	for group, index := range m.indexes {
		if m.summary.Witness, err = m.node.checksums.witness(ctx, uint16(group), index, m.began); err != nil {
			return fmt.Errorf("comparing the rows of group %d: %w", group, err)
		}
	}
	return nil
}

func (m *making) writeBodies(ctx context.Context) error {
	for g := range m.node.held() {
		for _, s := range m.stretches[g.id] {
			if s.kept != nil {
				m.run.Keep(*s.kept)
				continue
			}
			err := m.run.WriteBodies(g.id, func(add func(backup.Body) error) error {
				return g.eachBody(ctx, s.from, s.to, add)
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// eachBody calls fn with the bodies of the entries in [from, to) that are live now, wherever they are. A body that no
// node can read comes without its record.
func (g *Mail) eachBody(ctx context.Context, from, to uint64, fn func(backup.Body) error) error {
	walk := storage.LiveWalk{From: from, To: to, Limit: relocateMessages}
	for walk.From < to {
		live, err := g.nextLive(&walk)
		for len(live) > 0 && err == nil {
			n := together(live)
			err, live = cmp.Or(g.eachBodyOf(ctx, live[:n], fn), context.Cause(ctx)), live[n:]
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// eachBodyOf is eachBody for messages that are together. It looks into the log first: a body moves from there to
// bodies/, never back.
func (g *Mail) eachBodyOf(ctx context.Context, live []storage.Placed, fn func(backup.Body) error) error {
	first, size := extent(live)
	part, err := g.log.Body(first.Index, first.Term, int(first.Offset), size)
	if err != nil {
		part, _ = g.node.stores.RelocatedPart(g.id, first.Index, first.Term, int(first.Offset), size)
	} else {
		g.node.journal.Group(g.id).Uncache(first.Index)
	}
	for i := range live {
		m := &live[i]
		record, wanted := bodyIn(part, first, &m.Address), true
		if checkBody(record, &m.Address) != nil {
			if record, wanted, err = g.searchBody(m); err != nil || ctx.Err() != nil {
				return cmp.Or(err, context.Cause(ctx))
			}
		}
		if wanted {
			if err := fn(backup.Body{Index: m.Index, Offset: m.Offset, Record: record}); err != nil {
				return err
			}
		}
	}
	return nil
}

// searchBody looks everywhere for a body that is not where it was expected, unless its message is done with by now.
func (g *Mail) searchBody(m *storage.Placed) (record []byte, live bool, err error) {
	if live, err = g.isLive(m); !live {
		return nil, false, err
	}
	record, unreadable := g.Body(m.Address)
	if unreadable == nil {
		return record, true, nil
	}
	if live, err = g.isLive(m); live {
		g.node.repeated.Error("backup omits a message body that no node can read", "group", g.id, "index", m.Index,
			"offset", m.Offset, "err", unreadable)
	}
	return nil, live, err
}

func (g *Mail) isLive(m *storage.Placed) (bool, error) {
	rows, closer, err := g.Messages()
	if err != nil {
		return false, err
	}
	defer closer.Close()
	return rows.IsLive(m)
}

// writeSecrets writes the secrets last, so that the backup has none of a mailbox that was erased while it was made.
func (m *making) writeSecrets(ctx context.Context) error {
	if err := m.node.erasures.awaitDeletions(ctx); err != nil {
		return err
	}
	defer m.hold()()
	return m.run.WriteSecrets(func(add func(backup.Secret) error) error {
		for g := range m.node.held() {
			err := g.rows.Mailboxes(func(mb *storage.Mailbox) error {
				keyring, err := g.rows.Keyring(mb.Number)
				if err != nil && !errors.Is(err, storage.ErrNotFound) {
					return err
				}
				key, err := g.rows.Secret(mb.ID, FirstGeneration)
				if errors.Is(err, storage.ErrNotFound) {
					return nil // deleted just now
				} else if err != nil {
					return err
				}
				return add(backup.Secret{
					Group: g.id, Mailbox: mb.ID, Number: mb.Number, Generation: FirstGeneration, Key: key,
					KeyringVersion: keyring.Version, Keyring: keyring.Sealed,
				})
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}
