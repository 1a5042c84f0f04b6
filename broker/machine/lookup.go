package machine

import (
	"sync"
	"sync/atomic"
	"unique"

	"github.com/sealmq/sealmq/internal/idmap"
	"github.com/sealmq/sealmq/internal/prefetch"
	"github.com/sealmq/sealmq/storage"
)

// lookupBytes is about how much memory a mailbox takes that Lookup remembers.
const lookupBytes = 256

// lookup remembers the rows of mailboxes for the many goroutines that need a mailbox's name or owner.
type lookup struct {
	mu      sync.RWMutex
	rows    idmap.Map[[16]byte, *storage.Mailbox]
	maxRows int
	// changes counts the changes passed to invalidateRows. If it has changed since Lookup began to read a row, Lookup
	// does not remember that row.
	changes atomic.Uint64
}

func newLookup(cacheBytes int) lookup {
	return lookup{maxRows: cacheBytes / lookupBytes}
}

// Lookup returns a mailbox by its id, or [storage.ErrNotFound]. The result is shared and must not be changed.
func (m *Mail) Lookup(id [16]byte) (*storage.Mailbox, error) {
	l := &m.lookup
	l.mu.RLock()
	row := l.rows.Get(id)
	changes := l.changes.Load()
	l.mu.RUnlock()
	if row != nil {
		return row, nil
	}
	read, err := m.reader.MailboxByID(id)
	if err != nil {
		return nil, err
	}
	read.Owner = unique.Make(read.Owner).Value() // every decision compares it, and few owners have many mailboxes
	l.mu.Lock()
	if l.changes.Load() == changes {
		if l.rows.Len() >= l.maxRows {
			l.rows.DeleteAny() // rows that are used often are soon back
		}
		l.rows.Put(id, &read)
	}
	l.mu.Unlock()
	return &read, nil
}

// LookupKnown sets rows[i] to the mailbox with ids[i] if Lookup has it cached, and to nil otherwise. It stalls on
// memory less often than a separate Lookup for each ID.
func (m *Mail) LookupKnown(rows []*storage.Mailbox, ids [][16]byte) {
	l := &m.lookup
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, id := range ids {
		l.rows.Prefetch(id)
	}
	for i, id := range ids {
		rows[i] = l.rows.Get(id)
		if rows[i] != nil {
			prefetch.Between(rows[i], &rows[i].CreatedMillis)
		}
	}
}

// LookupVersion returns a number that changes whenever Lookup might return a different result for a mailbox that it
// found earlier.
func (m *Mail) LookupVersion() uint64 { return m.lookup.changes.Load() }

// invalidateRows removes the rows that a write has replaced or deleted. It is called after the write was committed.
func (l *lookup) invalidateRows(ids [][16]byte) {
	if len(ids) == 0 {
		return
	}
	l.mu.Lock()
	l.changes.Add(1)
	for _, id := range ids {
		l.rows.Delete(id)
	}
	l.mu.Unlock()
}
