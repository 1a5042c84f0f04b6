package journal

import "sync"

const (
	// OpenSegments is the maximum number of segment files that are kept open.
	OpenSegments = 64
	// maxIndexBytes bounds their indexes in memory.
	maxIndexBytes = 16 << 20
)

// handle is a segment's open file, and the segment's index once it is closed. refs counts its users. The file is closed
// when the handle has left the cache and nobody uses it.
type handle struct {
	*segmentFile
	index    segmentIndex // of a closed segment; nil for the open one
	refs     int
	pinned   bool // the open segment, which stays in the cache
	evicted  bool // removed from the cache
	lastUsed uint64
	bytes    int
}

// handles is a cache of segments. The least recently used leave it first.
type handles struct {
	mu    sync.Mutex
	open  map[uint64]*handle
	bytes int
	clock uint64
	shut  bool // the journal is closed: nothing is kept any more
}

// get returns a cached segment with a reference that the caller must release, or nil if it is not cached.
func (h *handles) get(number uint64) *handle {
	h.mu.Lock()
	defer h.mu.Unlock()
	found := h.open[number]
	if found != nil {
		h.clock++
		found.lastUsed = h.clock
		found.refs++
	}
	return found
}

// pin adds the open segment to the cache, from which it is not evicted before markClosed.
func (h *handles) pin(s *segmentFile) {
	h.insert(&handle{segmentFile: s, pinned: true})
}

// put adds a closed segment, unless it is there already, and closes segments that there is no more room for.
func (h *handles) put(s *segmentFile, index segmentIndex) {
	h.release(h.add(s, index))
}

// add is like put, but returns the cached segment with a reference for the caller.
func (h *handles) add(s *segmentFile, index segmentIndex) *handle {
	return h.insert(&handle{segmentFile: s, index: index, bytes: index.memoryBytes()})
}

// insert adds a handle to the cache, evicts others if necessary, and returns it with a reference. If the segment is
// already cached, it closes the new file and returns the cached handle.
func (h *handles) insert(n *handle) *handle {
	h.mu.Lock()
	var close []*handle
	switch there := h.open[n.number]; {
	case there != nil:
		close = append(close, n)
		n = there
	case h.shut:
		n.evicted = true
	default:
		h.open[n.number] = n
		h.bytes += n.bytes
	}
	h.clock++
	n.lastUsed = h.clock
	n.refs++
	close = append(close, h.evict()...)
	h.mu.Unlock()
	closeHandles(close)
	return n
}

// markClosed unpins the segment that was open, and attaches its index.
func (h *handles) markClosed(number uint64, index segmentIndex) {
	h.mu.Lock()
	n := h.open[number]
	n.index, n.bytes, n.pinned = index, index.memoryBytes(), false
	n.refs-- // the reference of pin
	h.bytes += n.bytes
	closed := h.evict()
	h.mu.Unlock()
	closeHandles(closed)
}

// evict removes segments until the cache is within its bounds, and returns those that the caller must close.
func (h *handles) evict() []*handle {
	var closed []*handle
	for len(h.open) > OpenSegments || h.bytes > maxIndexBytes {
		var oldest *handle
		for _, n := range h.open {
			if !n.pinned && (oldest == nil || n.lastUsed < oldest.lastUsed) {
				oldest = n
			}
		}
		// The one used last stays whatever its size, or a large index would be read again for every entry.
		if oldest == nil || oldest.lastUsed == h.clock {
			break
		}
		delete(h.open, oldest.number)
		h.bytes -= oldest.bytes
		oldest.evicted = true
		if oldest.refs == 0 {
			closed = append(closed, oldest)
		}
	}
	return closed
}

// drop removes a released segment from the cache. Its file is closed once nobody uses it.
func (h *handles) drop(number uint64) {
	h.mu.Lock()
	var closed []*handle
	if n := h.open[number]; n != nil {
		delete(h.open, number)
		h.bytes -= n.bytes
		n.evicted = true
		if n.refs == 0 {
			closed = append(closed, n)
		}
	}
	h.mu.Unlock()
	closeHandles(closed)
}

// release gives up a reference to a handle, and closes the file if that was the last reference to an evicted one.
func (h *handles) release(n *handle) {
	h.mu.Lock()
	n.refs--
	last := n.evicted && n.refs == 0
	h.mu.Unlock()
	if last {
		closeHandles([]*handle{n})
	}
}

// closeAll empties the cache. A segment in use is closed when its last reference is released.
func (h *handles) closeAll() {
	h.mu.Lock()
	var closed []*handle
	for number, n := range h.open {
		if n.pinned {
			n.pinned = false
			n.refs--
		}
		n.evicted = true
		if n.refs == 0 {
			closed = append(closed, n)
		}
		delete(h.open, number)
	}
	h.bytes, h.shut = 0, true
	h.mu.Unlock()
	closeHandles(closed)
}

// closeHandles closes files. They were only read, or their writes were synced, so an error would say nothing.
func closeHandles(closed []*handle) {
	for _, n := range closed {
		n.file.Close()
	}
}
