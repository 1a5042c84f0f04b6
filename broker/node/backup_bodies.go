package node

import (
	"cmp"
	"context"

	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/storage"
)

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
