package storage

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/storage/sealedfs"
	"github.com/sealmq/sealmq/test/testkit/crashfs"
)

func noError(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func secretOf(n uint64) [32]byte { return sha256.Sum256(key(nil).u64(n)) }

func idOf(n uint64) [16]byte { return [16]byte(key(nil).u64(n).u64(n)) }

func changeDurably(t *testing.T, s *Stores, change func(*Batch)) {
	b := s.NewBatch(1)
	defer b.Close()
	change(b)
	if err := errors.Join(b.Commit(&Marks{}, &Marks{}), s.Flush(t.Context())); err != nil {
		t.Error(err)
	}
}

// keepKeys gives mailbox n a secret and a keyring with the same bytes.
func keepKeys(t *testing.T, s *Stores, n uint64) {
	secret := secretOf(n)
	changeDurably(t, s, func(b *Batch) {
		b.PutSecret(idOf(n), 1, secret)
		b.PutKeyring(n, &Keyring{1, secret[:]})
	})
}

func haveKeys(t *testing.T, s *Stores, mailboxes uint64) {
	t.Helper()
	s.ForgetBlocks()
	for n := range mailboxes {
		secret, err := s.Reader(1).Secret(idOf(n), 1)
		keyring, other := s.Reader(1).Keyring(n)
		if secret != secretOf(n) || !bytes.Equal(keyring.Sealed, secret[:]) {
			t.Errorf("mailbox %d of %d: %v, %v", n, mailboxes, err, other)
			return
		}
	}
}

// The stores are sealed again while they are written and read, and the power is cut before every step of that.
func TestResealThroughPowerCuts(t *testing.T) {
	path := filepath.Join(t.TempDir(), "root.key")
	noError(t, atrest.NewKeyFile(path))
	root, _ := atrest.KeyFileRoot(path)
	rings, err := atrest.NewRings(root)
	noError(t, err)
	ring, persist := rings.Ring(atrest.RingKeys), func([]byte) error { return nil }
	sealed := func(fs vfs.FS) vfs.FS { return sealedfs.New(fs, ring, atrest.StoreID{}, sealedfs.Options{}) }

	var durable atomic.Uint64
	mem, random := crashfs.NewStoreFS(), rand.New(rand.NewPCG(1, 2))
	cuts := map[*crashfs.StoreFS]uint64{} // with the mailboxes that were durable
	cut := func() {
		n := durable.Load()
		cuts[mem.PowerCut(random, 50*random.IntN(3))] = n
	}
	check := func() {
		for disk, n := range cuts {
			s := openOn(t, sealed(disk), false)
			haveKeys(t, s, n)
			closeStores(t, s)
		}
		clear(cuts)
	}
	s := openOn(t, sealed(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if strings.HasSuffix(op.Path, "resealing") && (op.Kind == errorfs.OpRename || op.Kind == errorfs.OpCreate) {
			cut()
		}
		return nil
	}))), true)
	defer closeStores(t, s)
	work := func() {
		for range 8 {
			keepKeys(t, s, durable.Load())
			haveKeys(t, s, durable.Add(1))
		}
	}
	for range 2 {
		work()
		var beside sync.WaitGroup
		beside.Go(work)
		noError(t, rings.RotateAll(persist))
		for _, k := range Kinds() {
			for more := true; more; {
				files, err := s.Outdated(k)
				for path := range files {
					err = errors.Join(err, s.Reseal(t.Context(), k, path))
				}
				noError(t, err)
				more = len(files) > 0
			}
		}
		beside.Wait()
		if len(cuts) == 0 {
			t.Fatal("no file was copied")
		}
		check()
		active, _ := ring.Active()
		noError(t, rings.Retire(active, persist))
		cut()
		work() // through the handles that were open all along
		cut()
		check()
	}
}

