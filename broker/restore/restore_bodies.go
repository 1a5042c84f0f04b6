package restore

import (
	"cmp"
	"context"
	"fmt"
	"math"

	"github.com/sealmq/sealmq/broker/internal/bodies"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/storage"
)

// restoreMessages is how many messages a restore looks up at once. Each time costs a look at every mailbox.
const restoreMessages = 256 << 10

// restoreBodies goes through the bodies of a group in the backup and the live messages of its heirs, which are in the
// same order. It relocates the bodies that have a message, and discards the messages that have no body.
func (r *restorer) restoreBodies(ctx context.Context, group uint16, heirs []*amendment) error {
	var walks []*bodyWalk
	from := uint64(math.MaxUint64) // an earlier try has come this far in all heirs
	for _, a := range heirs {
		rows, closer := r.stores.Snapshot(a.group)
		defer closer.Close()
		if r.Dry {
			count := func(m *storage.Placed) { r.countIfExpired(rows, m) }
			if err := rows.EachLive(0, math.MaxUint64, count); err != nil {
				return err
			}
			continue
		}
		w := &bodyWalk{restorer: r, rows: rows, amendment: a, relocation: r.stores.NewRelocation(a.group)}
		defer w.relocation.Close()
		w.walk = storage.LiveWalk{To: math.MaxUint64, Limit: restoreMessages / len(heirs)}
		last, err := r.stores.Relocated(a.group, math.MaxUint64, math.MaxUint64)
		if err != nil {
			return err
		}
		reached := uint64(0)
		if len(last) > 0 {
			reached = last[len(last)-1].Index
		}
		from = min(from, reached)
		walks = append(walks, w)
	}
	if r.Dry {
		return nil
	}
	err := r.Backup.ReadBodies(ctx, group, from, func(b backup.Body) error {
		for _, w := range walks { // A shared body may belong to several heirs.
			if err := w.relocateIfNeeded(&b); err != nil {
				return err
			}
		}
		return nil
	})
	for _, w := range walks {
		if err == nil {
			_, err = w.advanceTo(storage.Address{Index: math.MaxUint64})
		}
		err = cmp.Or(err, w.relocation.Commit())
	}
	return err
}

// countIfExpired counts a restored message in the result if it was still to be delivered and its TTL has passed.
func (r *restorer) countIfExpired(rows storage.Reader, m *storage.Placed) {
	if m.IsShared() || int64(m.NotAfterMinutes)*60 > r.now.Unix() {
		return
	}
	if _, err := rows.Retained(m.Mailbox, m.Seq); err != nil {
		r.result.Expired++
	}
}

// bodyWalk goes through the live messages of a group in the order of their bodies.
type bodyWalk struct {
	*restorer
	rows       storage.Reader
	amendment  *amendment
	relocation *storage.Relocation

	live, relocated []storage.Placed // the next messages, and those whose bodies an earlier try has relocated
	walk            storage.LiveWalk
	lacking         storage.Address // the last shared body that the backup lacks; its messages come right behind it
}

// compareAddresses orders bodies by their entry, and then by their offset in it.
func compareAddresses(a, b *storage.Address) int {
	return cmp.Or(cmp.Compare(a.Index, b.Index), cmp.Compare(a.Offset, b.Offset))
}

// relocateIfNeeded relocates a body if a message of the group needs it.
func (w *bodyWalk) relocateIfNeeded(b *backup.Body) error {
	m, err := w.advanceTo(storage.Address{Index: b.Index, Offset: b.Offset})
	if m == nil {
		return err
	}
	if bodies.Verify(b.Record, &m.Address) != nil {
		return fmt.Errorf("a message body of group %d is %w: it does not match its stored digest", w.amendment.group,
			backup.ErrDamaged)
	}
	w.relocation.Put(m, b.Record)
	if w.relocation.Bytes() >= bodies.RelocateBytes {
		return w.relocation.Commit()
	}
	return nil
}

// advanceTo moves the walk to an address, and returns the message that needs the body there, or nil if none does. It
// discards the messages on the way whose bodies the backup lacks.
func (w *bodyWalk) advanceTo(address storage.Address) (_ *storage.Placed, err error) {
	for {
		for len(w.live) == 0 {
			from := w.walk.From
			if from == math.MaxUint64 {
				return nil, nil
			}
			w.live, err = w.walk.Next(w.rows)
			if err != nil {
				return nil, err
			}
			w.relocated, err = w.stores.Relocated(w.amendment.group, from, w.walk.From)
			if err != nil {
				return nil, err
			}
		}
		m := &w.live[0]
		order := compareAddresses(&m.Address, &address)
		if order > 0 {
			return nil, nil
		}
		w.live = w.live[1:]
		for len(w.relocated) > 0 && compareAddresses(&w.relocated[0].Address, &m.Address) < 0 {
			w.relocated = w.relocated[1:]
		}
		switch whole := !m.Needs(&w.lacking); {
		case whole && len(w.relocated) > 0 && compareAddresses(&w.relocated[0].Address, &m.Address) == 0:
			w.countIfExpired(w.rows, m)
		case whole && order == 0:
			w.countIfExpired(w.rows, m)
			return m, nil
		case m.IsShared():
			w.lacking = m.Address
		default:
			mb, err := w.rows.Mailbox(m.Mailbox)
			if err != nil {
				return nil, err
			}
			w.result.Done++
			discard := machine.Discard{Mailbox: mb.ID, Ranges: []machine.SeqRange{{First: m.Seq, Count: 1}}}
			w.amendment.addCommand(discard.Append)
		}
	}
}
