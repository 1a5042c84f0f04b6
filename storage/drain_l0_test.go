package storage

import (
	"bytes"
	"crypto/rand"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sealmq/sealmq/test/testkit/crashfs"
)

func TestIsolatedFiles(t *testing.T) {
	var files []fileSpan
	for _, span := range []string{"xx", "aa", "bh", "cd", "ef", "ij", "jk", "lm", "nq", "nq", "rs"} {
		files = append(files, fileSpan{first: []byte(span[:1]), last: []byte(span[1:])})
	}
	var got []string
	for _, f := range findIsolatedFiles(files) {
		got = append(got, string(f.first)+string(f.last))
	}
	if want := []string{"aa", "lm", "rs", "xx"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestTinyFilesOfASmallStoreAreMerged(t *testing.T) {
	fs := crashfs.NewStoreFS()
	if err := fs.MkdirAll("data", 0o700); err != nil {
		t.Fatal(err)
	}
	s := openOn(t, fs, true)
	defer closeStores(t, s)
	db := s.dbs[State]
	for i := range byte(100) {
		if err := errors.Join(db.Set([]byte{1, i}, nil, pebble.NoSync), db.Flush()); err != nil {
			t.Fatal(err)
		}
	}
	_, err := s.DrainL0(t.Context())
	if files := db.Metrics().Total().TablesCount; err != nil || files > 10 {
		t.Errorf("%d files are left: %v", files, err)
	}
}

// However many key records were appended, the other rows must be compacted only when many of their files overlap.
func TestAppendedRowsCauseNoCompactions(t *testing.T) {
	const flushes = l0Files // of two appended files each
	fs := crashfs.NewStoreFS()
	if err := fs.MkdirAll("data", 0o700); err != nil {
		t.Fatal(err)
	}
	s := openOn(t, fs, true)
	defer closeStores(t, s)
	db := s.dbs[State]
	ballast := make([]byte, crowdedBytes) // A small store would be merged as a whole.
	_, _ = rand.Read(ballast)
	flushed(t, s, 2, func(b *Batch) { b.PutKeyRecord(1, 1, ballast) })
	secret := func(n uint64) []byte { return bytes.Repeat([]byte{byte(n), byte(n >> 8)}, 16) }
	for n := range uint64(flushes) {
		flushed(t, s, 1, func(b *Batch) {
			b.PutState(n, &MailboxState{Next: 1})
			b.PutKeyRecord(n, 1, secret(n))
			b.PutKeyring(n, &Keyring{Version: 1, Sealed: secret(n)})
		})
		if _, err := s.DrainL0(t.Context()); err != nil {
			t.Fatal(err)
		}
		for db.Metrics().Compact.NumInProgress > 0 {
			time.Sleep(time.Millisecond)
		}
	}
	most := int64(2*flushes/State.sizes().l0 + 1)
	if c := db.Metrics().Compact; c.DefaultCount > most || c.MoveCount < l0Files/2 {
		t.Errorf("%d compactions rewrote files, want at most %d; %d moved one", c.DefaultCount, most, c.MoveCount)
	}

	// A keyring in a file that was moved can be erased.
	const erased = 1
	flushed(t, s, 1, func(b *Batch) { b.DeleteKeyring(erased) })
	if err := s.Scrub(t.Context(), 1, func() error { return nil }); err != nil {
		t.Fatal(err)
	}
	if left, err := s.findRemnants(t.Context(), State, newKey(nil, 1, tableKeyring), nil); err != nil || len(left) > 0 {
		t.Errorf("%d deleted keyrings are left: %v", len(left), err)
	}

	after := openOn(t, fs.PowerCut(nil, 0), false)
	defer closeStores(t, after)
	for n := range uint64(flushes) {
		if record, err := after.Reader(1).KeyRecord(n, 1); err != nil || !bytes.Equal(record, secret(n)) {
			t.Fatalf("after a power cut, key record %d is %x: %v", n, record, err)
		}
		if _, err := after.Reader(1).Keyring(n); errors.Is(err, ErrNotFound) != (n == erased) {
			t.Fatalf("after a power cut, keyring %d: %v", n, err)
		}
	}
}
