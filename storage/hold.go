package storage

import (
	"errors"
	"io"
	"sync"
)

// Hold is a snapshot of a group's rows that several goroutines share. It is safe for concurrent use.
type Hold struct {
	Index uint64 // of the last entry that the rows reflect

	rows     Reader
	snapshot io.Closer

	mu       sync.Mutex
	users    int
	released bool
}

// NewHold takes over a result of [Stores.Snapshot], even if it fails.
func NewHold(rows Reader, snapshot io.Closer) (*Hold, error) {
	applied, _, err := rows.Applied()
	if err != nil {
		return nil, errors.Join(err, snapshot.Close())
	}
	return &Hold{Index: applied.Index, rows: rows, snapshot: snapshot}, nil
}

// Use returns the rows, which stay readable until done is called. ok is false if the hold is nil or was released.
func (h *Hold) Use() (rows Reader, done func(), ok bool) {
	if h == nil {
		return Reader{}, nil, false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.released {
		return Reader{}, nil, false
	}
	h.users++
	return h.rows, sync.OnceFunc(h.endUse), true
}

// endUse releases one user of the snapshot, and closes it if that was the last user of a released hold.
func (h *Hold) endUse() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.users--
	h.closeIfUnused()
}

// Release admits no new users, and closes the snapshot when the last user is done. Further calls have no effect.
func (h *Hold) Release() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.released {
		h.released = true
		h.closeIfUnused()
	}
}

// Released reports whether [Hold.Release] was called.
func (h *Hold) Released() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.released
}

// closeIfUnused closes the snapshot if the hold is released and has no users. The caller holds the lock.
func (h *Hold) closeIfUnused() {
	if h.released && h.users == 0 {
		h.snapshot.Close()
	}
}
