package world

import (
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/sealmq/sealmq/test/sim/simdisk"
)

const (
	diskBytes = 256 << 20
	pageBytes = 4096
	// An fsync of the journal takes between minSync and maxSync on a healthy disk. Other calls take no time, because
	// Pebble makes some of them under a mutex.
	minSync, maxSync = 200 * time.Microsecond, 3 * time.Millisecond
)

// Part is a kind of file in a data directory.
type Part struct {
	Name   string
	prefix string // of the path below the data directory
	cut    Event
}

func newPart(name, prefix string, declare func(string) Event) *Part {
	return &Part{name, prefix, declare("power cut while writing " + name)}
}

// The parts of a data directory.
var (
	Mark    = newPart("the durability mark", "journal/mark", Declare)
	Journal = newPart("the journal", "journal", Declare)
	State   = newPart("state/", "state", Declare)
	Bodies  = newPart("bodies/", "bodies", Declare)
	Keys    = newPart("keys/", "keys", Declare)
	Seed    = newPart("seed/", "seed", Declare)
	Rings   = newPart("RINGS", "RINGS", Declare)
	Erased  = newPart("ERASED", "ERASED", Declare)
	Peers   = newPart("PEERS", "PEERS", DeclareRare)
	other   = newPart("another file", "", DeclareRare)

	parts = []*Part{Mark, Journal, State, Bodies, Keys, Seed, Rings, Erased, Peers, other}
)

// diskFaults is the state of the faults of a node's disk.
type diskFaults struct {
	slowBy       time.Duration
	hangs        bool
	full         bool // other programs have taken all space but freeBytes
	freeBytes    int64
	failIn       int   // the change with this number fails, counting from 1; 0 if none does
	lastReplaced *Part // the part that a sync of the data directory itself completes
}

var (
	slowSync    = Declare("disk: slow fsync")
	failedWrite = Declare("disk: write failed with EIO")
	hitNoSpace  = Declare("disk: write failed with ENOSPC")
	relocated   = Declare("bodies relocated or fetched into bodies/")
)

// beforeDiskCall is the hook of the node's disk.
func (n *Node) beforeDiskCall(c simdisk.Call) (fault simdisk.Fault) {
	path, inData := strings.CutPrefix(c.Path[len(n.Dir):], "/data")
	if !inData || !c.Op.Changes() {
		return fault
	}
	n.mu.Lock()
	p := n.process
	if p == nil || p.alive.Err() != nil {
		n.mu.Unlock()
		return fault
	}
	part, starting := n.partOf(path), p.broker == nil
	slowBy, delay := n.faults.slowBy, minSync+time.Duration(n.rng.Int64N(int64(maxSync-minSync)))
	fails := false
	if !mustSucceed(c, part, starting) {
		fails, n.faults.failIn = n.faults.failIn == 1, max(n.faults.failIn-1, 0)
	} else if _, free := n.disk.Space(); free < int64(c.Bytes)+pageBytes {
		n.disk.SetFree(int64(c.Bytes) + pageBytes)
	}
	n.mu.Unlock()

	w := n.world
	w.springAmbushes(n, part, starting)
	switch {
	case fails:
		w.Logf("%s: %s of data%s fails", n.Name, c.Op, path)
		w.Count(failedWrite)
		p.diskFailed.Store(true)
		fault.Err = syscall.EIO
	case c.Op == simdisk.OpSync && (part == Journal || part == Mark):
		p.syncing.Add(1)
		defer p.syncing.Add(-1)
		n.awaitDisk(p)
		if Sleep(p.alive, delay+slowBy) && slowBy > 0 {
			w.Count(slowSync)
		}
	case c.Op == simdisk.OpSync && part == Bodies && strings.HasSuffix(path, ".sst"):
		w.Count(relocated)
	}
	return fault
}

