package machine

import (
	"bytes"
	"errors"

	"github.com/sealmq/sealmq/internal/idmap"
	"github.com/sealmq/sealmq/storage"
)

const (
	// defaultCacheBytes bounds the mailboxes of a group that are kept in memory, by a rough count.
	defaultCacheBytes = 16 << 20
	// receivingWrites is for how many writes after a lease a mailbox counts as one that somebody receives from.
	receivingWrites = 32
)

// cache holds the most recently used mailboxes. A mailbox that was touched since the last write is never evicted, so
// pending changes are always found here.
type cache struct {
	byID     idmap.Map[[16]byte, *mailbox]
	byNumber map[uint64]*mailbox
	newest   *mailbox
	oldest   *mailbox
	cost     int
	limit    int
	leased   int // receivingWrites, except in tests
}

func newCache(limit int64) cache {
	if limit <= 0 {
		limit = defaultCacheBytes
	}
	return cache{byNumber: map[uint64]*mailbox{}, limit: int(limit), leased: receivingWrites}
}

func (c *cache) insert(mb *mailbox) {
	c.byID.Put(mb.row.ID, mb)
	c.byNumber[mb.number] = mb
	mb.cost = mb.estimateMemory()
	c.cost += mb.cost
	c.pushNewest(mb)
}

func (c *cache) remove(mb *mailbox) {
	if c.byID.Get(mb.row.ID) == mb {
		c.byID.Delete(mb.row.ID)
	}
	delete(c.byNumber, mb.number)
	c.cost -= mb.cost
	c.unlink(mb)
}

func (c *cache) pushNewest(mb *mailbox) {
	mb.older = c.newest
	mb.newer = nil
	if c.newest != nil {
		c.newest.newer = mb
	} else {
		c.oldest = mb
	}
	c.newest = mb
}

func (c *cache) unlink(mb *mailbox) {
	if mb.newer != nil {
		mb.newer.older = mb.older
	} else {
		c.newest = mb.older
	}
	if mb.older != nil {
		mb.older.newer = mb.newer
	} else {
		c.oldest = mb.newer
	}
	mb.newer = nil
	mb.older = nil
}

// afterWrite is called for each mailbox that was touched, after its rows were written.
func (c *cache) afterWrite(mb *mailbox) {
	mb.touched = false
	mb.parked.afterWrite(mb.queue.next)
	mb.retained = nil
	mb.order.afterWrite()
	if mb.queue.next == 1 {
		c.remove(mb) // never used yet; there may be hundreds of thousands like it
		return
	}
	mb.trimMemory(mb.receiving > 0)
	mb.receiving = max(mb.receiving-1, 0)
	c.cost -= mb.cost
	mb.cost = mb.estimateMemory()
	c.cost += mb.cost
}

// mailboxByID returns a mailbox by its id, or nil if there is none.
func (m *Mail) mailboxByID(id [16]byte) *mailbox {
	if mb := m.cache.byID.Get(id); mb != nil {
		m.touchMailbox(mb)
		return mb
	}
	if m.deleted[id] {
		return nil
	}
	if rows := m.packed.take(id); rows != nil {
		return m.cacheMailbox(unpackMailbox(rows))
	}
	row, err := m.reader.MailboxByID(id)
	return m.loadMailbox(row, err)
}

// mailboxByNumber returns a mailbox by its number, or nil if there is none.
func (m *Mail) mailboxByNumber(number uint64) *mailbox {
	if mb := m.cache.byNumber[number]; mb != nil {
		m.touchMailbox(mb)
		return mb
	}
	if m.deletedNumbers[number] {
		return nil
	}
	row, err := m.reader.Mailbox(number)
	return m.loadMailbox(row, err)
}

func (m *Mail) loadMailbox(row storage.Mailbox, err error) *mailbox {
	if errors.Is(err, storage.ErrNotFound) || m.recordError(err) {
		return nil
	}
	if rows := m.packed.take(row.ID); rows != nil { // it was asked for by its number
		return m.cacheMailbox(unpackMailbox(rows))
	}
	state, err := m.reader.MailboxState(row.Number)
	return m.cacheMailbox(newMailbox(&row, &state), err)
}

// cacheMailbox puts a mailbox that was just read into the cache.
func (m *Mail) cacheMailbox(mb *mailbox, err error) *mailbox {
	if m.recordError(err) {
		return nil
	}
	mb.loadLeases(m.rowsOf(mb.number))
	if m.err != nil {
		return nil
	}
	m.cache.insert(mb)
	m.touchMailbox(mb)
	m.shrinkCache()
	return mb
}

// touchMailbox notes that a mailbox may change before the next write.
func (m *Mail) touchMailbox(mb *mailbox) {
	if mb.touched {
		return
	}
	mb.touched = true
	m.touched = append(m.touched, mb)
	if m.cache.newest != mb {
		m.cache.unlink(mb)
		m.cache.pushNewest(mb)
	}
}

// shrinkCache packs the least recently used mailboxes until the cache is within its limit, or contains only mailboxes
// with pending changes.
func (m *Mail) shrinkCache() {
	for m.cache.cost > m.cache.limit && m.cache.oldest != nil && !m.cache.oldest.touched {
		mb := m.cache.oldest
		m.cache.remove(mb)
		m.packing = mb.appendPacked(m.packing[:0])
		m.packed.put(mb.row.ID, bytes.Clone(m.packing))
	}
}
