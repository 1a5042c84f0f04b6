package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/storage/sealedfs"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/test/testkit/crashfs"
)

// history notes what was done to stores. The changes of each store are numbered, and what a change writes follows from
// its number. So a store is whole if it is exactly as it was after one of its changes.
type history struct {
	mu      sync.Mutex
	written progress // changed by one goroutine
	durable progress // what was reported to be durable
}

// progress has the number of the last change of each store, by groups.
type progress [2][kinds]uint64

// Of every four changes, the first two write a row each, the third deletes the second row, and the fourth is an entry
// that changes no row.
const (
	changeWrites = iota
	changeWritesToo
	changeTakesBack
	changesInTurn = 4
)

func changeOf(n uint64) uint64 { return (n - 1) % changesInTurn }

// rowsAfter returns the changes whose rows a store has after change n.
func rowsAfter(n uint64) (there []uint64) {
	for change := uint64(1); change <= n; change++ {
		if changeOf(change) == changeWrites || changeOf(change) == changeWritesToo && change == n {
			there = append(there, change)
		}
	}
	return there
}

// contentOf returns what a change writes. Some of it takes several blocks of a disk.
func contentOf(change uint64) []byte {
	return bytes.Repeat([]byte{byte(change)}, int(1+change*change%17*300))
}

func addressOf(change uint64) Address {
	return Address{Index: change, Term: 1, Length: uint32(len(contentOf(change)))}
}

// apply writes the next entry of a group, as a machine does. After a crash, a store that already has the entry does not
// get it again.
func (h *history) apply(s *Stores, group uint16) error {
	at := h.written[group]
	n := min(at[State], at[Keys]) + 1
	var marks [kinds]*Marks
	for _, k := range [...]Kind{State, Keys} {
		if at[k] < n {
			at[k], marks[k] = n, mark(n)
		}
	}
	b := s.NewBatch(group)
	switch id := id16(byte(n)); changeOf(n) {
	case changeWrites, changeWritesToo:
		b.PutSession(uint32(n), 1, id, &Session{Header: contentOf(n)})
		b.PutSecret(id, uint32(n), id32(byte(n)))
	case changeTakesBack:
		b.DropSessions(uint32(n-1), uint32(n))
		b.DeleteSecrets(id16(byte(n - 1)))
	}
	defer h.wrote(group, at)
	return errors.Join(b.Commit(marks[State], marks[Keys]), b.Close())
}

// relocate makes the next change to a group's bodies.
func (h *history) relocate(s *Stores, group uint16) error {
	at := h.written[group]
	at[Bodies]++
	defer h.wrote(group, at)
	switch n := at[Bodies]; changeOf(n) {
	case changeWrites, changeWritesToo:
		t := s.NewRelocation(group)
		t.Put(&Placed{Mailbox: 1, Seq: n, Address: addressOf(n)}, contentOf(n))
		return errors.Join(t.Commit(), t.Close())
	case changeTakesBack:
		w := sweep{db: s.dbs[Bodies], group: group}
		return w.dropRange(&keyRange{
			newKey(nil, group, tableRelocation).u64(n - 1), newKey(nil, group, tableRelocation).u64(n),
		}, nil)
	}
	return nil
}

func (h *history) wrote(group uint16, at [kinds]uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.written[group] = at
}

// flush makes one store durable, or all of them if k is kinds.
func (h *history) flush(ctx context.Context, s *Stores, k Kind) error {
	flush := func() error { return s.FlushOne(k) }
	if k == kinds {
		flush = func() error { return s.Flush(ctx) }
	}
	h.mu.Lock()
	written := h.written
	h.mu.Unlock()
	if err := flush(); err != nil {
		return err
	}
	h.mu.Lock()
	for group := range h.durable {
		for of := range h.durable[group] {
			// If an entry writes nothing to keys/, its applied row there is written only when all stores are flushed.
			if k == kinds || k == Kind(of) && k != Keys {
				h.durable[group][of] = max(h.durable[group][of], written[group][of])
			}
		}
	}
	h.mu.Unlock()
	return h.ask(s)
}

// ask notes up to which entry the stores say that they are durable.
func (h *history) ask(s *Stores) error {
	for group := range h.durable {
		applied, err := s.DurableApplied(uint16(group))
		if err != nil {
			return err
		}
		h.mu.Lock()
		for _, k := range [...]Kind{State, Keys} {
			h.durable[group][k] = max(h.durable[group][k], applied.Index)
		}
		h.mu.Unlock()
	}
	return nil
}

// work makes random changes, and flushes at the same time, as a node does.
func (h *history) work(ctx context.Context, s *Stores, rng *rand.Rand, steps int) (err error) {
	var flushes []<-chan error
	for i := 0; i < steps && err == nil; i++ {
		group := uint16(rng.IntN(len(h.written)))
		switch rng.IntN(8) {
		case 0:
			k := Kind(rng.IntN(int(kinds) + 1))
			flushes = append(flushes, begin(func() error { return h.flush(ctx, s, k) }))
		case 1:
			err = h.ask(s)
		case 2, 3:
			err = h.relocate(s, group)
		default:
			err = h.apply(s, group)
		}
	}
	for _, flushed := range flushes {
		err = errors.Join(err, <-flushed)
	}
	return err
}

