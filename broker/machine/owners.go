package machine

import (
	"maps"
	"sync"
)

// owners counts the mailboxes of each owner, for other goroutines. No command depends on it.
type owners struct {
	mu    sync.Mutex
	of    map[[16]byte]int
	total int
}

func (o *owners) add(owner [16]byte, n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.total += n
	o.of[owner] += n
	if o.of[owner] == 0 {
		delete(o.of, owner)
	}
}

func (m *Mail) readOwners() (err error) {
	m.owners.of, err = m.reader.Owners()
	for _, n := range m.owners.of {
		m.owners.total += n
	}
	return err
}

// Mailboxes returns how many mailboxes the group has.
func (m *Mail) Mailboxes() int {
	m.owners.mu.Lock()
	defer m.owners.mu.Unlock()
	return m.owners.total
}

// Owned returns how many mailboxes one owner has.
func (m *Mail) Owned(owner [16]byte) int {
	m.owners.mu.Lock()
	defer m.owners.mu.Unlock()
	return m.owners.of[owner]
}

// Owners returns how many mailboxes each owner has, by the hash of its name.
func (m *Mail) Owners() map[[16]byte]int {
	m.owners.mu.Lock()
	defer m.owners.mu.Unlock()
	return maps.Clone(m.owners.of)
}
