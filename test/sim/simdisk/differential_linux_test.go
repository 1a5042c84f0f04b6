package simdisk_test

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/sealmq/sealmq/internal/sys/filelock"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/test/sim/simdisk"
)

// Random calls have the same results on the real disk and on a simulated one.
func TestSameAsTheRealDisk(t *testing.T) {
	succeeded := map[string]bool{}
	for seed := range uint64(30) {
		dir, disk := simdisk.TempDir(t)
		real, simulated := newCaller(t.TempDir(), seed), newCaller(dir, seed)
		for i := range 400 {
			call, want, wantErr := real.call()
			_, got, gotErr := simulated.call()
			if got != want || cause(gotErr) != cause(wantErr) {
				t.Fatalf("seed %d, call %d, %s: got %.200q, %v; want %.200q, %v", seed, i, call, got, gotErr, want,
					wantErr)
			}
			succeeded[call] = succeeded[call] || gotErr == nil
		}
		if got, want := describe(t, files.DirFS(dir)), describe(t, files.DirFS(real.dir)); got != want {
			t.Fatalf("seed %d: got\n%s\nwant\n%s", seed, got, want)
		}
		real.close()
		simulated.close()
		if disk.Used() != disk.Clone().Used() {
			t.Errorf("seed %d: %d bytes are used, and the files have %d", seed, disk.Used(), disk.Clone().Used())
		}
	}
	for call, ok := range succeeded {
		if !ok {
			t.Errorf("%s never succeeded", call)
		}
	}
}

// A cut that keeps everything changes nothing, and neither does any cut after everything was synced. Any cut leaves a
// tree whose space is accounted for, and depends only on its seed.
func TestRandomHistories(t *testing.T) {
	for seed := range uint64(30) {
		dir, disk := simdisk.TempDir(t)
		c := newCaller(dir, seed)
		for range 400 {
			c.call()
		}
		c.close()
		before, live := disk.Clone(), describe(t, files.DirFS(dir))
		after := func(left *simdisk.Disk) string {
			disk.Load(left)
			return describe(t, files.DirFS(dir))
		}
		if got := after(before.PowerCut(nil, 100)); got != live {
			t.Fatalf("seed %d: a cut that keeps everything leaves\n%s\nof\n%s", seed, got, live)
		}
		one, other := after(before.PowerCut(seeded(seed), 70)), after(before.PowerCut(seeded(seed), 70))
		if one != other {
			t.Fatalf("seed %d: one cut leaves\n%s\nand its repetition\n%s", seed, one, other)
		}
		check(t, files.RemoveAll(dir))
		if disk.Used() != 0 {
			t.Errorf("seed %d: the emptied disk uses %d bytes", seed, disk.Used())
		}
		disk.Load(before)
		check(t, files.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error { return sync(disk, path) }))
		if got := after(disk.PowerCut(seeded(seed), 30)); got != live {
			t.Fatalf("seed %d: a cut after syncing leaves\n%s\nof\n%s", seed, got, live)
		}
	}
}

// cause returns the error number, or the error itself if it has none.
func cause(err error) error {
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return err
}

// A caller makes random calls in a directory. Callers with the same seed make the same calls.
type caller struct {
	dir  string
	rng  *rand.Rand
	open [4]files.File
}

func newCaller(dir string, seed uint64) *caller { return &caller{dir: dir, rng: seeded(seed)} }

func (c *caller) close() {
	for _, f := range c.open {
		if f != nil {
			f.Close()
		}
	}
}

func (c *caller) path() string {
	names := []string{"a", "b", "c", "d", "e", "d/a", "d/b", "d/e", "e/a", "d/e/a", "a/a"}
	return filepath.Join(c.dir, names[c.rng.IntN(len(names))])
}

// size favors the neighborhood of page boundaries.
func (c *caller) size() int64 {
	if c.rng.IntN(2) == 0 {
		return c.rng.Int64N(10000)
	}
	return max(0, 4096*c.rng.Int64N(4)+c.rng.Int64N(3)-1)
}

