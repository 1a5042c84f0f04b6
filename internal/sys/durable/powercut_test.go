package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/test/sim/simdisk"
)

const missing = "(missing)"

var oldText, newText = strings.Repeat("old ", 1500), strings.Repeat("new ", 2500)

// writers are the functions that take the file at a path from one state to another.
var writers = []struct {
	name          string
	before, after string
	atomic        bool // no third state is ever visible
	write         func(path string) error
}{
	{"Create", missing, newText, false, func(path string) error { return Create(path, []byte(newText), 0o600) }},
	{"Replace", oldText, newText, true, func(path string) error { return Replace(path, []byte(newText)) }},
	{"Replace nothing", missing, newText, true, func(path string) error { return Replace(path, []byte(newText)) }},
	{"Renew", oldText, newText, true, func(path string) error { return Renew(path, []byte(newText)) }},
	{"ReplaceAlone", oldText, newText, true, func(path string) error { return ReplaceAlone(path, []byte(newText)) }},
	{"RemoveAlone", oldText, missing, true, RemoveAlone},
	{"CreateAll", missing, newText, false, func(path string) error {
		all := map[string][]byte{filepath.Base(path): []byte(newText)}
		for i := range syncAllFrom {
			all[strconv.Itoa(i)] = nil
		}
		return CreateAll(filepath.Dir(path), all)
	}},
}

// fileOnDisk returns a path on a new simulated disk at which the given text is durable.
func fileOnDisk(t *testing.T, text string) (string, *simdisk.Disk) {
	t.Helper()
	dir, disk := simdisk.TempDir(t)
	path := filepath.Join(dir, "file")
	if text != missing {
		if err := disk.Put(path, []byte(text), 0o640); err != nil {
			t.Fatal(err)
		}
	}
	return path, disk
}

func textOn(disk *simdisk.Disk, path string) string {
	b, err := disk.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return missing
	}
	return string(b)
}

// The power is cut before every call of a function and after its return. A function that is interrupted can be called
// again.
func TestPowerCutAtEveryCall(t *testing.T) {
	for _, w := range writers {
		t.Run(w.name, func(t *testing.T) {
			path, disk := fileOnDisk(t, w.before)
			var states []*simdisk.Disk
			disk.SetHook(func(simdisk.Call) simdisk.Fault {
				states = append(states, disk.Clone())
				return simdisk.Fault{}
			})
			if err := w.write(path); err != nil {
				t.Fatal(err)
			}
			disk.SetHook(nil)
			if got := textOn(disk.PowerCut(nil, 0), path); got != w.after {
				t.Errorf("a cut after the return leaves %.20q", got)
			}
			if !w.atomic {
				return
			}
			rng := rand.New(rand.NewPCG(1, 1))
			for i, state := range states {
				for range 50 {
					disk.Load(state.PowerCut(rng, 50))
					if got := textOn(disk, path); got != w.before && got != w.after {
						t.Fatalf("a cut before call %d leaves %d bytes: %.20q", i, len(got), got)
					}
					if err := w.write(path); err != nil || textOn(disk.PowerCut(nil, 0), path) != w.after {
						t.Fatalf("the repetition after a cut before call %d is not durable: %v", i, err)
					}
				}
			}
		})
	}
}

// Every call that changes the disk fails once. The function reports it and leaves neither a partial nor a temporary
// file.
func TestFailureAtEveryCall(t *testing.T) {
	for _, w := range writers {
		t.Run(w.name, func(t *testing.T) {
			for failing, failed := 1, "start"; failed != ""; failing++ {
				path, disk := fileOnDisk(t, w.before)
				calls := 0
				failed = ""
				disk.SetHook(func(c simdisk.Call) simdisk.Fault {
					if c.Op.Changes() {
						if calls++; calls == failing {
							failed = fmt.Sprint(c.Op, " ", c.Path)
							return simdisk.Fault{Err: syscall.EIO, Short: true}
						}
					}
					return simdisk.Fault{}
				})
				if err := w.write(path); errors.Is(err, syscall.EIO) != (failed != "") {
					t.Fatalf("after the failure of %q, the result is %v", failed, err)
				}
				if got := textOn(disk, path); got != w.before && got != w.after {
					t.Errorf("the failure of %q leaves %d bytes", failed, len(got))
				}
				entries, _ := files.ReadDir(filepath.Dir(path))
				entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return e.Name() == "file" })
				if failed != "" && len(entries) > 0 {
					t.Errorf("the failure of %q leaves %v", failed, entries)
				}
			}
		})
	}
}

func TestNewDirectoriesSurviveAPowerCut(t *testing.T) {
	dir, disk := simdisk.TempDir(t)
	one, other := filepath.Join(dir, "a", "b", "c"), filepath.Join(dir, "a", "d", "e")
	if err := errors.Join(MakeDir(one), MkdirAll(other, 0o700)); err != nil {
		t.Fatal(err)
	}
	for _, made := range []string{one, other} {
		if _, err := disk.PowerCut(nil, 0).Stat(made); err != nil {
			t.Error(err)
		}
	}
}
