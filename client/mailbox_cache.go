package client

import (
	"slices"
	"sync"
	"weak"

	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/wire"
)

const (
	// maxMailboxes limits the idle mailboxes that a client keeps, and also the dropped ones that it remembers.
	maxMailboxes = 1 << 15
	// maxMailboxKeyBytes limits the keys and key records of the idle mailboxes.
	maxMailboxKeyBytes = 24 << 20
	// spareEntries is how many entries are added between two searches for those that can be forgotten.
	spareEntries = maxMailboxes / 8
)

// mailboxCache has one mailbox value for each name in use.
//
// Past its limits, it drops mailboxes at random. A program that visits too many in turn then still finds most of them,
// and a message costs no bookkeeping. Dropping changes nothing in a mailbox. The cache only stops keeping it from the
// garbage collector, and finds it again for as long as a call, a sender or a subscription has it.
type mailboxCache struct {
	maxKept, maxBytes int

	mu       sync.Mutex
	entries  map[string]mailboxEntry
	kept     map[*mailbox]*keptState
	bytes    int // of all kept mailboxes
	forgetAt int // the number of entries at which forgetUnused runs next
}

type mailboxEntry struct {
	box    weak.Pointer[mailbox]
	memory *mailboxMemory
}

// keptState is what the cache notes of a mailbox that it keeps.
type keptState struct {
	bytes   int
	inboxes []weak.Pointer[inbox] // of feeds, which may have a reader of the mailbox
}

// mailboxMemory is what a client has seen of a mailbox. It outlasts the mailbox's keys, so that nodes cannot show older
// versions to a client that has dropped those.
type mailboxMemory struct {
	slot    uint16
	choices mailboxkeys.ChoiceMemory

	mu     sync.Mutex
	id     [16]byte
	newest *pinstore.Record
	labels *seenLabels
}

func newMailboxMemory(name string) *mailboxMemory { return &mailboxMemory{slot: wire.SlotOf(name)} }

func (m *mailboxMemory) noteView(known *resolved) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.id, m.newest = known.Ref.ID, known.Newest
}

func (m *mailboxMemory) recallRecord() *pinstore.Record {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.newest
}

func (m *mailboxMemory) isOf(ref wire.MailboxRef) bool {
	if m.slot != ref.Slot {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.id == ref.ID
}

func newMailboxCache() *mailboxCache {
	return &mailboxCache{
		maxKept: maxMailboxes, maxBytes: maxMailboxKeyBytes,
		entries: map[string]mailboxEntry{}, kept: map[*mailbox]*keptState{},
	}
}

// keepMailbox returns the mailbox with a name, which it creates if nobody has it. It returns nil for an invalid name.
func (m *mailboxCache) keepMailbox(c *Client, name string) *mailbox {
	m.mu.Lock()
	defer m.mu.Unlock()
	b := m.findOrMake(c, name)
	if b == nil || m.kept[b] != nil {
		return b
	}
	m.entries[name] = mailboxEntry{weak.Make(b), b.memory}
	m.kept[b] = new(keptState)
	m.updateBytes(b)
	if len(m.entries) >= m.forgetAt {
		m.forgetUnused()
	}
	return b
}

// borrowMailbox is like keepMailbox, but adds nothing to the cache.
func (m *mailboxCache) borrowMailbox(c *Client, name string) *mailbox {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.findOrMake(c, name)
}

func (m *mailboxCache) findOrMake(c *Client, name string) *mailbox {
	if e, found := m.entries[name]; found {
		if b := e.box.Value(); b != nil {
			return b
		}
		return newMailboxWith(c, name, e.memory)
	}
	if wire.CheckName(name) != nil {
		return nil
	}
	return newMailbox(c, name)
}

// weighMailbox notes that the keys or the key record of a mailbox have changed.
func (m *mailboxCache) weighMailbox(b *mailbox) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.kept[b] != nil {
		m.updateBytes(b)
	}
}

// updateBytes counts a kept mailbox anew, and drops others to make room for it.
func (m *mailboxCache) updateBytes(b *mailbox) {
	state, bytes := m.kept[b], b.keys.CountCachedBytes()
	m.bytes += bytes - state.bytes
	state.bytes = bytes
	for other, state := range m.kept {
		tooMany := len(m.kept) > m.maxKept
		if !tooMany && m.bytes <= m.maxBytes {
			return
		}
		if other != b && (tooMany || state.bytes > 0) {
			m.dropMailbox(other, state)
		}
	}
}

func (m *mailboxCache) dropMailbox(b *mailbox, state *keptState) {
	delete(m.kept, b)
	m.bytes -= state.bytes
	for _, pointer := range state.inboxes {
		if in := pointer.Value(); in != nil {
			in.reader.Store(nil)
		}
	}
}

// forgetUnused deletes the entries of collected mailboxes, as far as there are too many.
func (m *mailboxCache) forgetUnused() {
	for name, e := range m.entries {
		if len(m.entries) <= m.maxKept {
			break
		}
		if e.box.Value() == nil {
			delete(m.entries, name)
		}
	}
	m.forgetAt = max(len(m.entries), m.maxKept) + spareEntries
}

// lendReader gives the inbox of a feed a reader in place of old, until the cache drops the reader's mailbox.
func (m *mailboxCache) lendReader(in *inbox, old, r *reader) {
	m.mu.Lock()
	defer m.mu.Unlock()
	state := m.kept[r.box]
	if state == nil || !in.reader.CompareAndSwap(old, r) {
		return
	}
	pointer := weak.Make(in)
	isObsolete := func(p weak.Pointer[inbox]) bool { return p == pointer || p.Value() == nil }
	state.inboxes = append(slices.DeleteFunc(state.inboxes, isObsolete), pointer)
}

// listMailboxes returns the mailboxes that are kept or in use.
func (m *mailboxCache) listMailboxes() (all []*mailbox) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range m.entries {
		if b := e.box.Value(); b != nil {
			all = append(all, b)
		}
	}
	return all
}

// findName returns the name under which the client has last seen a mailbox, or "".
func (m *mailboxCache) findName(ref wire.MailboxRef) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, e := range m.entries {
		if e.memory.isOf(ref) {
			return name
		}
	}
	return ""
}