// check compares stores that were opened after a crash with what they must have, and continues the history from what
// they do have.
func (h *history) check(s *Stores) error {
	for group := range uint16(len(h.written)) {
		state, keys, _, err := s.Applied(group)
		durable, durableErr := s.DurableApplied(group)
		if err := errors.Join(err, durableErr); err != nil {
			return err
		}
		if durable.Index != min(state.Index, keys.Index) {
			return fmt.Errorf("group %d is durable at %d, with %d in state/ and %d in keys/",
				group, durable.Index, state.Index, keys.Index)
		}
		for _, k := range Kinds() {
			first, last := h.durable[group][k], h.written[group][k]
			if k != Bodies { // state/ and keys/ know how far they are
				applied := [...]*Applied{State: &state, Keys: &keys}[k]
				if applied.Index < first || applied.Index > last || applied.ConfigIndex != applied.Index/10 {
					return fmt.Errorf("group %d: store %s is at %+v, durable to %d, written to %d",
						group, k, applied, first, last)
				}
				first, last = applied.Index, applied.Index
			}
			found, err := stands(s, group, k, first, last, h.written[group][k])
			if err != nil {
				return fmt.Errorf("group %d: store %s: %w", group, k, err)
			}
			h.mu.Lock()
			h.written[group][k], h.durable[group][k] = found, found
			h.mu.Unlock()
		}
	}
	return nil
}

// stands returns the change after which a store was as it is now. It must be one from first to last.
func stands(s *Stores, group uint16, k Kind, first, last, written uint64) (uint64, error) {
	var there []uint64
	for change := uint64(1); change <= written; change++ {
		content, want, err := readRow(s, group, k, change)
		switch {
		case errors.Is(err, ErrNotFound):
		case err != nil:
			return 0, err
		case !bytes.Equal(content, want):
			return 0, fmt.Errorf("the row of change %d is another one", change)
		default:
			there = append(there, change)
		}
	}
	for n := first; n <= last; n++ {
		if slices.Equal(there, rowsAfter(n)) {
			return n, nil
		}
	}
	return 0, fmt.Errorf("it has the rows of %d, as after no change from %d to %d", there, first, last)
}

// readRow reads what a store has of a change, and returns it with what the change wrote.
func readRow(s *Stores, group uint16, k Kind, change uint64) (content, want []byte, err error) {
	r, id := s.Reader(group), id16(byte(change))
	switch k {
	case State:
		session, err := r.Session(uint32(change), 1, id)
		return session.Header, contentOf(change), err
	case Keys:
		secret, err := r.Secret(id, uint32(change))
		key := id32(byte(change))
		return secret[:], key[:], err
	}
	a := addressOf(change)
	content, err = s.Body(group, &a)
	listed := getRow(s.dbs[Bodies], bodyKey(nil, group, tableRelocation, &a), new(relocated).decode)
	if !errors.Is(listed, err) {
		return nil, nil, fmt.Errorf("body %d: %v, and its relocation: %v", change, err, listed)
	}
	return content, contentOf(change), err
}

// seals returns a function that seals a file system as those of a node's stores are sealed.
func seals(t *testing.T) func(vfs.FS) vfs.FS {
	t.Helper()
	path := filepath.Join(t.TempDir(), "root.key")
	if err := atrest.NewKeyFile(path); err != nil {
		t.Fatal(err)
	}
	root, err := atrest.KeyFileRoot(path)
	if err != nil {
		t.Fatal(err)
	}
	rings, err := atrest.NewRings(root)
	if err != nil {
		t.Fatal(err)
	}
	id := atrest.NewStoreID(atrest.StoreState)
	return func(fs vfs.FS) vfs.FS {
		return sealedfs.New(fs, rings.Ring(atrest.RingMessages), id, sealedfs.Options{})
	}
}

// TestCrashes cuts the power many times, at random calls that change the disk, while stores are opened, written,
// flushed, compacted and closed. Any part of what was not synced may be lost. Afterwards each store must have all
// changes up to one, must know which one that is, and must have everything that was reported to be durable.
func TestCrashes(t *testing.T) {
	seeds, inTurn := testkit.Size(t, 12, 80, 2000), 10
	if testkit.Race {
		seeds = 5
	}
	sealed, cuts := seals(t), 0
	for seed := range seeds {
		rng := rand.New(rand.NewPCG(uint64(seed), 1))
		files, h := crashfs.New(), new(history)
		closeStores(t, openOn(t, sealed(files.VFS()), true))
		for range inTurn {
			next := new(history)
			files = files.PowerCutDuring(func() {
				s := openOn(t, sealed(files.VFS()), false)
				err := h.check(s)
				if err == nil {
					err = h.work(t.Context(), s, rng, 30)
				}
				closeStores(t, s)
				if err != nil {
					t.Fatalf("seed %d, power cut %d: %v", seed, cuts, err)
				}
			}, func() {
				h.mu.Lock()
				defer h.mu.Unlock()
				next.durable = h.durable
			}, rng, 250)
			next.written, h = h.written, next
			cuts++
		}
	}
	t.Logf("%d power cuts", cuts)
}

