package machine

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

// keyedAt returns the nth id of a small set, in which many ids have the same mailbox, sender or window.
func keyedAt(n uint32) storage.KeyedID {
	k := storage.KeyedID{Window: n % 2, Mailbox: uint64(n % 3)}
	k.Sender[0] = byte(n % 5)
	binary.BigEndian.PutUint32(k.ID[12:], n/30)
	return k
}

// keyedRows behave like a map, even after they were written to the batch, or were reset and filled again.
func TestKeyedRowsAreAMap(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	stores := newStores(t)
	var rows keyedRows
	for round := range 3 {
		want := map[storage.KeyedID]storage.Keyed{}
		batch := stores.NewBatch(1)
		written := 0
		for i := range 5_000 {
			id := keyedAt(rng.Uint32N(4_000))
			k, ok := want[id]
			if r := rows.find(&id); (r != nil) != ok || (ok && r.Keyed != k) {
				t.Fatalf("round %d: found %v, want %v, %v", round, r, k, ok)
			}
			if !ok {
				want[id] = storage.Keyed{Seq: rng.Uint64()}
				rows.add(storage.KeyedRow{KeyedID: id, Keyed: want[id]})
			}
			if i == 2_500 { // as when a window ends: ids in the batch are still found
				rows.writeRows(batch)
				written = len(want)
				if batch.Len() == 0 || rows.inBatch != written {
					t.Fatalf("round %d: %d ids are %d rows of the batch", round, rows.inBatch, batch.Len())
				}
			}
			if len(rows.rows) != len(want) || rows.inBatch != written {
				t.Fatalf("round %d: %d ids of %d, %d of %d in the batch", round, len(rows.rows), len(want),
					rows.inBatch, written)
			}
		}
		if err := batch.Close(); err != nil {
			t.Fatal(err)
		}
		rows.reset()
	}
}

// One long run of Apply may add any number of rows. Their memory is not kept afterwards.
func TestKeyedRowsGrow(t *testing.T) {
	var rows keyedRows
	const many = 3 * maxPendingRows
	for n := range uint32(many) {
		rows.add(storage.KeyedRow{KeyedID: keyedAt(n), Keyed: storage.Keyed{Seq: uint64(n)}})
	}
	for n := range uint32(many + 100) {
		id := keyedAt(n)
		if r := rows.find(&id); (r != nil) != (n < many) || (r != nil && r.Seq != uint64(n)) {
			t.Fatalf("id %d is %v", n, r)
		}
	}
	rows.reset()
	if rows.known != nil || rows.rows != nil {
		t.Error("the memory of a large run is kept")
	}
}

// What is pending takes no more memory than the machine's cache may.
func TestWhatWaitsIsNoMoreThanTheCache(t *testing.T) {
	for cacheBytes, want := range map[int]pendingLimits{
		1:       {minPending, minPending, minPending},
		4 << 20: {32 << 10, 2 << 10, 16 << 10},
		1 << 30: maxPending,
	} {
		if got := pendingWithin(cacheBytes); got != want {
			t.Errorf("with a cache of %d bytes: %+v, want %+v", cacheBytes, got, want)
		}
	}
}

// What is pending is written when a limit is reached, and not before.
func TestPendingUpToTheLimits(t *testing.T) {
	m := newMail(t)
	most := pendingWithin(m.cache.limit)
	for _, c := range []struct {
		mailboxes, messages int
		within              int64 // milliseconds
		wait                bool
	}{
		{most.mailboxes - 1, most.messages - 1, 1000, true}, {most.mailboxes, most.mailboxes, 0, false},
		{0, most.messages, 1000, false},
		{calmMailboxes, busyPerMilli * 1000, 1000, false}, {calmMailboxes, busyPerMilli*1000 + 1, 1000, true},
		{calmMailboxes - 1, busyPerMilli, 1000, true},
	} {
		m.touched, m.pending.messages, m.now = make([]*mailbox, c.mailboxes), c.messages, m.pending.since+c.within
		if got := m.mayDeferWrite(); got != c.wait {
			t.Errorf("%d mailboxes, %d messages in %d ms: %v", c.mailboxes, c.messages, c.within, got)
		}
	}
}
