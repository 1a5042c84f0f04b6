package machine

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

// liveBodies returns the twin's live messages whose bodies came in the entries from from to to-1, in the order of their
// addresses. Of a message with a shared body it returns the own part, and that body once for all who share it.
func (w *twin) liveBodies(t *testing.T, r storage.Reader, from, to uint64) (live []storage.Placed) {
	t.Helper()
	for id, b := range w.boxes {
		row, err := r.MailboxByID(id)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range b.messages {
			if m.state == twinDone || m.Index < from || m.Index >= to {
				continue
			}
			a := storage.Address{
				Index: m.Index, Term: m.Term, Offset: m.Offset, Length: m.Length, Digest: m.Digest, Epoch: m.Epoch,
				StoredMillis: m.StoredMillis, NotAfterMinutes: m.NotAfterMinutes, Shared: m.Shared,
				SenderTTL: m.senderTTL,
			}
			if m.Shared.Length > 0 {
				own, shared := a.Parts()
				a, live = own, append(live, storage.Placed{Address: shared})
			}
			live = append(live, storage.Placed{Mailbox: row.Number, Seq: m.Seq, Address: a})
		}
	}
	slices.SortFunc(live, func(a, b storage.Placed) int {
		if a.Index != b.Index {
			return int(a.Index) - int(b.Index)
		}
		return int(a.Offset) - int(b.Offset)
	})
	return slices.Compact(live)
}

// Whatever commands do to messages, Live finds every live one by the address of its body. A body that was relocated
// stays through every sweep while its message is live, even if others from the same entries were relocated later. After
// a sweep, dead bodies take at most as many bytes as live ones.
func TestLiveBodiesAreRelocatedAndStay(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			g, m := newGenerator(seed), newMail(t)
			settlement := m.stores.NewRelocation(1)
			defer settlement.Close()
			var entries []Entry
			var settled []storage.Placed
			before, base, more := uint64(1), uint64(1), false
			settle := func(from, to uint64, unreadable int) { // one body in unreadable is left for a later call
				r := written(t, m)
				commit := func() {
					if err := settlement.Commit(); err != nil {
						t.Fatal(err)
					}
				}
				for from < to {
					live, upTo, err := r.Live(from, to, 1+g.IntN(30))
					if err != nil || upTo <= from || upTo > to {
						t.Fatalf("live from %d to %d, asked for up to %d: %v", from, upTo, to, err)
					}
					mustEqual(t, "live bodies", live, g.twin.liveBodies(t, r, from, upTo))
					for i := range live {
						p := &live[i]
						if _, err := m.stores.Body(1, &p.Address); err == nil || g.IntN(unreadable) == 0 {
							continue
						}
						settlement.Put(p, entries[p.Index-1].Data[p.Offset:][:p.Length])
						if g.IntN(5) == 0 {
							commit()
						}
					}
					settled, from = append(settled, live...), upTo
				}
				commit()
			}
			for i := range 600 {
				e, _ := g.entry(more)
				entries = append(entries, e)
				more = apply(t, m, e)[0][0].More
				switch {
				case more:
				case i%40 == 39:
					base += 1 + uint64(g.IntN(len(entries)-int(base)+1))
					settle(before, base, 4)
					settle(before, base, math.MaxInt)
					before = base
				case i%40 == 9:
					written(t, m)
					if _, err := m.stores.Sweep(t.Context(), 1); err != nil {
						t.Fatal(err)
					}
					checkSettled(t, m, g.twin, entries, settled, base)
				}
			}
		})
	}
}

func checkSettled(t *testing.T, m *Mail, w *twin, entries []Entry, settled []storage.Placed, base uint64) {
	t.Helper()
	live, liveBytes := map[storage.Address]bool{}, uint32(0)
	for _, p := range w.liveBodies(t, m.reader, 0, base) {
		live[p.Address] = true
		liveBytes += p.Length
		record, err := m.stores.Body(1, &p.Address)
		if err != nil || string(record) != string(entries[p.Index-1].Data[p.Offset:][:p.Length]) {
			t.Fatalf("body of %+v is %q, %v", p, record, err)
		}
	}
	left, seen := uint32(0), map[storage.Address]bool{}
	for i := range settled {
		a := &settled[i].Address
		if seen[*a] {
			continue
		}
		seen[*a] = true
		_, err := m.stores.Body(1, a)
		if err == nil {
			left += a.Length
		} else if !errors.Is(err, storage.ErrNotFound) {
			t.Fatal(err)
		}
	}
	if there, err := m.stores.HasRelocated(1, 0, base); err != nil || there != (left > 0) {
		t.Fatalf("%d bytes of bodies are left, and that there are some is %v, %v", left, there, err)
	}
	if left > 2*liveBytes {
		t.Fatalf("%d bytes of bodies are left, of which %d are live", left, liveBytes)
	}
}