// A power cut can tear the manifest that a store creates when it opens. Pebble never uses that file, but keeps it.
func TestResealAfterATornManifest(t *testing.T) {
	path := filepath.Join(t.TempDir(), "root.key")
	noError(t, atrest.NewKeyFile(path))
	root, _ := atrest.KeyFileRoot(path)
	rings, err := atrest.NewRings(root)
	noError(t, err)
	sealed := func(fs vfs.FS) vfs.FS {
		return sealedfs.New(fs, rings.Ring(atrest.RingKeys), atrest.StoreID{}, sealedfs.Options{})
	}
	mem, random := crashfs.NewStoreFS(), rand.New(rand.NewPCG(1, 2))
	s := openOn(t, sealed(mem), true)
	keepKeys(t, s, 0)
	closeStores(t, s)
	var cuts []*crashfs.StoreFS
	closeStores(t, openOn(t, sealed(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if strings.Contains(op.Path, "MANIFEST") && op.Kind == errorfs.OpFileSync {
			for range 8 {
				cuts = append(cuts, mem.PowerCut(random, 60))
			}
		}
		return nil
	}))), false))
	if len(cuts) == 0 {
		t.Fatal("no manifest was written")
	}
	for _, disk := range cuts {
		s := openOn(t, sealed(disk), false)
		noError(t, rings.RotateAll(func([]byte) error { return nil }))
		for _, k := range Kinds() {
			for more := true; more; {
				files, err := s.Outdated(k)
				for path := range files {
					err = errors.Join(err, s.Reseal(t.Context(), k, path))
				}
				noError(t, err)
				more = len(files) > 0
			}
		}
		closeStores(t, s)
		s = openOn(t, sealed(disk), false)
		haveKeys(t, s, 1)
		closeStores(t, s)
	}
}

// Pebble tries only once to remove a table that it no longer needs.
func TestScrubRemovesTablesThatPebbleCouldNot(t *testing.T) {
	var failing atomic.Bool
	var failures atomic.Int32
	s := openOn(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpRemove && strings.HasSuffix(op.Path, ".sst") && failing.Load() {
			failures.Add(1)
			return errorfs.ErrInjected
		}
		return nil
	})), true)
	defer closeStores(t, s)
	keepKeys(t, s, 1)
	failing.Store(true)
	changeDurably(t, s, func(b *Batch) { b.DeleteSecrets(idOf(1)); b.DeleteKeyring(1) })
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	noError(t, s.Scrub(ctx, 1, func() error {
		failing.Store(failures.Load() == 0)
		time.Sleep(time.Millisecond)
		return ctx.Err()
	}))
	if failures.Load() == 0 {
		t.Error("no removal has failed")
	}
}

// Scrub waits for whoever can still read what was deleted, and afterwards no file has it.
func TestScrub(t *testing.T) {
	for name, hold := range map[string]func(*Stores) io.Closer{
		"snapshot": func(s *Stores) io.Closer { _, c := s.Snapshot(1); return c },
		"iterator": func(s *Stores) io.Closer { c, _ := s.dbs[Keys].NewIter(nil); return c },
	} {
		mem := vfs.NewMem()
		s := openOn(t, mem, true)
		onDisk := func(n uint64) (stores int) {
			for _, k := range Kinds() {
				var all bytes.Buffer
				files, _ := mem.List(s.disks[k].dir)
				for _, file := range files {
					if f, err := mem.Open(mem.PathJoin(s.disks[k].dir, file)); err == nil {
						all.ReadFrom(f)
						f.Close()
					}
				}
				if secret := secretOf(n); bytes.Contains(all.Bytes(), secret[:]) {
					stores++
				}
			}
			return stores
		}
		for n := range uint64(3) {
			keepKeys(t, s, n)
		}
		reader, waits := hold(s), 0
		changeDurably(t, s, func(b *Batch) { b.DeleteSecrets(idOf(2)); b.DeleteKeyring(2) })
		noError(t, s.Scrub(t.Context(), 1, func() error {
			if waits++; waits == 20 {
				return reader.Close()
			}
			time.Sleep(time.Millisecond)
			return nil
		}))
		if waits < 20 || onDisk(2) != 0 || onDisk(1) == 0 {
			t.Fatalf("%s: after %d waits, %d stores have what was deleted", name, waits, onDisk(2))
		}
		haveKeys(t, s, 2)
		closeStores(t, s)
	}
}
