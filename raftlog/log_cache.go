package raftlog

import (
	"container/list"
	"sync"

	"github.com/hashicorp/raft"
)

// slotOverheadBytes is what an entry costs beside its data.
const slotOverheadBytes = 192

// cache holds recent entries of all groups of a node. An entry stays from its append until it is applied, however much
// memory that takes, and then as long as the limit allows; the least recently read go first. Entries that are read from
// the log for a follower that is far behind do not enter the cache. Parts of older entries that were read for their
// bodies do, and are evicted like entries.
type cache struct {
	limit int64

	mu    sync.Mutex
	size  int64
	slots map[slotKey]*slot
	idle  list.List // *slot that may be evicted, most recently read first
}

type slotKey struct {
	group uint16
	index uint64
	part  int // 0 for the whole entry, else 1 more than the number of a part
}

// slot is a cached entry, or a cached part of an entry's data.
type slot struct {
	key  slotKey
	term uint64
	kind raft.LogType
	data []byte
	idle *list.Element // nil until the entry is applied
}

func newCache(limit int64) *cache {
	return &cache{limit: limit, slots: make(map[slotKey]*slot)}
}

// size returns the memory that a cached entry takes, including the unused capacity of its data.
func (s *slot) size() int64 { return int64(cap(s.data)) + slotOverheadBytes }

// add caches a log entry. A pinned entry is not applied yet, and cannot be evicted until unpin is called. An unpinned
// entry was read from the log, and never replaces a cached one, because the log may have been written since the read.
func (c *cache) add(group uint16, l *raft.Log, pinned bool) {
	c.put(&slot{key: slotKey{group: group, index: l.Index}, term: l.Term, kind: l.Type, data: l.Data}, pinned)
}

// put caches an entry or a part of one, and then evicts entries until the cache is within its limit. See [cache.add]
// for pinned.
func (c *cache) put(s *slot, pinned bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !pinned && c.slots[s.key] != nil {
		return
	}
	c.remove(s.key)
	c.slots[s.key] = s
	c.size += s.size()
	if !pinned {
		s.idle = c.idle.PushFront(s)
	}
	c.evictToLimit()
}

// unpin unpins the entries from first to last, so that they can be evicted when memory is needed.
func (c *cache) unpin(group uint16, first, last uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := first; i <= last; i++ {
		if s := c.slots[slotKey{group: group, index: i}]; s != nil && s.idle == nil {
			s.idle = c.idle.PushFront(s)
		}
	}
	c.evictToLimit()
}

// drop removes a group's entries from first to last from the cache, even if they are pinned.
func (c *cache) drop(group uint16, first, last uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if first > last {
		return
	}
	if last-first < uint64(len(c.slots)) {
		for i := first; i <= last; i++ {
			c.remove(slotKey{group: group, index: i})
		}
		return
	}
	for k := range c.slots {
		if k.group == group && first <= k.index && k.index <= last {
			c.remove(k)
		}
	}
}

// getEntry sets l to a cached entry, and reports whether the cache has it. It does not count as a use for eviction,
// because Raft reads each entry once, in order.
func (c *cache) getEntry(group uint16, index uint64, l *raft.Log) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.slots[slotKey{group: group, index: index}]
	if s == nil {
		return false
	}
	*l = raft.Log{Index: index, Term: s.term, Type: s.kind, Data: s.data}
	return true
}

// getData returns the cached data of an entry or a part if it has the given term, and marks it as recently used.
func (c *cache) getData(key slotKey, term uint64) ([]byte, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.slots[key]
	if s == nil || s.term != term {
		return nil, false
	}
	if s.idle != nil {
		c.idle.MoveToFront(s.idle)
	}
	return s.data, true
}

// remove deletes one slot from the cache, if it exists. The caller holds the lock.
func (c *cache) remove(k slotKey) {
	s := c.slots[k]
	if s == nil {
		return
	}
	delete(c.slots, k)
	c.size -= s.size()
	if s.idle != nil {
		c.idle.Remove(s.idle)
	}
}

// evictToLimit evicts the least recently used unpinned slots until the cache is within its limit. The caller holds the
// lock.
func (c *cache) evictToLimit() {
	for c.size > c.limit && c.idle.Len() > 0 {
		c.remove(c.idle.Back().Value.(*slot).key)
	}
}

// evictApplied evicts all entries that are applied.
func (c *cache) evictApplied() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.idle.Len() > 0 {
		c.remove(c.idle.Back().Value.(*slot).key)
	}
}

// usedBytes returns how much memory the cache takes.
func (c *cache) usedBytes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.size
}
