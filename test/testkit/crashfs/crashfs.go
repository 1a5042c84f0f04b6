// Package crashfs has file systems for the journal and the stores that simulate power cuts and failures. It is apart
// from package testkit because it needs Pebble, which the users of the client must not have to download.
package crashfs

import (
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"

	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage/diskfs"
	"github.com/sealmq/sealmq/test/sim/simdisk"
	"github.com/sealmq/sealmq/test/testkit"
)

type (
	// Op is a kind of call that an FS can be told to fail.
	Op = simdisk.Op
	// Fault is an injected failure of a call.
	Fault = simdisk.Fault
)

// The kinds of calls that tests of the journal and the stores name.
const (
	OpCreate  = simdisk.OpCreate
	OpOpen    = simdisk.OpOpen
	OpRemove  = simdisk.OpRemove
	OpSyncDir = simdisk.OpSyncDir
	OpRead    = simdisk.OpRead
	OpWrite   = simdisk.OpWrite
	OpSync    = simdisk.OpSync
	OpClose   = simdisk.OpClose
)

// FS gives the journal and Pebble a simulated disk without mounting it, so that a test can use many states of one
// disk at once, all under the same paths. Package simdisk describes what a power cut keeps.
type FS struct {
	disk   *simdisk.Disk
	hook   atomic.Pointer[func(op Op, name string) Fault]
	killed atomic.Bool
}

var _ journal.FS = (*FS)(nil)

// New returns an empty file system.
func New() *FS { return newOn(simdisk.New()) }

func newOn(disk *simdisk.Disk) *FS {
	c := &FS{disk: disk}
	disk.SetHook(c.ask)
	return c
}

// Disk returns the simulated disk, whose space a test can measure and limit.
func (c *FS) Disk() *simdisk.Disk { return c.disk }

// Hook sets a function that is called before every call and may make it fail. nil removes it.
func (c *FS) Hook(hook func(op Op, name string) Fault) { c.hook.Store(&hook) }

// ask consults the hook. For the journal, allocating a file is part of creating it.
func (c *FS) ask(call simdisk.Call) (fault Fault) {
	if hook := c.hook.Load(); hook != nil && *hook != nil && call.Op != simdisk.OpAllocate {
		fault = (*hook)(call.Op, call.Path)
	}
	if c.killed.Load() {
		return Fault{Err: ErrKilled}
	}
	return fault
}

// PowerCut returns a state that the file system could have after a power cut now: all synced data, and about
// unsyncedPercent of the rest. The original file system is unaffected.
func (c *FS) PowerCut(rng *rand.Rand, unsyncedPercent int) *FS {
	testkit.Tally(testkit.CutsInMemory)
	return newOn(c.disk.PowerCut(rng, unsyncedPercent))
}

// PowerCutDuring runs work and cuts the power just before a disk-changing call, chosen at random from the first calls
// of them. If work makes fewer such calls, the cut comes after work. It returns the resulting file system, with a
// random part of the unsynced data. note is called just before the cut. PowerCutDuring replaces the hook.
func (c *FS) PowerCutDuring(work, note func(), rng *rand.Rand, calls int) (left *FS) {
	at, percent, cutRng := 1+rng.Int64N(int64(calls)), 25*rng.IntN(5), rand.New(rand.NewPCG(rng.Uint64(), 0))
	var made atomic.Int64
	var once sync.Once
	cut := func() {
		note()
		left = c.PowerCut(cutRng, percent)
	}
	c.Hook(func(op Op, _ string) Fault {
		if op.Changes() && made.Add(1) == at {
			once.Do(cut)
		}
		return Fault{}
	})
	work()
	c.Hook(nil)
	once.Do(cut)
	return left
}

// Kill simulates the death of the process that uses the file system, and returns the disk for the next process.
// Unsynced writes remain readable, and can still be lost at a power cut. All later calls on c fail.
func (c *FS) Kill() *FS {
	c.killed.Store(true)
	return newOn(c.disk.Clone())
}

// ErrKilled is the error of every call that a killed process makes.
var ErrKilled = errors.New("this process was killed")

// ReadFile returns a file's bytes. It does not call the hook.
func (c *FS) ReadFile(name string) ([]byte, error) { return c.disk.Clone().ReadFile(name) }

// WriteFile replaces a file and syncs it. It does not call the hook.
func (c *FS) WriteFile(name string, b []byte) error { return c.disk.Put(name, b, 0o600) }

// VFS returns the same disk for Pebble.
func (c *FS) VFS() *StoreFS { return &StoreFS{diskfs.On(c.disk), c} }

// Create implements journal.FS.
func (c *FS) Create(name string, sizeBytes int64) (journal.File, error) {
	f, err := c.disk.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		err = f.Allocate(sizeBytes)
	}
	return journalFileOf(f, err)
}

// Open implements journal.FS.
func (c *FS) Open(name string) (journal.File, error) {
	return journalFileOf(c.disk.OpenFile(name, os.O_RDONLY, 0))
}

// OpenWrite implements journal.FS.
func (c *FS) OpenWrite(name string) (journal.File, error) {
	return journalFileOf(c.disk.OpenFile(name, os.O_RDWR, 0))
}

// Rename implements journal.FS.
func (c *FS) Rename(from, to string) error { return c.disk.Rename(from, to) }

// Remove implements journal.FS.
func (c *FS) Remove(name string) error { return c.disk.Remove(name) }

// List implements journal.FS.
func (c *FS) List(dir string) ([]string, error) { return c.VFS().List(dir) }

// MkdirAll implements journal.FS.
func (c *FS) MkdirAll(dir string) error { return c.disk.MkdirAll(dir, 0o700) }

// SyncDir implements journal.FS.
func (c *FS) SyncDir(dir string) error {
	d, err := c.disk.OpenFile(dir, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

type journalFile struct{ files.File }

func journalFileOf(f files.File, err error) (journal.File, error) {
	if err != nil {
		return nil, err
	}
	return journalFile{f}, nil
}

// WriteAt returns no error for a short write, unless the fault names one. The journal must notice it anyway.
func (f journalFile) WriteAt(b []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(b, off)
	if errors.Is(err, io.ErrShortWrite) {
		err = nil
	}
	return n, err
}

func (f journalFile) SyncData() error { return f.Sync() }

func (f journalFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}
