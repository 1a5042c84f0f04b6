package storage

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

type parkedSource interface {
	ParkedFrom(number, first, last uint64, fn func(*Parked) error) error
	Queued(number uint64, key [8]byte, from uint64, fn func(uint64) error) error
}

// listParked returns the first results of both searches.
func listParked(t *testing.T, from parkedSource, number, seq uint64) (found []any) {
	add := func(result any, limit int) error {
		found = append(found, result)
		if len(found) == limit {
			return ErrStop
		}
		return nil
	}
	err := errors.Join(
		from.ParkedFrom(number, seq, seq+seq%9, func(a *Parked) error { return add(string(a.append(nil)), 4) }),
		from.Queued(number, [8]byte{byte(seq % 4)}, seq, func(seq uint64) error { return add(seq, 20) }))
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func TestParkedCacheAgreesWithReader(t *testing.T) {
	s := openOn(t, vfs.NewMem(), true)
	defer closeStores(t, s)
	b := s.NewBatch(1)
	defer b.Close()
	random := rand.New(rand.NewPCG(1, 2))
	commitParked(t, b, new(Tombstones), func(w *ParkedWriter) {
		for seq := uint64(1); seq < 4*runSeqs; seq += 1 + random.Uint64N(2) {
			w.Put(randomParked(random, seq), ParkedRows{})
		}
	})
	r := s.Reader(1)
	for _, limit := range []int{1, 1 << 20} {
		c := NewParkedCache(r, limit)
		for range 1500 {
			number, seq := 1+random.Uint64N(5)/4, random.Uint64N(5*runSeqs)
			want, wantErr := r.Parked(number, seq)
			got, err := c.Parked(number, seq)
			if !errors.Is(err, wantErr) ||
				err == nil && (got.Seq != seq || !slices.Equal(got.append(nil), want.append(nil))) {
				t.Fatalf("message %d: got %v and %v, want %v and %v", seq, got, err, want, wantErr)
			}
			if got, want := listParked(t, c, number, seq), listParked(t, r, number, seq); !slices.Equal(got, want) {
				t.Fatalf("from %d: got %#v, want %#v", seq, got, want)
			}
			if c.bytes > limit+100*runSeqs {
				t.Fatalf("a cache of %d bytes holds %d", limit, c.bytes)
			}
		}
		if c.bytes == 0 {
			t.Error("no run was loaded")
		}
		c.Release()
	}
}