func (c *caller) bytes() []byte {
	b, next := make([]byte, c.size()), c.rng.Uint32()
	for i := range b {
		next = next*1664525 + 1013904223
		b[i] = byte(next>>24) | 1
	}
	return b
}

// call makes one call, and returns its name and results.
func (c *caller) call() (name, result string, err error) {
	slot := &c.open[c.rng.IntN(len(c.open))]
	if *slot != nil && c.rng.IntN(2) == 0 {
		return c.callFile(*slot)
	}
	switch path := c.path(); c.rng.IntN(16) {
	case 0:
		return "Mkdir", "", files.Mkdir(path, 0o700)
	case 1:
		return "MkdirAll", "", files.MkdirAll(filepath.Dir(path), 0o700)
	case 2:
		return "Remove", "", files.Remove(path)
	case 3:
		return "RemoveAll", "", files.RemoveAll(path)
	case 4, 5:
		return "Rename", "", files.Rename(path, c.path())
	case 6:
		return "Link", "", files.Link(path, c.path())
	case 7:
		return "Chmod", "", files.Chmod(path, 0o700|fs.FileMode(c.rng.IntN(0o100)))
	case 8:
		return "WriteFile", "", files.WriteFile(path, c.bytes(), 0o600)
	case 9:
		b, err := files.ReadFile(path)
		return "ReadFile", string(b), err
	case 10:
		entries, err := files.ReadDir(path)
		for _, e := range entries {
			result += fs.FormatDirEntry(e)
		}
		return "ReadDir", result, err
	case 11:
		one, err := files.Stat(path)
		other, _ := files.Lstat(c.path())
		return "Stat", fmt.Sprint(summary(one), files.SameFile(one, other)), err
	case 12:
		matches, err := files.Glob(filepath.Dir(path), "*/[ab]")
		for _, m := range matches {
			result += m[len(c.dir):]
		}
		return "Glob", result, err
	default:
		flags := []int{os.O_RDONLY, os.O_RDWR, os.O_RDWR | os.O_CREATE, os.O_RDWR | os.O_CREATE | os.O_EXCL,
			os.O_WRONLY | os.O_TRUNC, os.O_WRONLY | os.O_CREATE | os.O_APPEND}
		flag := flags[c.rng.IntN(len(flags))]
		f, err := files.OpenFile(path, flag, 0o600)
		if err == nil {
			if *slot != nil {
				(*slot).Close()
			}
			*slot = f
		}
		return "OpenFile", "", err
	}
}

func (c *caller) callFile(f files.File) (name, result string, err error) {
	info, err := f.Stat()
	choice, b, off := c.rng.IntN(16), c.bytes(), c.size()
	if err != nil || info.IsDir() && choice < 12 || len(b) == 0 { // These cases differ between real file systems.
		return "File.Stat", summary(info), err
	}
	switch choice {
	case 0, 1, 2:
		n, err := f.Write(b)
		return "Write", fmt.Sprint(n), err
	case 3, 4, 5:
		n, err := f.WriteAt(b, off)
		if err != nil { // Package os has an error of its own for a file in append mode.
			err = syscall.EBADF
		}
		return "WriteAt", fmt.Sprint(n), err
	case 6:
		n, err := f.Read(b)
		return "Read", string(b[:n]), err
	case 7, 8:
		n, err := f.ReadAt(b, off)
		return "ReadAt", string(b[:n]), err
	case 9:
		n, err := f.Seek(off-4096, []int{io.SeekStart, io.SeekCurrent, io.SeekEnd}[c.rng.IntN(3)])
		return "Seek", fmt.Sprint(n), err
	case 10, 11:
		return "Truncate", "", f.Truncate(off)
	case 12:
		return "TryLock", "", filelock.TryLock(f)
	case 13:
		return "Close", "", f.Close()
	}
	if files.Simulated(c.dir) { // A sync has no visible effect, and is slow on the real disk.
		err = f.Sync()
	}
	return "Sync", "", err
}
