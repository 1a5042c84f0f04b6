package storage

import (
	"errors"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestDeadAside: a listing skips other parked messages and other mailboxes, and never takes the next row for a missing
// one.
func TestDeadAside(t *testing.T) {
	s := openOn(t, vfs.NewMem(), true)
	defer closeStores(t, s)
	b := s.NewBatch(1)
	defer b.Close()
	put := func(number, seq uint64, span Span) {
		span.First, span.Last = uint8(seq), uint8(seq)
		address := Address{Index: seq, Term: 1, StoredMillis: 1, Length: 10, Epoch: 1, NotAfterMinutes: 1}
		b.PutAside(number, &Aside{Seq: seq, Address: address, Page: Page{Spans: []Span{span}}}, AsideRows{})
	}
	for number := uint64(1); number <= 3; number++ {
		for _, seq := range []uint64{2, 3, 5, 9} {
			put(number, seq, Span{State: SpanDead, Reason: DeadVerdict})
		}
		put(number, 4, Span{State: SpanDelayed, Due: 1})
	}
	if err := errors.Join(b.Commit(mark(1), nil), s.FlushOne(State)); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		after uint64
		limit int
		want  []uint64
	}{{0, 10, []uint64{2, 3, 5, 9}}, {2, 2, []uint64{3, 5}}, {4, 1, []uint64{5}}, {9, 10, nil}} {
		found, err := s.Reader(1).deadAside(2, c.after, c.limit)
		var got []uint64
		for _, d := range found {
			got = append(got, d.Address.Index)
		}
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%d after %d: got %v and %v, want %v", c.limit, c.after, got, err, c.want)
		}
	}

	b.delete(b.key(tableAside).u64(2).u64(3))
	b.delete(b.key(tableAside).u64(2).u64(9))
	if err := b.Commit(mark(2), nil); err != nil {
		t.Fatal(err)
	}
	for _, after := range []uint64{2, 5} {
		if _, err := s.Reader(1).deadAside(2, after, 1); !errors.Is(err, ErrDamaged) {
			t.Errorf("the missing row after %d gave %v", after, err)
		}
	}
}
