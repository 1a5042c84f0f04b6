package machine

import (
	"bytes"
	"errors"
	"sync"
	"sync/atomic"
	"unique"

	"github.com/sealmq/sealmq/internal/sys/prefetch"
	"github.com/sealmq/sealmq/storage"
)

const (
	// defaultCacheBytes bounds the mailboxes of a group that are kept in memory, by a rough count.
	defaultCacheBytes = 16 << 20
	// parkedCacheShare limits the rows that are read ahead between two writes to a fraction of that size.
	parkedCacheShare = 4
	// Packed mailboxes and packed queues share a budget of that size too. The queues get at most this many quarters.
	packedQueueQuarters = 3
	// receivingWrites is for how many writes after a lease a mailbox counts as one that somebody receives from.
	receivingWrites = 32
)

// cache holds the most recently used mailboxes. A mailbox that was touched since the last write is never evicted, so
// pending changes are always found here.
type cache struct {
	byID     map[[16]byte]*mailbox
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
	return cache{
		byID: map[[16]byte]*mailbox{}, byNumber: map[uint64]*mailbox{}, limit: int(limit), leased: receivingWrites,
	}
}

func (c *cache) insert(mb *mailbox) {
	c.byID[mb.row.ID] = mb
	c.byNumber[mb.number] = mb
	mb.cost = mb.estimateMemory()
	c.cost += mb.cost
	c.pushNewest(mb)
}

func (c *cache) remove(mb *mailbox) {
	if c.byID[mb.row.ID] == mb {
		delete(c.byID, mb.row.ID)
	}
	delete(c.byNumber, mb.number)
	c.cost -= mb.cost
	c.unlink(mb)
}

// pushNewest puts a mailbox at the most recently used end of the cache's list.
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

// unlink takes a mailbox out of the cache's list by last use, but leaves it in the maps.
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

