// Package simdisk is a disk in memory that can lose power, fill up, fail and be slow. Once it is mounted, package files
// routes the calls of production code to it.
//
// A write or sync costs time in proportion to the bytes written. Pages are immutable and shared, so a copy of a disk
// costs one pointer for each page. The result of a power cut depends only on the calls made and on the random source.
//
// # What a power cut keeps
//
// Syncing a file makes its contents and size durable. Syncing a directory makes the creations, renames and removals in
// it durable. Syncing a file does not make its name durable. Of everything else, a power cut keeps a random part:
//
//   - Each unsynced write of a page is kept, lost, or torn at the boundaries of 512-byte sectors, independently of
//     other writes. A sector therefore holds any of the versions that it has had since the last sync.
//   - A file may have grown although the data is lost. The gap reads as zeros, never as the data of another file.
//   - A truncation is kept or lost. If it is lost, so are later writes beyond the new end.
//   - Each creation, link, rename and removal is kept or lost as a whole. The changes to one name stay in order.
//   - The removal of a file is kept only with all earlier changes to its directory. Pebble relies on this.
//   - The removal of a directory, and a rename from one directory to another, is kept only with all earlier changes to
//     all directories. Syncing such a change makes those durable as well.
//
// Contents behave as they may on ext4 and XFS. Names get fewer guarantees than these file systems give in their default
// modes, where one journal orders all changes to directories. SealMQ does not rely on that order, which POSIX does not
// promise.
//
// # What is not simulated
//
// There are no symbolic links, owners or sparse files, and permissions are recorded but not enforced. Modes and
// modification times are durable at once. Only the contents of files use space. Synced data never decays, and a failed
// sync leaves the data unsynced rather than dropping it.
package simdisk

import (
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/sealmq/sealmq/internal/sys/files"
)

// Disk is a simulated disk. It is addressed with the full paths that the product uses, and is safe for concurrent use.
type Disk struct {
	hook atomic.Pointer[func(Call) Fault]

	mu       sync.Mutex
	unlocked sync.Cond // signals that a file lock was released
	root     *inode
	unsynced []change // the changes to directories that are not durable, oldest first
	used     int64    // bytes in files
	capacity int64
	foreign  int64     // bytes that other programs use
	refused  int       // calls that failed for lack of space
	modified time.Time // the latest modification time
	mounted  []string  // the mount points
}

var _ files.Disk = (*Disk)(nil)

// New returns an empty disk of 1 TiB.
func New() *Disk {
	d := &Disk{root: newInode(dirMode), capacity: 1 << 40}
	d.unlocked.L = &d.mu
	return d
}

// SetCapacity sets the size of the disk, which may be less than is used. A file cannot grow beyond the free space, and
// the attempt fails with ENOSPC.
func (d *Disk) SetCapacity(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.capacity = bytes
}

// SetForeign sets how much space other programs use. It reduces the free space, but not the size of the disk.
func (d *Disk) SetForeign(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.foreign = bytes
}

// SetFree is like SetForeign, with the amount that leaves the given number of bytes free now, or as many as possible.
func (d *Disk) SetFree(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.foreign = max(0, d.capacity-d.used-bytes)
}

// Used returns the space that the files use, in whole pages. A removed file uses space until it is closed.
func (d *Disk) Used() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.used
}

// Refused returns the number of calls that have failed because the disk was full.
func (d *Disk) Refused() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.refused
}

// Space returns the size of the disk and its free space, in bytes.
func (d *Disk) Space() (total, free int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.capacity, d.free()
}

func (d *Disk) free() int64 { return max(0, d.capacity-d.foreign-d.used) }

// largestSize returns the size to which the free space allows a file to grow.
func (d *Disk) largestSize(n *inode) int64 {
	return wholePages(n.data.size) + d.free()/pageBytes*pageBytes
}

func (d *Disk) resize(n *inode, size int64) error {
	if size > d.largestSize(n) {
		d.refused++
		return syscall.ENOSPC
	}
	if size != n.data.size {
		d.used += wholePages(size) - wholePages(n.data.size)
		n.resize(size)
	}
	d.touch(n)
	return nil
}

// touch sets the modification time of an inode. No two changes get the same time, because in virtual time any amount of
// work can happen in one instant.
func (d *Disk) touch(n *inode) {
	if now := time.Now().Round(0); now.After(d.modified) {
		d.modified = now
	} else {
		d.modified = d.modified.Add(time.Nanosecond)
	}
	n.modified = d.modified
}

// reclaim frees the space of an inode if it has no name and is not open.
func (d *Disk) reclaim(n *inode) {
	if n.links == 0 && n.opened == 0 {
		d.used -= wholePages(n.data.size)
	}
}
