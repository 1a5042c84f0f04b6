package page

import (
	"crypto/subtle"
	"slices"
	"sync"
	"time"
)

// The limits of a [Memory]. An owner who has too many values loses the oldest of them, and crowds nobody else out.
const (
	mostRemembered = 1024
	mostPerOwner   = 32
)

// A Memory keeps values for a short time, each for one owner. The zero value is empty.
type Memory[T any] struct {
	mu      sync.Mutex
	entries []*entry[T] // the oldest first
}

type entry[T any] struct {
	owner, key string
	value      T
	expiry     *time.Timer
}

// Put keeps a value until its life is over, or until newer values need its place.
func (m *Memory[T]) Put(owner, key string, value T, life time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if own := m.listLocked(owner); len(own) >= mostPerOwner {
		m.dropLocked(own[0])
	} else if len(m.entries) >= mostRemembered {
		m.dropLocked(m.entries[0])
	}
	e := &entry[T]{owner: owner, key: key, value: value}
	e.expiry = time.AfterFunc(life, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.dropLocked(e)
	})
	m.entries = append(m.entries, e)
}

// Get returns the newest value that the owner has under a key.
func (m *Memory[T]) Get(owner, key string) (value T, found bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range slices.Backward(m.entries) {
		if subtle.ConstantTimeCompare([]byte(e.key), []byte(key)) == 1 && e.owner == owner {
			return e.value, true
		}
	}
	return value, false
}

// Forget drops all values of an owner.
func (m *Memory[T]) Forget(owner string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range m.listLocked(owner) {
		m.dropLocked(e)
	}
}

func (m *Memory[T]) listLocked(owner string) []*entry[T] {
	return slices.DeleteFunc(slices.Clone(m.entries), func(e *entry[T]) bool { return e.owner != owner })
}

func (m *Memory[T]) dropLocked(dropped *entry[T]) {
	dropped.expiry.Stop()
	m.entries = slices.DeleteFunc(m.entries, func(e *entry[T]) bool { return e == dropped })
}
