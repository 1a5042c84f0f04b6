package crashfs_test

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/sealmq/sealmq/test/testkit/crashfs"
)

func TestPowerCutKeepsWhatWasSynced(t *testing.T) {
	c := crashfs.New()
	if err := c.MkdirAll("/d"); err != nil {
		t.Fatal(err)
	}
	if err := c.SyncDir("/"); err != nil {
		t.Fatal(err)
	}
	f, err := c.Create("/d/a", 8192)
	if err != nil {
		t.Fatal(err)
	}
	write := func(s string, off int64) {
		t.Helper()
		if n, err := f.WriteAt([]byte(s), off); n != len(s) || err != nil {
			t.Fatal(n, err)
		}
	}
	write("synced", 0)
	if err := f.SyncData(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.PowerCut(nil, 0).Open("/d/a"); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("a name that was not synced: %v", err)
	}
	if err := c.SyncDir("/d"); err != nil {
		t.Fatal(err)
	}
	write("later", 4096)

	rng := rand.New(rand.NewPCG(1, 2))
	kept, lost := 0, 0
	for range 50 {
		b, err := c.PowerCut(rng, 50).ReadFile("/d/a")
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.HasPrefix(b, []byte("synced")) || len(b) != 8192 {
			t.Fatalf("lost what was synced: %q", b[:6])
		}
		if bytes.HasPrefix(b[4096:], []byte("later")) {
			kept++
		} else {
			lost++
		}
	}
	if kept == 0 || lost == 0 {
		t.Errorf("of 50 cuts at 50 %% %d kept the unsynced block and %d lost it", kept, lost)
	}
}

func TestFaults(t *testing.T) {
	c := crashfs.New()
	f, err := c.Create("/a", 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Create("/a", 0); !errors.Is(err, fs.ErrExist) {
		t.Errorf("creating a file that is there: %v", err)
	}
	if _, err := c.OpenWrite("/b"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("opening a file that is not there: %v", err)
	}
	var fault crashfs.Fault
	c.Hook(func(op crashfs.Op, name string) crashfs.Fault {
		if op == crashfs.OpWrite && name == "/a" {
			return fault
		}
		return crashfs.Fault{}
	})
	fault = crashfs.Fault{Err: syscall.EIO}
	if n, err := f.WriteAt([]byte("abcd"), 0); n != 0 || !errors.Is(err, syscall.EIO) {
		t.Errorf("failed write: %d, %v", n, err)
	}
	fault = crashfs.Fault{Short: true}
	if n, err := f.WriteAt([]byte("abcd"), 0); n != 2 || err != nil {
		t.Errorf("short write: %d, %v", n, err)
	}
	if size, err := f.Size(); size != 2 || err != nil {
		t.Errorf("size after a short write: %d, %v", size, err)
	}
	fault = crashfs.Fault{}
	if n, err := f.WriteAt([]byte("abcd"), 0); n != 4 || err != nil {
		t.Errorf("write: %d, %v", n, err)
	}
}

func TestKillKeepsWhatWasNotSyncedUnsynced(t *testing.T) {
	c := crashfs.New()
	f, err := c.Create("/a", 4)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.SyncDir("/"); err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte("abcd"), 0); err != nil {
		t.Fatal(err)
	}
	next := c.Kill()
	if err := f.SyncData(); err == nil {
		t.Error("a killed process still syncs")
	}
	if err := f.Close(); err == nil {
		t.Error("a killed process still closes")
	}
	if b, err := next.ReadFile("/a"); string(b) != "abcd" || err != nil {
		t.Errorf("the next process reads %q, %v", b, err)
	}
	if b, err := next.PowerCut(nil, 0).ReadFile("/a"); len(b) != 0 || err != nil {
		t.Errorf("after a power cut %q, %v are there", b, err)
	}
}

// Pebble and the journal use the same disk, and the hook is asked about the calls of both.
func TestFaultsForPebble(t *testing.T) {
	c := crashfs.New()
	var fault crashfs.Fault
	c.Hook(func(op crashfs.Op, name string) crashfs.Fault {
		if op == crashfs.OpWrite && name == "/a" {
			return fault
		}
		return crashfs.Fault{}
	})
	f, err := c.VFS().Create("/a", "")
	if err != nil {
		t.Fatal(err)
	}
	fault = crashfs.Fault{Err: syscall.EIO}
	if n, err := f.Write([]byte("abcd")); n != 0 || !errors.Is(err, syscall.EIO) {
		t.Errorf("failed write: %d, %v", n, err)
	}
	fault = crashfs.Fault{Short: true}
	if n, err := f.Write([]byte("abcd")); n != 2 || !errors.Is(err, io.ErrShortWrite) {
		t.Errorf("short write: %d, %v", n, err)
	}
	if b, err := c.ReadFile("/a"); string(b) != "ab" || err != nil {
		t.Errorf("the journal's view is %q, %v", b, err)
	}
}

// The power is cut once: before one of the calls that change the disk, or after all of them.
func TestPowerCutDuring(t *testing.T) {
	var found [3]int
	for seed := range uint64(100) {
		c, made := crashfs.New(), 0
		c.PowerCutDuring(func() {
			for range 2 {
				if err := c.MkdirAll("/d"); err != nil {
					t.Fatal(err)
				}
				made++
			}
		}, func() { found[made]++ }, rand.New(rand.NewPCG(seed, 1)), 3)
	}
	if found[0] == 0 || found[1] == 0 || found[2] == 0 || found[0]+found[1]+found[2] != 100 {
		t.Errorf("%d cuts before the first call, %d before the second, and %d after it", found[0], found[1], found[2])
	}
}

// The power may go while a store takes the lock of its directory.
func TestPowerCutWhileLocking(t *testing.T) {
	files := crashfs.New()
	done := make(chan struct{})
	go func() {
		defer close(done)
		for range 2000 {
			files.PowerCut(rand.New(rand.NewPCG(1, 1)), 50)
		}
	}()
	for {
		lock, err := files.VFS().Lock("LOCK")
		if err == nil {
			err = lock.Close()
		}
		if err != nil {
			t.Fatal(err)
		}
		select {
		case <-done:
			return
		default:
		}
	}
}
