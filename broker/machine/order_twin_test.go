package machine

import (
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/testkit"
)

// TestCachesChangeNoEffect applies random commands to two mailboxes with many ordering keys, on a replica without any
// cache. Replicas with small caches must then get the same outcomes and rows from that log, through restarts and
// snapshots.
func TestCachesChangeNoEffect(t *testing.T) {
	testkit.NotUnderRace(t)
	ahead, credit := keyReadAhead, maxStepCredit
	t.Cleanup(func() { keyReadAhead, maxStepCredit = ahead, credit })
	keyReadAhead, maxStepCredit = 3, 3
	var seen cacheEvents
	kinds := map[string]bool{}
	for seed := range uint64(testkit.Size(t, 2, 4, 200)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			if seed%4 == 1 {
				spillEarly(t, 3)
			}
			log, digests := recordWithoutCaches(t, seed, kinds)
			for _, cacheBytes := range []int64{1_500, 12_000, 30_000} {
				twin := &cachingTwin{Rand: rand.New(rand.NewPCG(seed, 3)), t: t, cacheBytes: cacheBytes, seen: &seen}
				twin.replay(log, digests)
			}
		})
	}
	wanted := []command{&Import{}, &Purge{}, &Requeue{}, &Move{}, &Nack{}, &Expire{}, &Tick{}, &MailboxDelete{}}
	for _, c := range wanted {
		if name := fmt.Sprintf("%T", c); !kinds[name] {
			t.Errorf("no %s has changed a mailbox", name)
		}
	}
	if min(seen.checked, seen.lookaheads, seen.fullBuckets, seen.restarts, seen.snapshots) == 0 {
		t.Errorf("the test has missed something: %+v", seen)
	}
}

// cacheEvents counts what the test is meant to reach.
type cacheEvents struct{ checked, lookaheads, fullBuckets, restarts, snapshots int }

// recordWithoutCaches returns a random log, and the digest of the rows after each entry. It adds the types of the
// commands that have changed a mailbox to kinds.
func recordWithoutCaches(t *testing.T, seed uint64, kinds map[string]bool) (recorded, map[uint64][32]byte) {
	m, err := OpenMail(newStores(t), 1, 1)
	if err != nil {
		t.Fatal(err)
	}
	w := newOrderWorld(t, seed, m)
	w.keys, w.depth = []int{60, 12}[seed/2%2], 150
	digests := map[uint64][32]byte{}
	for i := range testkit.Size(t, 500, 900, 1_500) {
		c, before := w.commandWithImports(i), w.boxes
		w.apply(c)
		digests[m.index] = digest(t, m)
		for n := range before {
			if fmt.Sprint(&before[n]) != fmt.Sprint(&w.boxes[n]) {
				kinds[fmt.Sprintf("%T", c)] = true
			}
		}
		if m.cache.oldest != nil || len(m.packed.rows) > 0 || m.queues.puts > 0 {
			t.Fatal("the replica without caches has kept something")
		}
	}
	return w.log, digests
}

// commandWithImports is like command, but also requeues, and fills new mailboxes by imports.
func (w *orderWorld) commandWithImports(i int) command {
	n := w.Uint64N(orderBoxes)
	box := &w.boxes[n]
	_, err := w.m.Lookup(boxID(n))
	switch {
	case err != nil:
		return w.create(n)
	case i%400 == 399:
		return &MailboxDelete{Principal: "ada", Mailbox: boxID(n)}
	case i%400 < 12 || box.state.Next == 1:
		return w.importMessages(boxID(n))
	case w.IntN(20) == 0:
		_, dead := w.pick(n, func(m *orderMessage) bool { return m.Dead != 0 })
		sealed := slices.Repeat([]uint32{minutes(w.entries.now) + 30}, len(dead))
		return &Requeue{Principal: "ada", Mailbox: boxID(n), Ranges: dead, SealedMinutes: sealed}
	case w.IntN(8) == 0 && len(box.messages) < w.depth:
		return w.send(boxID(n), 30)
	}
	return w.command()
}

func (w *orderWorld) importMessages(box [16]byte) *Import {
	c := &Import{Principal: "ada", Mailbox: box, Source: [16]byte{1}}
	for _, sent := range w.send(box, 25).Items {
		item := ImportItem{
			Seq: sent.Counter, Epoch: sent.Epoch, NotAfterMinutes: sent.NotAfterMinutes, Rules: sent.Rules,
			Record: make([]byte, 100),
		}
		if w.IntN(10) == 0 {
			item.Dead = 1
		}
		c.Items = append(c.Items, item)
	}
	return c
}

