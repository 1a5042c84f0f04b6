package simdisk

import "slices"

// An entry is a name in a directory, whether or not it exists.
type entry struct {
	dir  *inode
	name string
}

func (e entry) inode() *inode { return e.dir.entries[e.name] }

// A change moves an inode from one entry to another atomically. A creation has no from, and a removal has no to.
type change struct {
	inode    *inode
	from, to entry
}

func (c change) touchesDir(dir *inode) bool { return c.from.dir == dir || c.to.dir == dir }

func (c change) touches(e entry) bool { return e.dir != nil && (c.from == e || c.to == e) }

// needs reports whether c can be durable only if an earlier change is. The package comment lists these rules.
func (c change) needs(earlier change) bool {
	switch removal := c.to.dir == nil; {
	case removal && !c.inode.isDir():
		return earlier.touchesDir(c.from.dir)
	case removal, c.from.dir != nil && c.from.dir != c.to.dir:
		return true
	}
	return earlier.touches(c.from) || earlier.touches(c.to)
}

// persist applies the change to the durable entries.
func (c change) persist() {
	if c.from.dir != nil {
		delete(c.from.dir.durableEntries, c.from.name)
	}
	if c.to.dir != nil {
		c.to.dir.durableEntries[c.to.name] = c.inode
	}
}

// apply makes a change visible. It is not durable yet.
func (d *Disk) apply(c change) {
	if c.to.dir != nil {
		if replaced := c.to.inode(); replaced != nil {
			replaced.links--
			d.reclaim(replaced)
		}
		c.to.dir.entries[c.to.name] = c.inode
		c.inode.links++
		d.touch(c.to.dir)
	}
	if c.from.dir != nil {
		delete(c.from.dir.entries, c.from.name)
		c.inode.links--
		d.reclaim(c.inode)
		d.touch(c.from.dir)
	}
	d.unsynced = append(d.unsynced, c)
}

// syncDir makes the changes to a directory durable, together with the changes that they need.
func (d *Disk) syncDir(dir *inode) {
	var due, rest []change // newest first
	for _, c := range slices.Backward(d.unsynced) {
		if c.touchesDir(dir) || slices.ContainsFunc(due, func(later change) bool { return later.needs(c) }) {
			due = append(due, c)
		} else {
			rest = append(rest, c)
		}
	}
	for _, c := range slices.Backward(due) {
		c.persist()
	}
	slices.Reverse(rest)
	d.unsynced = rest
}
