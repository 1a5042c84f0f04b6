// Package idmap is a map for ids whose memory can be prefetched.
//
// With thousands of mailboxes, a lookup in a Go map causes two dependent cache misses, which the caller cannot
// prefetch. This map stores a key next to its value, at or shortly after a slot that depends only on the key (linear
// probing). Use it where every message needs a lookup, and use Go maps elsewhere.
package idmap

import (
	"encoding/binary"
	"iter"
	"math/bits"
	"math/rand/v2"
	"unsafe"

	"github.com/sealmq/sealmq/internal/sys/prefetch"
)

// Key is the bytes of an id, or of two.
type Key interface {
	~[8]byte | ~[16]byte | ~[24]byte | ~[32]byte
}

// Map maps keys to values. The zero Map is empty. Like Go's maps it is not safe for concurrent use, and never shrinks.
type Map[K Key, V any] struct {
	slots []slot[K, V] // a power of two of them, at most three quarters in use; the zero key marks a free one
	used  int
	seed  [2]uint64 // so that nobody can choose keys that collide
	zero  *V        // the value of the zero key
}

type slot[K Key, V any] struct {
	value V
	key   K
}

// home returns the slot at which the search for a key begins. The mixing is that of wyhash.
func (m *Map[K, V]) home(key *K) int {
	h := m.seed[0]
	for at := uintptr(0); at < unsafe.Sizeof(*key); at += 8 {
		word := binary.LittleEndian.Uint64((*[8]byte)(unsafe.Add(unsafe.Pointer(key), at))[:])
		high, low := bits.Mul64(h^word, m.seed[1])
		h = high ^ low
	}
	high, low := bits.Mul64(h, 0x9e3779b97f4a7c15)
	return int(high^low) & (len(m.slots) - 1)
}

// search returns the slot of a key, or the free one in which it belongs. There must be slots.
func (m *Map[K, V]) search(key *K) (i int, found bool) {
	var free K
	for i = m.home(key); m.slots[i].key != *key; i = (i + 1) & (len(m.slots) - 1) {
		if m.slots[i].key == free {
			return i, false
		}
	}
	return i, true
}

// At returns a pointer to the key's value, or nil. The pointer is valid until a key is added or deleted.
func (m *Map[K, V]) At(key K) *V {
	var zero K
	if key == zero {
		return m.zero
	}
	if m.used > 0 {
		if i, found := m.search(&key); found {
			return &m.slots[i].value
		}
	}
	return nil
}

// Get returns the value of a key, the zero value if there is none.
func (m *Map[K, V]) Get(key K) (value V) {
	if at := m.At(key); at != nil {
		return *at
	}
	return value
}

// Prefetch prefetches the slot at which a lookup of the key starts.
func (m *Map[K, V]) Prefetch(key K) {
	if m.used > 0 {
		prefetch.Value(&m.slots[m.home(&key)])
	}
}

// Put sets the value of a key.
func (m *Map[K, V]) Put(key K, value V) {
	var zero K
	if key == zero {
		m.zero = new(value)
		return
	}
	if m.slots == nil {
		m.grow()
	}
	i, found := m.search(&key)
	if !found {
		if m.used++; 4*m.used > 3*len(m.slots) {
			m.grow()
			i, _ = m.search(&key)
		}
	}
	m.slots[i] = slot[K, V]{value, key}
}

func (m *Map[K, V]) grow() {
	var free K
	old := m.slots
	m.slots, m.seed = make([]slot[K, V], max(2*len(old), 8)), [2]uint64{rand.Uint64(), rand.Uint64() | 1}
	for i := range old {
		if old[i].key != free {
			to, _ := m.search(&old[i].key)
			m.slots[to] = old[i]
		}
	}
}

// Delete removes a key, if it is there.
func (m *Map[K, V]) Delete(key K) {
	var zero K
	if key == zero {
		m.zero = nil
	} else if m.used > 0 {
		if i, found := m.search(&key); found {
			m.vacate(i)
		}
	}
}

// DeleteAny removes a key at random, to make room in a cache.
func (m *Map[K, V]) DeleteAny() {
	var free K
	for m.used > 0 {
		if i := rand.IntN(len(m.slots)); m.slots[i].key != free {
			m.vacate(i)
			return
		}
	}
	m.zero = nil
}

// vacate frees a slot, and moves up the keys behind it that a search would not reach any more (Knuth 6.4, algorithm R).
func (m *Map[K, V]) vacate(gap int) {
	var free K
	mask := len(m.slots) - 1
	for i := (gap + 1) & mask; m.slots[i].key != free; i = (i + 1) & mask {
		if (i-m.home(&m.slots[i].key))&mask >= (i-gap)&mask {
			m.slots[gap], gap = m.slots[i], i
		}
	}
	m.slots[gap] = slot[K, V]{}
	m.used--
}

// Len returns how many keys there are.
func (m *Map[K, V]) Len() int {
	if m.zero != nil {
		return m.used + 1
	}
	return m.used
}

// Values returns all values, in no order. Keys must not be added or deleted meanwhile.
func (m *Map[K, V]) Values() iter.Seq[V] {
	return func(yield func(V) bool) {
		var free K
		if m.zero != nil && !yield(*m.zero) {
			return
		}
		for i := range m.slots {
			if m.slots[i].key != free && !yield(m.slots[i].value) {
				return
			}
		}
	}
}
