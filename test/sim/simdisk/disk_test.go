package simdisk_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/test/sim/simdisk"
)

func TestCapacity(t *testing.T) {
	d := simdisk.New()
	d.SetCapacity(3 * 4096)
	f, other := open(t, d, "/f"), open(t, d, "/other")
	wantFree := func(want int64) {
		t.Helper()
		if _, free := d.Space(); free != want {
			t.Errorf("%d bytes are free, want %d", free, want)
		}
	}
	check(t, other.Allocate(1))
	if err := f.Allocate(3 * 4096); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("allocating too much: %v", err)
	}
	wantFree(2 * 4096)
	if n, err := f.Write(make([]byte, 3*4096)); n != 2*4096 || !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("writing too much: %d, %v", n, err)
	}
	d.SetCapacity(0)
	check(t, writeAt(other, "into allocated space", 0))
	d.SetCapacity(3 * 4096)
	check(t, d.Remove("/f"))
	wantFree(0)
	check(t, f.Close())
	wantFree(2 * 4096)
	d.SetForeign(4096)
	d.Load(d.Clone())
	wantFree(4096)
	d.SetFree(100)
	wantFree(100)
	if total, _ := d.Space(); total != 3*4096 || d.Used() != 4096 || d.Refused() != 2 {
		t.Errorf("the disk has %d bytes, uses %d and has refused %d calls", total, d.Used(), d.Refused())
	}
}

func TestHook(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := simdisk.New()
		var calls []simdisk.Call
		var fault simdisk.Fault
		d.SetHook(func(c simdisk.Call) simdisk.Fault {
			calls = append(calls, c)
			return fault
		})
		f := open(t, d, "/f")
		check(t, sync(d, "/"), writeAt(f, "abcd", 0))
		if want := []simdisk.Call{{Op: simdisk.OpCreate, Path: "/f"}, {Op: simdisk.OpOpen, Path: "/"},
			{Op: simdisk.OpSyncDir, Path: "/"}, {Op: simdisk.OpClose, Path: "/"},
			{Op: simdisk.OpWrite, Path: "/f", Bytes: 4}}; !slices.Equal(calls, want) {
			t.Errorf("the hook saw %v", calls)
		}
		fault = simdisk.Fault{Err: syscall.EIO}
		for _, err := range []error{writeAt(f, "efgh", 0), f.Sync(), d.Remove("/f"), d.Rename("/f", "/g")} {
			if !errors.Is(err, syscall.EIO) {
				t.Errorf("a failed call returned %v", err)
			}
		}
		fault = simdisk.Fault{Short: true}
		if n, err := f.Write([]byte("ijkl")); n != 2 || !errors.Is(err, io.ErrShortWrite) {
			t.Errorf("a short write returned %d, %v", n, err)
		}
		if live, synced := read(d, "/f"), read(d.PowerCut(nil, 0), "/f"); live != "ijcd" || synced != "" {
			t.Errorf("the file contains %q, and %q is synced", live, synced)
		}

		fault = simdisk.Fault{Delay: time.Hour}
		start, done := time.Now(), make(chan error)
		go func() { done <- f.Sync() }()
		time.Sleep(time.Minute)
		if synced := read(d.PowerCut(nil, 0), "/f"); synced != "" {
			t.Errorf("%q is synced before the slow sync has returned", synced)
		}
		check(t, <-done)
		if synced := read(d.PowerCut(nil, 0), "/f"); synced != "ijcd" || time.Since(start) != time.Hour {
			t.Errorf("%q is synced after %v", synced, time.Since(start))
		}
	})
}

func TestLockWaitsInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, start := simdisk.New(), time.Now()
		first, second, third := open(t, d, "/f"), open(t, d, "/f"), open(t, d, "/f")
		check(t, first.Lock(true))
		time.AfterFunc(time.Hour, func() { first.Close() })
		if check(t, second.Lock(true)); time.Since(start) != time.Hour {
			t.Errorf("the lock was taken after %v", time.Since(start))
		}
		time.AfterFunc(time.Hour, func() { d.Load(d.Clone()) })
		if err := third.Lock(true); !errors.Is(err, simdisk.ErrStale) {
			t.Errorf("waiting through a restart: %v", err)
		}
	})
}

// Nodes notice a renewed certificate by its modification time.
func TestEveryWriteChangesTheModificationTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, last := simdisk.New(), time.Now().Add(-time.Nanosecond)
		for range 3 {
			check(t, d.WriteFile("/f", []byte("x"), 0o600))
			info, err := d.Stat("/f")
			if check(t, err); !info.ModTime().After(last) || time.Until(info.ModTime()) > time.Microsecond {
				t.Errorf("at %v, the time changed from %v to %v", time.Now(), last, info.ModTime())
			}
			last = info.ModTime()
		}
	})
}

func TestImport(t *testing.T) {
	dir := t.TempDir()
	check(t, os.MkdirAll(filepath.Join(dir, "a", "empty"), 0o750),
		os.WriteFile(filepath.Join(dir, "a", "key"), []byte("secret"), 0o640))
	d := simdisk.New()
	check(t, d.Import(dir))
	defer d.Mount(dir)()
	d.Load(d.PowerCut(nil, 0))
	if got, want := describe(t, files.DirFS(dir)), describe(t, os.DirFS(dir)); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	d.Load(simdisk.New())
	if entries, err := files.ReadDir(dir); len(entries) != 0 || err != nil {
		t.Errorf("the mount point of a wiped disk has %v, %v", entries, err)
	}
}

// Writes, syncs and power cuts do not copy the rest of a file, and allocated space needs no memory.
func TestMemoryFollowsTheBytesWritten(t *testing.T) {
	d := simdisk.New()
	check(t, d.Put("/f", make([]byte, 16<<20), 0o600))
	f := open(t, d, "/f")
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	check(t, f.Allocate(1<<30))
	for i := range int64(100) {
		check(t, writeAt(f, "x", i<<10), f.Sync())
	}
	d.Load(d.PowerCut(seeded(1), 50))
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 1<<20 {
		t.Errorf("allocated %d bytes", allocated)
	}
}