// cachingTwin is a replica with caches.
type cachingTwin struct {
	*rand.Rand
	t          *testing.T
	cacheBytes int64
	seen       *cacheEvents
	stores     *storage.Stores
	m          *Mail
}

func (w *cachingTwin) must(err error) {
	if err != nil {
		w.t.Helper()
		w.t.Fatal(err)
	}
}

// open starts the machine with empty caches. Changes that were not written are lost, and will be applied again.
func (w *cachingTwin) open() {
	var err error
	w.m, err = OpenMail(w.stores, 1, w.cacheBytes)
	w.must(err)
	if w.IntN(2) == 0 { // The mailboxes then compete for a bucket or two, however many queues they have in use.
		w.m.queues = newPackedQueues(600 + w.IntN(600))
	}
	w.m.OnChecksum(func(_ uint64, _ storage.Reader, done io.Closer) { w.must(done.Close()) })
}

func (w *cachingTwin) replay(log recorded, digests map[uint64][32]byte) {
	w.stores = storesOn(w.t, vfs.NewMem(), true)
	defer func() { w.must(w.stores.Close()) }()
	w.open()
	for at := 0; at < len(log.entries); at = int(w.m.Applied().Index) {
		end := min(at+1+w.IntN(4), len(log.entries))
		mustEqualOutcomes(w.t, log, at, apply(w.t, w.m, log.entries[at:end]...))
		if w.IntN(2) == 0 || end == len(log.entries) {
			if want, ok := digests[uint64(end)]; digest(w.t, w.m) != want && ok {
				w.t.Fatalf("with a cache of %d bytes, the rows differ after entry %d", w.cacheBytes, end)
			}
			w.checkPacked()
		}
		switch w.IntN(60) {
		case 0:
			w.seen.restarts++
			w.open()
		case 1:
			w.seen.snapshots++
			w.installSnapshot()
		}
	}
}

// installSnapshot continues on new stores, which get the rows as a new node would.
func (w *cachingTwin) installSnapshot() {
	written(w.t, w.m)
	w.must(w.stores.Flush(w.t.Context()))
	from, to := w.stores.SnapshotNode(), storesOn(w.t, vfs.NewMem(), true)
	graft, err := to.Graft(1)
	w.must(err)
	for _, kind := range []storage.Kind{storage.State, storage.Keys} {
		page, _, err := from.Page(nil, kind, graft.Behind(kind), 1<<30)
		w.must(err)
		_, err = graft.Add(kind, page)
		w.must(err)
	}
	w.must(graft.Finish())
	w.must(from.Close())
	w.must(w.stores.Close())
	w.stores = to
	w.open()
}

// checkPacked compares every packed queue with the store, which must have all changes. So a stale copy fails the test
// even if no later command uses it.
func (w *cachingTwin) checkPacked() {
	for _, mb := range w.m.cache.byNumber {
		if mb.order != nil && len(mb.order.ahead.keys) > 0 {
			w.seen.lookaheads++
		}
	}
	for _, b := range w.m.queues.buckets {
		for at := 0; b != nil && at < int(b.used); at += len(b.record(at)) {
			w.checkRecord(b.record(at))
		}
		if b != nil && int(b.used)+packedQueueBytes > len(b.data) {
			w.seen.fullBuckets++
		}
	}
}

func (w *cachingTwin) checkRecord(record []byte) {
	number, key := mailboxOfRecord(record), [8]byte(record[1:])
	if _, err := w.m.reader.Mailbox(number); err != nil {
		return // It was deleted.
	}
	if mb := w.m.cache.byNumber[number]; mb != nil && mb.order != nil && mb.order.keys[key] != nil {
		w.t.Fatalf("key %x of mailbox %d is packed and in use", key, number)
	}
	row, seqs := readQueueRecord(record, nil)
	storedRow, err := w.m.reader.OrderKey(number, key)
	w.must(err)
	var stored []uint64
	w.must(w.m.reader.Queued(number, key, 0, func(seq uint64) error {
		stored = append(stored, seq)
		return nil
	}))
	if row != storedRow || len(seqs) > len(stored) || !slices.Equal(seqs, stored[:len(seqs)]) {
		w.t.Fatalf("key %x is packed as %+v %v, and stored as %+v %v", key, row, seqs, storedRow, stored)
	}
	w.seen.checked++
}