// mustSucceed reports whether a call updates the manifest or the options of a store, or creates its log while it opens.
// After such a call has failed, some goroutines of Pebble end only with their process, which a simulation cannot end.
// The tests of package storage cover those failures. A manifest that was re-encrypted stays open under its temporary
// name.
func mustSucceed(c simdisk.Call, part *Part, starting bool) bool {
	named := func(text string) bool { return strings.Contains(filepath.Base(c.Path), text) }
	return (part == State || part == Bodies || part == Keys || part == Seed) &&
		(c.Op == simdisk.OpSyncDir || starting && named(".log") ||
			slices.ContainsFunc([]string{"MANIFEST", "marker", "dbtmp", "resealing"}, named))
}

// partOf returns the part that a path below the data directory belongs to. It must be called with the mutex held.
func (n *Node) partOf(path string) (part *Part) {
	if path == "" && n.faults.lastReplaced != nil {
		return n.faults.lastReplaced
	}
	path = strings.TrimLeft(path, "/.") // The name of a temporary file starts with a dot.
	for _, part = range parts {
		if strings.HasPrefix(path, part.prefix) {
			break
		}
	}
	if part == Seed || !strings.Contains(path, "/") && part.prefix == strings.ToUpper(part.prefix) {
		n.faults.lastReplaced = part
	}
	return part
}

// afterPowerCut returns what the disk holds if the power fails now. It must be called with the mutex held.
func (n *Node) afterPowerCut() *simdisk.Disk {
	keptPercents := []int{0, 0, 25, 50, 75, 100}
	return n.disk.PowerCut(n.rng, keptPercents[n.rng.IntN(len(keptPercents))])
}

// Used returns the size of all files on the node's disk.
func (n *Node) Used() int64 { return n.disk.Used() }

// SlowDisk makes each fsync of the journal take longer, until restore is called.
func (n *Node) SlowDisk(by time.Duration) (restore func()) {
	add := func(d time.Duration) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.faults.slowBy += d
	}
	add(by)
	end := n.world.noteSlowCommits(by)
	return func() {
		add(-by)
		end()
	}
}

// FailDisk makes the nth next change of the disk fail with an I/O error, unless restore is called first. If the
// error has killed the process, restore waits until the disk is in the state that the process left. A file that the
// operator wrote before then would be lost.
func (n *Node) FailDisk(nth int) (restore func()) {
	set := func(nth int) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.faults.failIn = nth
	}
	set(nth)
	return func() {
		set(0)
		n.mu.Lock()
		defer n.mu.Unlock()
		wait(n.world.ctx, &n.changed, func() bool { return n.process == nil || n.process.left == nil })
	}
}

// FillDisk lets other programs take all space but freeBytes. They do so again after each exit of the node.
func (n *Node) FillDisk(freeBytes int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.faults.full, n.faults.freeBytes = true, freeBytes
	if n.process != nil {
		n.process.diskFailed.Store(true)
	}
	n.applySpace()
}

// FreeDisk gives back the space that FillDisk has taken.
func (n *Node) FreeDisk() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.faults.full = false
	n.applySpace()
}

// ShrinkDisk gives the disk a size, of which other programs leave freeBytes, until restore is called. Unlike
// [Node.FillDisk], it excuses no failure of the node. The node must keep running meanwhile.
func (n *Node) ShrinkDisk(totalBytes, freeBytes int64) (restore func()) {
	n.disk.SetCapacity(totalBytes)
	n.disk.SetFree(freeBytes)
	return func() {
		n.disk.SetCapacity(diskBytes)
		n.FreeDisk()
	}
}

// applySpace tells the disk how much space other programs take. A dead process gets all the space, so that it can be
// closed. applySpace must be called with the mutex held.
func (n *Node) applySpace() {
	if n.faults.full && (n.process == nil || n.process.alive.Err() == nil) {
		n.disk.SetFree(n.faults.freeBytes)
	} else {
		n.disk.SetFree(diskBytes)
	}
}
