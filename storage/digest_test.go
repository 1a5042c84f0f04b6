package storage

import (
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Nodes of two versions compare digests during an upgrade. If they hashed differently, healthy ones would throw their
// state away. The value is that of commit 5ac0023.
func TestDigestIsTheReleasedOne(t *testing.T) {
	s := openOn(t, vfs.NewMem(), true)
	defer s.Close()
	b := s.NewBatch(1)
	b.PutKeyed([]KeyedRow{keyedN(0), keyedN(6), keyedN(1)})
	err := errors.Join(b.Commit(mark(5), mark(5)), b.Close(),
		s.dbs[Keys].Set([]byte{0, 1, 0x10, 7}, []byte("secret"), pebble.NoSync))
	for table := range byte(255) {
		if table != tableApplied && table != tableKeyed {
			err = errors.Join(err, s.dbs[State].Set([]byte{0, 1, table, 7}, []byte("row"), pebble.NoSync))
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	const want = "2e7093c6c5bdf3190f00fc270dde894f0a110832ab0cf8c12443feda7d5a8003"
	if got, err := s.Reader(1).Digest(); err != nil || fmt.Sprintf("%x", got) != want {
		t.Errorf("got %x, %v", got, err)
	}
}
