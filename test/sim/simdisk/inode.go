package simdisk

import (
	"bytes"
	"io/fs"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/internal/sys/files"
)

const (
	dirMode = fs.ModeDir | 0o700
	umask   = 0o022
)

// An inode is a file or a directory.
type inode struct {
	id       files.Inode
	mode     fs.FileMode
	modified time.Time
	links    int   // the number of its names
	opened   int   // the number of its open files
	locker   *file // the open file that holds its lock

	// A directory has entries, and those of them that are durable. Disk.unsynced leads from the latter to the former.
	entries, durableEntries map[string]*inode

	// A file has data, and the data that is durable. The edits lead from the latter to the former.
	data, durableData contents
	edits             []edit
}

// inodes counts the inodes of all disks, so that files on different disks are never the same file.
var inodes atomic.Uint64

func newInode(mode fs.FileMode) *inode {
	n := &inode{id: files.Inode(inodes.Add(1)), mode: mode &^ umask}
	if mode.IsDir() {
		n.entries, n.durableEntries = map[string]*inode{}, map[string]*inode{}
	}
	return n
}

func (n *inode) isDir() bool { return n.entries != nil }

// names returns the names in a directory in ascending order.
func (n *inode) names() []string { return slices.Sorted(maps.Keys(n.entries)) }

func (n *inode) chmod(mode fs.FileMode) { n.mode = n.mode.Type() | mode&^fs.ModeType }

// write stores b at an offset.
func (n *inode) write(b []byte, off int64) {
	for len(b) > 0 {
		e, copied := edit{page: &zeroPage, from: off}, pageBytes
		if off%pageBytes != 0 || !bytes.HasPrefix(b, zeroPage[:]) {
			e.page = new(page)
			if old := n.data.page(off); old != nil {
				*e.page = *old
			}
			copied = copy(e.page[off%pageBytes:], b)
		}
		b, off = b[copied:], off+int64(copied)
		e.to, e.size = off, max(off, n.data.size)
		n.data.apply(e)
		// An edit that continues the previous one in its page replaces it, so that small appends do not pile up pages.
		if last := len(n.edits) - 1; last >= 0 && n.edits[last].page != nil && n.edits[last].to == e.from &&
			e.from%pageBytes != 0 {
			e.from, n.edits = n.edits[last].from, n.edits[:last]
		}
		n.edits = append(n.edits, e)
	}
}

func (n *inode) resize(size int64) {
	e := edit{from: n.data.size, size: size}
	n.data.apply(e)
	n.edits = append(n.edits, e)
}

// syncData makes the contents of a file durable.
func (n *inode) syncData() {
	for _, e := range n.edits {
		n.durableData.apply(e)
	}
	n.edits = nil
}

// copies maps inodes to their copies, so that copying preserves hard links.
type copies map[*inode]*inode

// of returns the copy of an inode and of everything below it. The copy is neither open nor locked.
func (c copies) of(n *inode) *inode {
	if n == nil || c[n] != nil {
		return c[n]
	}
	twin := &inode{id: n.id, mode: n.mode, modified: n.modified, links: n.links,
		data: n.data.clone(), durableData: n.durableData.clone(), edits: slices.Clone(n.edits)}
	c[n] = twin
	twin.entries, twin.durableEntries = c.ofEntries(n.entries), c.ofEntries(n.durableEntries)
	return twin
}

func (c copies) ofEntries(entries map[string]*inode) map[string]*inode {
	twins := maps.Clone(entries)
	for name, n := range entries {
		twins[name] = c.of(n)
	}
	return twins
}

// info is the result of a stat call.
type info struct {
	name     string
	id       files.Inode
	size     int64
	mode     fs.FileMode
	modified time.Time
}

func (n *inode) info(name string) fs.FileInfo {
	return &info{name, n.id, n.data.size, n.mode, n.modified}
}

func (i *info) Name() string       { return i.name }
func (i *info) Size() int64        { return i.size }
func (i *info) Mode() fs.FileMode  { return i.mode }
func (i *info) ModTime() time.Time { return i.modified }
func (i *info) IsDir() bool        { return i.mode.IsDir() }
func (i *info) Sys() any           { return i.id }
