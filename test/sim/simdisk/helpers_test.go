package simdisk_test

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/test/sim/simdisk"
)

func check(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func seeded(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 0)) }

// open opens a file for reading and writing, and creates it if necessary.
func open(t testing.TB, d *simdisk.Disk, path string) files.SimulatedFile {
	t.Helper()
	f, err := d.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	check(t, err)
	return f
}

func writeAt(f files.File, text string, off int64) error {
	_, err := f.WriteAt([]byte(text), off)
	return err
}

// sync syncs a file or directory.
func sync(d *simdisk.Disk, path string) error {
	f, err := d.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// read returns the contents of a file, or "missing".
func read(d *simdisk.Disk, path string) string {
	b, err := d.ReadFile(path)
	if err != nil {
		return "missing"
	}
	return string(b)
}

func summary(info fs.FileInfo) string {
	switch {
	case info == nil:
		return ""
	case info.IsDir():
		return fmt.Sprint(info.Name(), " ", info.Mode())
	}
	return fmt.Sprint(info.Name(), " ", info.Mode(), " ", info.Size())
}

// describe lists a tree with the modes, sizes and checksums of its files.
func describe(t testing.TB, tree fs.FS) string {
	t.Helper()
	var all strings.Builder
	check(t, fs.WalkDir(tree, ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil || path == "." {
			return err
		}
		info, err := e.Info()
		b, _ := fs.ReadFile(tree, path)
		fmt.Fprintf(&all, "%s: %s %08x\n", path, summary(info), crc32.ChecksumIEEE(b))
		return err
	}))
	return all.String()
}
