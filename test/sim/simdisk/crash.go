package simdisk

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
)

// Clone returns the disk as a crash of the process would leave it. Everything is readable, unsynced changes are still
// unsynced, and no file is open or locked. The clone has the same capacity, and no hook or mount point.
func (d *Disk) Clone() *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	twin, c := New(), copies{}
	twin.root, twin.capacity, twin.foreign, twin.modified = c.of(d.root), d.capacity, d.foreign, d.modified
	for _, u := range d.unsynced {
		twin.unsynced = append(twin.unsynced,
			change{c.of(u.inode), entry{c.of(u.from.dir), u.from.name}, entry{c.of(u.to.dir), u.to.name}})
	}
	for _, n := range c {
		if n.links > 0 {
			twin.used += wholePages(n.data.size)
		}
	}
	return twin
}

// PowerCut returns a state that the disk could have after a power cut now: everything that is durable, and about
// keptPercent of the rest. rng may be nil if keptPercent is 0 or 100.
//
// The original disk is unaffected. A process cannot be killed inside a test, so it goes on using the original until it
// is closed. [Disk.Load] then discards what it did after the cut.
func (d *Disk) PowerCut(rng *rand.Rand, keptPercent int) *Disk {
	left, cut := d.Clone(), powerCut{rng, keptPercent}
	var lost []change
	for _, c := range left.unsynced {
		if cut.keeps() && !slices.ContainsFunc(lost, c.needs) {
			c.persist()
		} else {
			lost = append(lost, c)
		}
	}
	left.unsynced, left.used = nil, 0
	seen := map[*inode]bool{}
	var settle func(n *inode)
	settle = func(n *inode) {
		if seen[n] {
			n.links++
			return
		}
		seen[n], n.links = true, 1
		cut.replay(n.edits, &n.durableData)
		n.data, n.edits, n.entries = n.durableData.clone(), nil, maps.Clone(n.durableEntries)
		left.used += wholePages(n.data.size)
		for _, name := range n.names() {
			settle(n.entries[name])
		}
	}
	settle(left.root)
	return left
}

// Load replaces the contents of the disk by a copy of another disk's contents. The mount points, the hook, the
// capacity and the space of other programs stay. Files that were open lose their locks, and their calls fail with
// [ErrStale].
func (d *Disk) Load(from *Disk) {
	from = from.Clone()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.root, d.unsynced, d.used = from.root, from.unsynced, from.used
	if from.modified.After(d.modified) {
		d.modified = from.modified
	}
	for _, dir := range d.mounted {
		d.makeDurableDir(dir)
	}
	d.unlocked.Broadcast()
}

// A powerCut decides which unsynced changes survive.
type powerCut struct {
	rng         *rand.Rand
	keptPercent int
}

func (p powerCut) certain() bool { return p.keptPercent <= 0 || p.keptPercent >= 100 }

func (p powerCut) keeps() bool {
	if p.certain() {
		return p.keptPercent > 0
	}
	return p.rng.IntN(100) < p.keptPercent
}

func (p powerCut) oneIn(n int) bool { return !p.certain() && p.rng.IntN(n) == 0 }

// replay applies a random part of the edits to c.
func (p powerCut) replay(edits []edit, c *contents) {
	end := int64(math.MaxInt64) // the size to which a lost truncation cut the file
	for _, e := range edits {
		shrinks := e.page == nil && e.size < e.from
		switch {
		case e.page != nil:
			if e.to <= end {
				p.replayWrite(e, c, end)
			}
		case end == math.MaxInt64 && p.keeps():
			c.apply(e)
		case shrinks:
			end = min(end, e.size)
		}
	}
}

// replayWrite applies all, some or none of the sectors of a write to c. It changes no byte from end on.
func (p powerCut) replayWrite(e edit, c *contents, end int64) {
	result, start := new(page), e.from-e.from%pageBytes
	if old := c.page(start); old != nil {
		*result = *old
	}
	torn, kept := p.oneIn(4), p.keeps()
	for from := e.from - e.from%sectorBytes; from < e.to; from += sectorBytes {
		if torn {
			kept = p.keeps()
		}
		if to := min(from+sectorBytes, e.size, end); kept {
			copy(result[from-start:to-start], e.page[from-start:])
			c.size = max(c.size, to)
		}
	}
	c.setPage(start, result)
	if p.oneIn(8) { // The size reached the disk before the data.
		c.size = max(c.size, e.to)
	}
}
