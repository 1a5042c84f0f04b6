package machine

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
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

// TestFilterIsReadAgain checks that a machine that was opened again knows which ids were not stored before, and in
// which sections the others are.
func TestFilterIsReadAgain(t *testing.T) {
	stores := newStores(t)
	open := func() *Mail {
		m, err := OpenMail(stores, 1, 0)
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	log := testLog{now: testNow}
	m := open()
	apply(t, m, log.entry(
		&MailboxCreate{Principal: "owner", Items: []MailboxCreateItem{{"box", boxID(1)}}},
		&SessionPut{Principal: "sender", Mailbox: boxID(1), Items: []SessionItem{
			{sessionID(1), minutes(testNow) + 600, make([]byte, 100)},
		}},
	))
	send := func(m *Mail, ids ...uint64) SendRun {
		c := &Send{Principal: "sender", Mailbox: boxID(1), Producer: [8]byte{1}, Sessions: [][16]byte{sessionID(1)}}
		for _, id := range ids {
			c.Items = append(c.Items, SendItem{
				Keyed: true, ID: sessionID(id), Epoch: 1, NotAfterMinutes: minutes(log.now) + 1440,
				Header: make([]byte, 44), Sealed: make([]byte, 100),
			})
		}
		return apply(t, m, log.entry(c))[0][0].Sends[0]
	}
	send(m, 1, 2, 3)
	log.now += dedupWindowMillis
	send(m, 4, 5)
	written(t, m)

	again := open()
	sections := func(f *filter, id uint64) []uint8 {
		return f.appendSections(nil, hashKeyed(&storage.KeyedID{Mailbox: 1, Sender: storage.Hash16("sender"),
			ID: sessionID(id)}))
	}
	now, before := &again.ids.filters[0], &again.ids.filters[1]
	for id, f := range map[uint64]*filter{1: before, 2: before, 3: before, 4: now, 5: now} {
		if got := sections(f, id); !slices.Equal(got, []uint8{0}) {
			t.Errorf("id %d is in sections %v", id, got)
		}
	}
	if len(sections(now, 1))+len(sections(now, 2))+len(sections(now, 9)) == 3 {
		t.Error("what was not stored is in a section")
	}
	if now.ids != 2 || before.ids != 3 || again.KeyedIDs() != 5 || now.section != 1 {
		t.Errorf("%d and %d ids, the next one goes to section %d", now.ids, before.ids, now.section)
	}
	for _, id := range []uint64{4, 6} { // one from each section
		send(again, id, 7)
		written(t, again)
		again = open()
		if got := send(again, id); !got.Duplicate {
			t.Errorf("id %d sent again: %+v", id, got)
		}
	}
	if got := send(open(), 2); !got.Duplicate || got.Seq != 2 {
		t.Errorf("sent again: %+v", got)
	}
	log.now += 2 * dedupWindowMillis
	if send(again, 10); again.KeyedIDs() != 1 {
		t.Errorf("%d ids are remembered after two windows, want 1", again.KeyedIDs())
	}
}

// A machine that writes many ids begins new sections as it goes, and still finds the ids in earlier ones.
func TestSectionsFollowWhatIsWritten(t *testing.T) {
	m := newMail(t)
	log := testLog{now: testNow}
	apply(t, m, log.entry(
		&MailboxCreate{Principal: "owner", Items: []MailboxCreateItem{{"box", boxID(1)}}},
		&SessionPut{Principal: "sender", Mailbox: boxID(1), Items: []SessionItem{
			{sessionID(1), minutes(testNow) + 600, make([]byte, 100)},
		}},
	))
	send := func(first, count int) SendRun {
		c := &Send{Principal: "sender", Mailbox: boxID(1), Producer: [8]byte{1}, Sessions: [][16]byte{sessionID(1)}}
		for id := first; id < first+count; id++ {
			c.Items = append(c.Items, SendItem{
				Keyed: true, ID: sessionID(uint64(id)), Epoch: 1, NotAfterMinutes: minutes(log.now) + 1440,
				Header: make([]byte, 44), Sealed: make([]byte, 16),
			})
		}
		return apply(t, m, log.entry(c))[0][0].Sends[0]
	}
	for section := range 3 {
		if m.ids.filters[0].section != uint8(section) {
			t.Fatalf("section %d after %d were written", m.ids.filters[0].section, section)
		}
		send(1+section*minSectionIDs, minSectionIDs)
		written(t, m)
	}
	for section := range 3 {
		id := 1 + section*minSectionIDs
		if got := send(id, 1); !got.Duplicate || got.Seq != uint64(id) {
			t.Errorf("id %d of section %d sent again: %+v", id, section, got)
		}
	}
}

// TestAFilterForgetsNothing checks that the filter finds every id that was stored, in its section, and takes hardly any
// new id for a stored one.
func TestAFilterForgetsNothing(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	var f filter
	hashes := []uint64{0, 1, 1<<32 - 1, 1<<32 - 2, 1 << 32} // the first and the last places; searches wrap around
	for range 300_000 {
		hashes = append(hashes, rng.Uint64())
	}
	sections := make([]uint8, len(hashes))
	known := func(i int) bool { return slices.Contains(f.appendSections(nil, hashes[i]), sections[i]) }
	for i, h := range hashes {
		sections[i] = f.section
		f.add(h)
		if before := rng.IntN(i + 1); !known(i) || !known(before) {
			t.Fatalf("after %d hashes %x or %x is forgotten", i+1, h, hashes[before])
		}
		if i%1_000 == 0 {
			f.afterWrite()
		}
	}
	wrong := 0
	for i := range hashes {
		if !known(i) {
			t.Fatalf("%x is forgotten", hashes[i])
		}
		wrong += len(f.appendSections(nil, rng.Uint64()))
	}
	if wrong > 200 { // 300,000 * 300,000 / 2^32 is 21; the first five hashes are not typical
		t.Errorf("%d new ids of %d are taken for stored ones", wrong, len(hashes))
	}
	if want := len(hashes) / (minSectionIDs + 1_000); int(f.section) < want || int(f.section) > 2*want {
		t.Errorf("%d ids are in %d sections", len(hashes), f.section)
	}
}

// A section is closed only when all of its ids are written. Sections grow, so that there are enough of them.
func TestSectionsAreEnough(t *testing.T) {
	var f filter
	ids := 0
	for f.section < lastSection {
		f.inSection = minSectionIDs<<(f.section>>sectionDoublingLog2) - 1
		before := f.section
		f.afterWrite()
		if f.section != before {
			t.Fatalf("section %d ends with %d ids", before, f.inSection)
		}
		f.inSection++
		ids += f.inSection
		f.afterWrite()
		if f.section != before+1 || f.inSection != 0 {
			t.Fatalf("section %d goes on after %d ids", before, f.inSection)
		}
	}
	if ids < 15_000_000 {
		t.Errorf("the last section begins after %d ids", ids)
	}
	f.inSection = 1 << 40
	if f.afterWrite(); f.section != lastSection {
		t.Errorf("section %d comes after the last", f.section)
	}
}

// If a sender uses one id for many mailboxes, or many senders use the same id, no section is searched in vain.
func TestOneIDForMany(t *testing.T) {
	var f filter
	f.add(hashKeyed(&storage.KeyedID{Mailbox: 1, ID: sessionID(1)}))
	for i := range 100 {
		other := storage.KeyedID{Mailbox: 1, ID: sessionID(1)}
		if i%2 == 0 {
			other.Mailbox += uint64(i + 1)
		} else {
			other.Sender[i%16] = byte(i)
		}
		if got := f.appendSections(nil, hashKeyed(&other)); len(got) > 0 {
			t.Errorf("%+v is looked for in sections %v", other, got)
		}
	}
}
