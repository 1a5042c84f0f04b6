package storage

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestStatementRows(t *testing.T) {
	s := openOn(t, vfs.NewMem(), true)
	defer closeStores(t, s)
	r, index := s.Reader(0), uint64(0)
	change := func(do func(*Batch)) {
		t.Helper()
		b := s.NewBatch(0)
		do(b)
		index++
		if err := errors.Join(b.Commit(mark(index), mark(index)), b.Close()); err != nil {
			t.Fatal(err)
		}
	}
	put := func(subject, text string) {
		change(func(b *Batch) { b.PutStatement(NewStatementID(subject, []byte(text)), []byte(text)) })
	}
	about := func(subject string, want ...string) {
		t.Helper()
		var got []string
		err := r.StatementsAbout(subject, func(_ StatementID, b []byte) error {
			got = append(got, string(b))
			return nil
		})
		if slices.Sort(got); err != nil || !slices.Equal(got, want) {
			t.Errorf("about %q: %q, want %q: %v", subject, got, want, err)
		}
	}

	put("abc", "abc")
	const hash = "ba7816bf8f01cfea414140de5dae2223" // the first half of the SHA-256 of abc
	var rows []string
	if err := r.Rows(func(k, row []byte) error {
		rows = append(rows, fmt.Sprintf("%x %x", k, row))
		return nil
	}); err != nil || !slices.Contains(rows, "00007d"+hash+hash+" 01616263") {
		t.Errorf("the format has changed: %q, %v", rows, err)
	}

	put("ann", "1")
	put("ann", "2")
	put("ann2", "3")
	put("", "4")
	about("ann", "1", "2")
	var paged []string
	for start, n := []byte(nil), 0; n < 9; n++ {
		if err := r.Statements(start, func(id StatementID, b []byte) error {
			start, paged = id[:], append(paged, string(b))
			return ErrStop
		}); err != nil {
			t.Fatal(err)
		}
	}
	if slices.Sort(paged); !slices.Equal(paged, []string{"1", "2", "3", "4", "abc"}) {
		t.Errorf("pages of one have %q", paged)
	}

	change(func(b *Batch) { b.PutStatement(NewStatementID("ann", []byte("1")), nil) })
	about("ann", "2")
	change(func(b *Batch) { b.DeleteStatements("ann") })
	about("ann")
	about("ann2", "3")
	about("", "4")

	id := NewStatementID("ann", nil)
	for _, bad := range []struct{ id, row []byte }{{id[:], []byte{2, 1}}, {id[:], nil}, {id[:31], []byte{1, 1}}} {
		k := r.key(nil, tableStatement).bytes(bad.id)
		if err := s.dbs[State].Set(k, bad.row, pebble.NoSync); err != nil {
			t.Fatal(err)
		}
		err := r.StatementsAbout("ann", func(StatementID, []byte) error { return nil })
		if !errors.Is(err, ErrDamaged) {
			t.Errorf("%x: %v", bad, err)
		}
		change(func(b *Batch) { b.DeleteStatements("ann") })
	}
}
