package storage

import (
	"errors"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// TestSalvage checks that the readable bodies of damaged stores are kept. An error that may be temporary is not taken
// for damage, and changes nothing.
func TestSalvage(t *testing.T) {
	defer func(pause time.Duration) { sectorPause = pause }(sectorPause)
	sectorPause = 0
	const bodies = 40
	live := func(n uint64) Placed {
		return Placed{Mailbox: 1, Seq: n, Address: Address{Index: n, Term: 1, Length: 1000}}
	}
	for _, test := range []struct {
		name      string
		file      string // prefix of the name of the file that cannot be read
		cut       bool
		err, want error
		room      int64
		least     int // least and most: how many bodies are copied
		most      int
		stays     bool // whether the old store stays
	}{
		{name: "nothing is damaged", room: 1 << 30, stays: true},
		{name: "a bad sector", file: "0", err: syscall.EIO, room: 1 << 30, least: bodies / 2, most: bodies - 1},
		{name: "a bad sector in the manifest", file: "MANIFEST-", err: syscall.EIO, room: 1 << 30},
		{name: "a file that is cut", file: "0", cut: true, room: 1 << 30},
		{name: "too many open files", file: "MANIFEST-", err: syscall.EMFILE, want: syscall.EMFILE, room: 1 << 30},
		{name: "a full disk", file: "0", err: syscall.EIO, want: ErrNoRoom, room: 5000},
	} {
		t.Run(test.name, func(t *testing.T) {
			var broken atomic.Pointer[string] // part of the path of the file that cannot be read
			disk := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
				reads := op.Kind == errorfs.OpFileRead || op.Kind == errorfs.OpFileReadAt
				if part := broken.Load(); part != nil && reads && strings.Contains(op.Path, *part) {
					return test.err
				}
				return nil
			}))
			s := openOn(t, disk, true)
			fillGroups(t, s, 7)
			b := s.NewBatch(1)
			var addresses []Address
			for n := uint64(1); n <= bodies; n++ {
				addresses = append(addresses, live(n).Address)
			}
			b.PutState(1, &MailboxState{Head: 1, Next: bodies + 1, Base: 1, Inline: addresses})
			if err := errors.Join(b.Commit(mark(8), mark(8)), b.Close()); err != nil {
				t.Fatal(err)
			}
			for n := uint64(1); n <= bodies; n++ {
				relocation, p := s.NewRelocation(1), live(n)
				relocation.Put(&p, make([]byte, p.Length))
				if err := errors.Join(relocation.Commit(), relocation.Close()); err != nil {
					t.Fatal(err)
				}
				if n%10 == 0 {
					if err := s.FlushOne(Bodies); err != nil {
						t.Fatal(err)
					}
				}
			}
			o := optionsOn(t, disk)
			seed := Options{Dir: "data/seed", FS: o.FS, Fatal: o.Fatal}
			plant(t, s, seed, 1<<20)
			if err := createStore(seed, Bodies); err != nil {
				t.Fatal(err)
			}
			closeStores(t, s)
			if test.file != "" {
				part := largest(t, disk, "data/bodies", test.file)
				if broken.Store(&part); test.cut {
					f, err := disk.Create(part, vfs.WriteCategoryUnspecified)
					if err := errors.Join(err, f.Close()); err != nil {
						t.Fatal(err)
					}
				}
			}
			copied, err := Salvage(t.Context(), seed, "data", 2, test.room)
			again, failed := Salvage(t.Context(), seed, "data", 2, test.room)
			if test.want == nil && (failed != nil || again > 0) {
				t.Errorf("once more after a crash: copied %d, %v", again, failed)
			}
			if !errors.Is(err, test.want) || copied < test.least || copied > test.most {
				t.Errorf("copied %d, %v", copied, err)
			}
			if _, err := disk.Stat("data/seed/bodies"); (err != nil) != test.stays {
				t.Errorf("the old store stays: %v", err)
			}
		})
	}
}

// largest returns the path of the largest file in a directory whose name begins with prefix.
func largest(t *testing.T, disk vfs.FS, dir, prefix string) (path string) {
	t.Helper()
	names, err := disk.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	size := int64(-1)
	for _, name := range names {
		info, err := disk.Stat(filepath.Join(dir, name))
		if err == nil && strings.HasPrefix(name, prefix) && info.Size() > size {
			path, size = filepath.Join(dir, name), info.Size()
		}
	}
	return path
}
