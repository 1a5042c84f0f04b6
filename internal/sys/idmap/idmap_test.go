package idmap

import (
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

func key(at int, n uint32) (k [24]byte) {
	binary.BigEndian.PutUint32(k[at:], n)
	return k
}

func TestAgreesWithGoMap(t *testing.T) {
	for _, keys := range []uint32{1, 6, 50, 3000} { // the first is the zero key
		r, want := rand.New(rand.NewPCG(1, uint64(keys))), map[[24]byte]int{}
		var m Map[[24]byte, int]
		for value := 1; value < 50_000; value++ {
			k := key(20, r.Uint32N(keys))
			m.Prefetch(k)
			if got := m.Get(k); got != want[k] || (m.At(k) == nil) != (got == 0) || m.Len() != len(want) {
				t.Fatalf("%x has %d, want %d; %d keys, want %d", k, got, want[k], m.Len(), len(want))
			}
			switch n := r.IntN(1000); {
			case n < 600:
				m.Put(k, value)
				want[k] = value
			case n < 995:
				m.Delete(k)
				delete(want, k)
			default:
				left := max(len(want)-1, 0)
				m.DeleteAny()
				maps.DeleteFunc(want, func(k [24]byte, _ int) bool { return m.At(k) == nil })
				if len(want) != left || !slices.Equal(slices.Sorted(m.Values()), slices.Sorted(maps.Values(want))) {
					t.Fatalf("DeleteAny has left %d keys, want %d, or other values", len(want), left)
				}
			}
		}
	}
}

// Clients choose ids, and sequence numbers count up: searches must stay short whichever bytes differ.
func TestKeysThatAreAlikeSpread(t *testing.T) {
	const keys = 6000 // nearly three quarters of the slots
	for at := range 21 {
		var m Map[[24]byte, bool]
		for n := range uint32(keys) {
			m.Put(key(at, n+1), true)
		}
		steps := 0
		for n := range uint32(keys) {
			k := key(at, n+1)
			i, _ := m.search(&k)
			steps += (i - m.home(&k)) & (len(m.slots) - 1)
		}
		if steps > 5*keys { // random keys take 1.4 each
			t.Errorf("keys that differ from byte %d on take %d steps each", at, steps/keys)
		}
	}
}