// digests returns the digests of the groups that fillGroups fills.
func digests(t *testing.T, s *Stores) (of [2][32]byte) {
	t.Helper()
	for group := range of {
		var err error
		if of[group], err = s.Reader(uint16(group)).Digest(); err != nil {
			t.Fatal(err)
		}
	}
	return of
}

// there reports whether a disk has a file.
func there(files *crashfs.FS, name string) bool {
	_, err := files.VFS().Stat(name)
	return err == nil
}

// replaceStores does what a node does that has a complete snapshot, whatever a power cut has left of an earlier
// attempt.
func replaceStores(o Options) error {
	fs := o.FS(State)
	err := InstallStaged(o, "data/seed")
	if err == nil {
		err = errors.Join(fs.Rename("data/seed", "data/seed.done"), syncDir(fs, "data"))
	}
	return errors.Join(err, fs.RemoveAll("data/seed.done"))
}

// TestCrashesWhileSeeding cuts the power many times while a node takes a snapshot, and goes on from what is left. Until
// the snapshot is complete, the old stores must be unchanged. In the end the new rows must be there, with the bodies
// that were relocated before.
func TestCrashesWhileSeeding(t *testing.T) {
	seeds := testkit.Size(t, 6, 25, 2000)
	if testkit.Race {
		seeds = 3
	}
	sealed, cuts := seals(t), 0
	for seed := range seeds {
		rng := rand.New(rand.NewPCG(uint64(seed), 1))
		donor := openOn(t, vfs.NewMem(), true)
		fillGroups(t, donor, 7)

		files, h := crashfs.New(), new(history)
		s := openOn(t, sealed(files.VFS()), true)
		fillGroups(t, s, 3)
		err := errors.Join(h.relocate(s, 0), s.Flush(t.Context()), files.MkdirAll("data/seed"), files.SyncDir("data"))
		if err != nil {
			t.Fatal(err)
		}
		before, after := digests(t, s), digests(t, donor)
		closeStores(t, s)

		for inPlace, turn := false, 1; !inPlace; turn++ {
			cuts++
			o := optionsOn(t, sealed(files.VFS()))
			work, calls := func() {
				after = digests(t, donor)
				plant(t, donor, Options{Dir: "data/seed", FS: o.FS, Fatal: o.Fatal}, 4000)
				if err := files.WriteFile("data/seed/whole", nil); err != nil {
					t.Fatal(err)
				}
			}, 100*turn
			if there(files, "data/seed/whole") {
				work, calls = func() {
					if err := replaceStores(o); err != nil {
						t.Fatal(err)
					}
				}, 12
			}
			files = files.PowerCutDuring(work, func() {}, rng, calls)
			want := before
			if inPlace = !there(files, "data/seed"); inPlace {
				want = after
			} else if there(files, "data/seed/whole") {
				continue // the stores may be half replaced
			}
			s := openOn(t, sealed(files.PowerCut(nil, 0).VFS()), false)
			if digests(t, s) != want {
				t.Errorf("seed %d, power cut %d: other rows, with the new ones in place: %t", seed, cuts, inPlace)
			}
			if _, _, err := readRow(s, 0, Bodies, 1); err != nil {
				t.Errorf("seed %d, power cut %d: a relocated body: %v", seed, cuts, err)
			}
			closeStores(t, s)
		}
		closeStores(t, donor)
	}
	t.Logf("%d power cuts", cuts)
	if cuts < 6*seeds {
		t.Error("too few of them")
	}
}

// TestMarkerComesAfterItsManifest: a power cut may keep any of the names that were created in a directory since its
// last sync. It must never keep the marker that names the newest manifest without that manifest.
func TestMarkerComesAfterItsManifest(t *testing.T) {
	mem, sealed, rng := crashfs.NewStoreFS(), seals(t), rand.New(rand.NewPCG(1, 1))
	closeStores(t, openOn(t, sealed(mem), true))
	closeStores(t, openOn(t, sealed(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		for i := 0; i < 20 && op.Kind == errorfs.OpFileSync && op.Path == "data/state" && !t.Failed(); i++ {
			left := mem.PowerCut(rng, 50)
			if _, err := Inspect(optionsOn(t, sealed(left)), 0); err != nil {
				t.Error(err)
			}
		}
		return nil
	}))), false))
}
