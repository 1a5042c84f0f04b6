package storage

import (
	"bytes"
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestShrink: outdated rows must leave the disk, but only if there is room to compact.
func TestShrink(t *testing.T) {
	s := openOn(t, vfs.NewMem(), true)
	defer closeStores(t, s)
	db := s.dbs[State]
	for range 6 {
		if err := errors.Join(db.Set([]byte{1}, make([]byte, 1<<20), pebble.NoSync), db.Flush()); err != nil {
			t.Fatal(err)
		}
	}
	for _, tt := range []struct{ roomBytes, wantMiB int64 }{{1 << 20, 6}, {1 << 30, 1}} {
		err := s.Shrink(t.Context(), tt.roomBytes)
		if size := db.Metrics().Total().TablesSize; err != nil || size>>20 != tt.wantMiB {
			t.Errorf("with room for %d bytes, %d are left: %v", tt.roomBytes, size, err)
		}
	}
}

// TestShrinkBodies: bodies that a sweep has deleted from between live ones must leave the disk, and a store without
// such bodies must not be written again.
func TestShrinkBodies(t *testing.T) {
	const group, bodies, each, bodyBytes = 1, 200, 10, 16 << 10
	s := openOn(t, vfs.NewMem(), true)
	defer closeStores(t, s)
	b, relocation := s.NewBatch(group), s.NewRelocation(group)
	defer b.Close()
	defer relocation.Close()
	var live []Placed
	for n := range uint64(bodies) {
		p := Placed{Mailbox: 1 + n, Seq: 1, Address: Address{Index: 1 + n, Term: 1, Length: bodyBytes}}
		relocation.Put(&p, bytes.Repeat([]byte{byte(n)}, bodyBytes))
		if n%each == 0 { // the other mailboxes were deleted
			b.PutState(p.Mailbox, &MailboxState{Head: 1, Next: 2, Base: 1, Inline: []Address{p.Address}})
			live = append(live, p)
		}
	}
	err := errors.Join(b.Commit(mark(1), nil), relocation.Commit(), s.Flush(t.Context()), s.Shrink(t.Context(), 1<<30))
	if n := s.dbs[Bodies].Metrics().Compact.Count; err != nil || n != 0 {
		t.Fatalf("%d compactions before the sweep: %v", n, err)
	}
	left, err := s.Sweep(t.Context(), group)
	if err := errors.Join(err, s.Flush(t.Context()), s.Shrink(t.Context(), 1<<30)); err != nil {
		t.Fatal(err)
	}
	if size := s.dbs[Bodies].Metrics().Total().TablesSize; left != bodies/each*bodyBytes || size > left+left/8 {
		t.Errorf("%d bytes of bodies take %d bytes", left, size)
	}
	for _, p := range live {
		got, err := s.Body(group, &p.Address)
		if err != nil || !bytes.Equal(got, bytes.Repeat([]byte{byte(p.Index - 1)}, bodyBytes)) {
			t.Errorf("the body at %d is lost: %v", p.Index, err)
		}
	}
}
