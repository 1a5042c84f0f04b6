package storage

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// dead returns how many entries the files with keyrings, or those of keys/, have beside the rows that can be read.
func dead(t *testing.T, s *Stores, kind Kind, from, to []byte) (n int) {
	t.Helper()
	levels, err := s.dbs[kind].SSTables(pebble.WithProperties(), pebble.WithKeyRangeFilter(from, to))
	if err != nil {
		t.Fatal(err)
	}
	for _, level := range levels {
		for _, file := range level {
			n += int(file.Properties.NumEntries)
		}
	}
	rows, err := s.dbs[kind].NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: to})
	if err != nil {
		t.Fatal(err)
	}
	for rows.First(); rows.Valid(); rows.Next() {
		n--
	}
	if err := rows.Close(); err != nil {
		t.Fatal(err)
	}
	return n
}

// What was destroyed of keys is in no file after Erase.
func TestErase(t *testing.T) {
	s := openOn(t, vfs.NewMem(), true)
	defer closeStores(t, s)
	const group = 3
	write := func(change func(b *Batch)) {
		t.Helper()
		b := s.NewBatch(group)
		defer b.Close()
		change(b)
		if err := errors.Join(b.Commit(&Marks{}, &Marks{}), s.Flush(t.Context())); err != nil {
			t.Fatal(err)
		}
	}
	for version := range uint64(3) {
		write(func(b *Batch) {
			b.PutKeyring(7, &Keyring{version + 1, []byte("sealed keys")})
			b.PutSecret([16]byte{byte(version)}, 1, [32]byte{1})
		})
	}
	write(func(b *Batch) { b.DeleteSecrets([16]byte{1}) })
	keyrings := newKey(nil, group, tableKeyring)
	if dead(t, s, State, keyrings, prefixEnd(keyrings)) == 0 {
		t.Error("nothing is left of older keyrings: the test shows nothing")
	}
	if err := s.Erase(t.Context(), group, func() error { return nil }); err != nil {
		t.Fatal(err)
	}
	if n := dead(t, s, State, keyrings, prefixEnd(keyrings)); n != 0 {
		t.Errorf("%d older keyrings are left", n)
	}
	if n := dead(t, s, Keys, []byte{0}, []byte{0xff, 0xff, 0xff, 0xff}); n != 0 {
		t.Errorf("%d entries that were destroyed are left in keys/", n)
	}
	if k, err := s.Reader(group).Keyring(7); err != nil || k.Version != 3 {
		t.Errorf("the keyring is %v, %v", k, err)
	}
}

// A compaction keeps what a snapshot can see, and nothing rewrites those files later. Erase must wait for the snapshot.
func TestEraseBesideASnapshot(t *testing.T) {
	fs := vfs.NewMem()
	s := openOn(t, fs, true)
	defer closeStores(t, s)
	oldKeyring, oldSecret := []byte("the old keyring"), [32]byte([]byte("a secret that has been destroyed"))
	write := func(change func(b *Batch)) {
		t.Helper()
		b := s.NewBatch(1)
		defer b.Close()
		change(b)
		if err := errors.Join(b.Commit(&Marks{}, &Marks{}), s.Flush(t.Context())); err != nil {
			t.Fatal(err)
		}
	}
	onDisk := func(k Kind, value []byte) bool {
		t.Helper()
		dir := optionsOn(t, fs).path(k)
		names, err := fs.List(dir)
		if err != nil {
			t.Fatal(err)
		}
		return slices.ContainsFunc(names, func(name string) bool {
			f, err := fs.Open(fs.PathJoin(dir, name))
			if err != nil {
				return false // it was removed meanwhile
			}
			defer f.Close()
			content, err := io.ReadAll(f)
			return err != nil || bytes.Contains(content, value)
		})
	}
	for k, value := range map[Kind][]byte{State: oldKeyring, Keys: oldSecret[:]} {
		write(func(b *Batch) {
			b.PutKeyring(7, &Keyring{1, oldKeyring})
			b.PutSecret([16]byte{1}, 1, oldSecret)
		})
		snapshot := s.dbs[k].NewSnapshot()
		release := sync.OnceValue(snapshot.Close)
		write(func(b *Batch) {
			b.PutKeyring(7, &Keyring{2, []byte("the new keyring")})
			b.DeleteSecrets([16]byte{1})
		})
		if !onDisk(k, value) {
			t.Fatalf("%v: the old value is not on the disk: the test shows nothing", k)
		}
		if err := s.Erase(t.Context(), 1, release); err != nil {
			t.Fatal(err)
		}
		if onDisk(k, value) {
			t.Errorf("%v: the old value is still on the disk", k)
		}
		if err := release(); err != nil {
			t.Fatal(err)
		}
		if got, err := s.Reader(1).Keyring(7); err != nil || got.Version != 2 {
			t.Errorf("the keyring is %v, %v", got, err)
		}
	}
}
