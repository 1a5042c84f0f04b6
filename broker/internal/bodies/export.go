package bodies

import (
	"cmp"
	"context"

	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/storage"
)

// export reads bodies for a backup, wherever they are.
type export struct {
	group   *Group
	point   *storage.Hold
	add     func(backup.Body) error
	hasGaps bool // a body that was live at the point may have been left out
}

// Export calls add with the bodies of the entries in [from, to) that were live at a backup's point. If whole is false,
// it may have left out some whose messages are no longer live.
func (g *Group) Export(ctx context.Context, point *storage.Hold, from, to uint64, add func(backup.Body) error,
) (whole bool, err error) {
	e := export{group: g, point: point, add: add}
	err = e.addEntries(ctx, from, to)
	return !e.hasGaps, err
}

// addEntries adds the bodies of the entries in [from, to) that were live at the point. A body that no node can read
// comes without its record if its message is still live, and is left out otherwise.
func (e *export) addEntries(ctx context.Context, from, to uint64) error {
	walk := storage.LiveWalk{From: from, To: to, Limit: relocateMessages}
	for walk.From < to {
		live, err := e.nextLive(&walk)
		for len(live) > 0 && err == nil {
			n := stretchLength(live)
			err = cmp.Or(e.addStretch(ctx, live[:n]), context.Cause(ctx))
			live = live[n:]
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// nextLive returns the next batch of live messages from the rows at the backup's point. If those rows have been
// released, it reads the current rows, and records that the export may have gaps.
func (e *export) nextLive(walk *storage.LiveWalk) ([]storage.Placed, error) {
	rows, done, ok := e.point.Use()
	if !ok {
		e.hasGaps = true
		return e.group.nextLive(walk)
	}
	defer done()
	return walk.Next(rows)
}

// addStretch adds the bodies of one stretch of messages to the backup. It reads the log before bodies/, because a body
// moves only in that direction.
func (e *export) addStretch(ctx context.Context, live []storage.Placed) error {
	g := e.group
	first, size := stretchExtent(live)
	part, err := g.log.Body(first.Index, first.Term, int(first.Offset), size)
	if err != nil {
		part, _ = g.stores.RelocatedPart(g.id, first.Index, first.Term, int(first.Offset), size)
	} else {
		g.service.journal.Group(g.id).Uncache(first.Index)
	}
	for i := range live {
		m := &live[i]
		record, wanted := sliceBody(part, first, &m.Address), true
		if Verify(record, &m.Address) != nil {
			record, wanted, err = e.searchBody(m)
			if err != nil || ctx.Err() != nil {
				return cmp.Or(err, context.Cause(ctx))
			}
		}
		if record == nil {
			e.hasGaps = true
		}
		if wanted {
			if err := e.add(backup.Body{Index: m.Index, Offset: m.Offset, Record: record}); err != nil {
				return err
			}
		}
	}
	return nil
}

// searchBody looks on this node and on the others for a body that was not where it was expected. If none can read it,
// wanted says whether its message is still live. Once the export has a gap, it no longer searches for messages that are
// not live.
func (e *export) searchBody(m *storage.Placed) (record []byte, wanted bool, err error) {
	g := e.group
	if e.hasGaps {
		if live, err := g.isLive(m); !live {
			return nil, false, err
		}
	}
	record, unreadable := g.Read(m.Address)
	if unreadable == nil {
		return record, true, nil
	}
	live, err := g.isLive(m)
	if live {
		g.o.Repeated.Error("backup omits a message body that no node can read", "group", g.id, "index", m.Index,
			"offset", m.Offset, "err", unreadable)
	}
	return nil, live, err
}

// isLive reports whether the group's current rows still have a message.
func (g *Group) isLive(m *storage.Placed) (bool, error) {
	rows, closer, err := g.replica.Messages()
	if err != nil {
		return false, err
	}
	defer closer.Close()
	return rows.IsLive(m)
}
