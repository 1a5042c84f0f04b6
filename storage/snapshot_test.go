package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/sealmq/sealmq/test/testkit/crashfs"
)

// fillGroups writes rows of several kinds to two groups.
func fillGroups(t *testing.T, s *Stores, index uint64) {
	t.Helper()
	for group := range uint16(2) {
		b := s.NewBatch(group)
		for n := range uint64(40) {
			m := Mailbox{Number: n + 1, Name: fmt.Sprint("box.", n), Owner: "somebody"}
			binary.BigEndian.PutUint64(m.ID[:], n)
			b.AddMailbox(&m)
			b.PutSecret(m.ID, 1, [32]byte{byte(n), byte(index)})
			b.PutKeyed([]KeyedRow{{KeyedID{Window: 1, Mailbox: n, ID: m.ID}, Keyed{Seq: index}}})
		}
		m := mark(index)
		if err := errors.Join(b.Commit(m, m), b.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

// plant takes a snapshot of s in pages of pageBytes.
func plant(t *testing.T, s *Stores, o Options, pageBytes int) {
	t.Helper()
	seed := s.SnapshotNode()
	defer seed.Close()
	var promised []Applied
	for group := range uint16(2) {
		a, err := seed.Applied(group)
		if err != nil {
			t.Fatal(err)
		}
		promised = append(promised, a)
	}
	fillGroups(t, s, 9) // written after the snapshot was made, so not part of it
	p, err := Stage(o, false)
	if err != nil {
		t.Fatal(err)
	}
	for group, at := range promised {
		g := graft(t, p.Stores(), seed, uint16(group), pageBytes, State, Keys)
		if err := errors.Join(g.Check(at), g.Finish()); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Finish(); err != nil {
		t.Fatal(err)
	}
}

// graft copies a group's rows of some stores from a snapshot, and leaves the graft unfinished.
func graft(t *testing.T, to *Stores, seed *NodeSnapshot, group uint16, pageBytes int, stores ...Kind) *Graft {
	t.Helper()
	g, err := to.Graft(group)
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range stores {
		for last, past := false, false; !last && !past; {
			var page []byte
			if page, last, err = seed.Page(nil, k, g.Behind(k), pageBytes); err == nil {
				past, err = g.Add(k, page)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	return g
}

// TestSeed: a snapshot must replace the rows that a node had, whatever the size of its pages, and wherever replacing
// them was interrupted.
func TestSeed(t *testing.T) {
	for _, pageBytes := range []int{1, 500, 1 << 20} {
		calls := 0
		for at := int64(0); ; at++ {
			donor := openOn(t, vfs.NewMem(), true)
			fillGroups(t, donor, 7)
			want := [2][32]byte{}
			for group := range want {
				want[group], _ = donor.Reader(uint16(group)).Digest()
			}
			fs := crashfs.NewStoreFS()
			var left atomic.Int64
			left.Store(1 << 40)
			breaks := errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind.ReadOrWrite() == errorfs.OpIsWrite && left.Add(-1) < 0 {
					return errorfs.ErrInjected
				}
				return nil
			}))
			old := openOn(t, fs, true)
			fillGroups(t, old, 3)
			closeStores(t, old)
			o := optionsOn(t, fs)
			plant(t, donor, Options{Dir: "data/seed", FS: o.FS, Fatal: o.Fatal}, pageBytes)
			closeStores(t, donor)
			left.Store(at)
			err := InstallStaged(optionsOn(t, breaks), "data/seed")
			crashed := fs.PowerCut(rand.New(rand.NewPCG(1, uint64(at))), int(at*37)%101)
			if err != nil {
				fs, calls = crashed, calls+1
				if err := InstallStaged(optionsOn(t, fs), "data/seed"); err != nil {
					t.Fatalf("after a crash at step %d: %v", at, err)
				}
			}
			s := openOn(t, fs, false)
			for group := range want {
				if got, err := s.Reader(uint16(group)).Digest(); err != nil || got != want[group] {
					t.Errorf("crash at step %d: group %d has other rows: %v", at, group, err)
				}
				if m, err := s.Missing(uint16(group)); err != nil || m != (Missing{0, 8}) {
					t.Errorf("bodies may be missing of %+v, %v", m, err)
				}
				secret, err := s.Reader(uint16(group)).Secret([16]byte{7: 5}, 1)
				if err != nil || secret[0] != 5 || secret[1] != 7 {
					t.Errorf("a secret is %x, %v", secret, err)
				}
			}
			if _, err := s.Reader(1).Keyed(&KeyedID{Window: 1, Mailbox: 3, ID: [16]byte{7: 3}}); err != nil {
				t.Errorf("a keyed id is not found: %v", err)
			}
			if err := s.SetMissing(0, Missing{8, 8}); err != nil {
				t.Error(err)
			}
			if m, err := s.Missing(0); err != nil || m != (Missing{}) {
				t.Errorf("when none is missing it is %+v, %v", m, err)
			}
			closeStores(t, s)
			if err == nil {
				break
			}
		}
		if calls < 5 {
			t.Errorf("interrupted %d times", calls)
		}
		if testing.Short() {
			break
		}
	}
}

func TestSeedHasNoBodies(t *testing.T) {
	donor := openOn(t, vfs.NewMem(), true)
	defer closeStores(t, donor)
	seed := donor.SnapshotNode()
	defer seed.Close()
	if _, _, err := seed.Page(nil, Bodies, nil, 100); !errors.Is(err, ErrNotFound) {
		t.Errorf("a page of bodies: %v", err)
	}
}

// TestPlantingFails: Finish must return an error if the snapshot is incomplete, or if the disk does not take it.
func TestPlantingFails(t *testing.T) {
	donor := openOn(t, vfs.NewMem(), true)
	defer closeStores(t, donor)
	fillGroups(t, donor, 7)
	if err := donor.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	seed := donor.SnapshotNode()
	defer seed.Close()
	promised, err := seed.Applied(0)
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		name   string
		stores []Kind
		full   bool
		want   error
	}{
		{"all of it", []Kind{State, Keys}, false, nil},
		{"a store that ends early", []Kind{State}, false, ErrDamaged},
		{"a full disk", []Kind{State, Keys}, true, errorfs.ErrInjected},
	} {
		var full atomic.Bool
		fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if full.Load() && op.Kind.ReadOrWrite() == errorfs.OpIsWrite && filepath.Ext(op.Path) == ".sst" {
				return errorfs.ErrInjected
			}
			return nil
		}))
		p, err := Stage(Options{Dir: "seed", FS: func(Kind) vfs.FS { return fs }, Fatal: func(error) {}}, false)
		if err != nil {
			t.Fatal(err)
		}
		g := graft(t, p.Stores(), seed, 0, 1<<20, test.stores...)
		full.Store(test.full)
		if err = g.Check(promised); err == nil {
			err = g.Finish()
		}
		if !errors.Is(err, test.want) {
			t.Errorf("%s: %v", test.name, err)
		}
		full.Store(false)
		if err := p.Close(); err != nil && !test.full {
			t.Errorf("%s: closing: %v", test.name, err)
		}
	}
}