// afterWrite frees the memory that a mailbox no longer needs once its rows are written, and updates its cost in the
// cache. It evicts a mailbox that has never had a message.
func (c *cache) afterWrite(mb *mailbox, queues *packedQueues) {
	mb.touched = false
	mb.parked.afterWrite(mb.queue.next)
	mb.retained = nil
	mb.order.afterWrite(mb.number, c.countCachedKeys(), queues)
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

// countCachedKeys returns how many queues of ordering keys a mailbox may have before it packs the unused ones.
func (c *cache) countCachedKeys() int { return c.limit / bytesPerCachedKey }

// mailboxByID returns a mailbox by its id, or nil if there is none.
func (m *Mail) mailboxByID(id [16]byte) *mailbox {
	if mb := m.cache.byID[id]; mb != nil {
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

// loadMailbox takes the result of reading a mailbox's row, builds the mailbox from its packed copy or the store, and
// caches it. It returns nil if the row was not found or a read failed.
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
		mb.order.packQueues(mb.number, &m.queues)
	}
	m.packed.trim(m.queues.bytes)
}

// packed holds mailboxes that have left the cache, in the encoding of their rows, which takes a sixth of the memory.
// Without it, if many mailboxes are each used now and then, reading the four rows of one from the store would cost ten
// times as much as its message.
type packed struct {
	rows  map[[16]byte][]byte
	bytes int
	limit int
}

// packedCost is about how much memory a packed mailbox takes in addition to its rows.
const packedCost = 64

func newPacked(limit int) packed { return packed{rows: map[[16]byte][]byte{}, limit: limit} }

// put adds a mailbox.
func (p *packed) put(id [16]byte, rows []byte) {
	p.rows[id] = rows
	p.bytes += packedCost + cap(rows)
}

// trim removes mailboxes until they fit into the limit together with the packed queues. It may remove any of them,
// because mailboxes that are used often are in the cache.
func (p *packed) trim(queueBytes int) {
	if p.bytes+queueBytes <= p.limit {
		return
	}
	for id := range p.rows {
		p.take(id)
		if p.bytes+queueBytes <= p.limit {
			return
		}
	}
}

// take removes a mailbox and returns its rows, or nil if it is absent. The packed copy would become stale once the
// mailbox is back in the cache.
func (p *packed) take(id [16]byte) []byte {
	rows := p.rows[id]
	if rows != nil {
		delete(p.rows, id)
		p.bytes -= packedCost + cap(rows)
	}
	return rows
}

// About how much memory the parts of a mailbox take.
const (
	mailboxCost  = 1200 // including its room
	pageCost     = 200
	addressCost  = 72
	spanCost     = 24
	leaseCost    = 200
	producerCost = 120
	uploadCost   = 32
	runsCost     = 40 // of a producer that is in the state row
	sessionCost  = 60

	// maxCachedSenders bounds how many producers, and how many sessions, one mailbox keeps in memory.
	maxCachedSenders = 4_096
	// maxIdlePages is how many pages a mailbox may have in memory before those that are not in use are removed, and
	// maxPages is how many before pages with leases are removed, too.
	maxIdlePages = 8
	maxPages     = 256
)

func (mb *mailbox) estimateMemory() int {
	cost := mailboxCost + len(mb.leases.all)*leaseCost + mb.order.estimateMemory()
	cost += len(mb.producers.own)*producerCost + len(mb.producers.inline)*runsCost
	if n := mb.sessions.len(); n > roomSenders {
		cost += n * sessionCost
	}
	if mb.parked.uploads != nil {
		cost += len(*mb.parked.uploads) * uploadCost
	}
	for _, p := range mb.queue.pages {
		cost += pageCost + len(p.Spans)*spanCost + cap(p.room)*addressCost
		if cap(p.addresses) > cap(p.room) {
			cost += cap(p.addresses) * addressCost // they have outgrown the room
		}
	}
	return cost
}

// trimMemory removes from memory what the store has and what will hardly be needed soon: pages, senders if there are
// many, and the addresses of messages if nobody receives from the mailbox.
func (mb *mailbox) trimMemory(receiving bool) {
	mb.sessions.live = nil // only useful while a sender opens several sessions at once
	if len(mb.producers.own) > maxCachedSenders {
		mb.producers.own = nil
	}
	if mb.sessions.len() > maxCachedSenders {
		mb.sessions = sessions{few: mb.room.sessions[:0]}
	}
	if len(mb.queue.pages) > maxIdlePages {
		mb.queue.trimPages(mb.epochs.lowestFresh(mb.queue.next))
	}
	if !receiving && len(mb.leases.all) == 0 {
		mb.queue.forgetAddresses()
	}
}

// lookupBytes is about how much memory a mailbox takes that Lookup remembers.
const lookupBytes = 256

// lookup remembers the rows of mailboxes for the many goroutines that need a mailbox's name or owner.
type lookup struct {
	mu      sync.RWMutex
	rows    map[[16]byte]*storage.Mailbox
	maxRows int
	// changes counts the changes passed to invalidateRows. If it has changed since Lookup began to read a row, Lookup
	// does not remember that row.
	changes atomic.Uint64
}

func newLookup(cacheBytes int) lookup {
	return lookup{rows: map[[16]byte]*storage.Mailbox{}, maxRows: cacheBytes / lookupBytes}
}

// Lookup returns a mailbox by its id, or [storage.ErrNotFound]. The result is shared and must not be changed.
func (m *Mail) Lookup(id [16]byte) (*storage.Mailbox, error) {
	l := &m.lookup
	l.mu.RLock()
	row := l.rows[id]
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
		if len(l.rows) >= l.maxRows {
			for other := range l.rows { // Any row may go, because those that are used often are soon back.
				delete(l.rows, other)
				break
			}
		}
		l.rows[id] = &read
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
	for i, id := range ids {
		rows[i] = l.rows[id]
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
		delete(l.rows, id)
	}
	l.mu.Unlock()
}
