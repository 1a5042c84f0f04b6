package files_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/test/sim/simdisk"
)

func TestInnermostMountWins(t *testing.T) {
	dir := t.TempDir()
	path := func(name string) string { return dir + filepath.FromSlash(name) }
	outer, inner := simdisk.New(), simdisk.New()
	unmountInner := inner.Mount(path("/a/n1"))
	defer outer.Mount(path("/a"))()
	for name, want := range map[string]files.Disk{
		"": nil, "/ab": nil, "/a/..": nil, "/a": outer, "/a/n10": outer, "/a/n1/../x": outer,
		"/a/n1": inner, "/a/n1/": inner, "/a//n1/x/y": inner,
	} {
		if files.DiskOf(path(name)) != want {
			t.Errorf("%q is on the wrong disk", name)
		}
	}
	for _, pair := range [][2]string{{"/a/x", "/a/n1/x"}, {"/x", "/a/x"}, {"/a/x", "/x"}} {
		from, to := path(pair[0]), path(pair[1])
		if !errors.Is(files.Rename(from, to), syscall.EXDEV) || !errors.Is(files.Link(from, to), syscall.EXDEV) {
			t.Errorf("renaming or linking %s to %s does not fail with EXDEV", pair[0], pair[1])
		}
	}
	if entries, err := os.ReadDir(dir); len(entries) != 0 || err != nil {
		t.Errorf("the real disk has %v, %v", entries, err)
	}
	unmountInner()
	if files.DiskOf(path("/a/n1")) != outer {
		t.Error("the inner disk is still mounted")
	}
}

func TestRealFilesAreNotWrapped(t *testing.T) {
	dir := t.TempDir()
	f, err := files.Create(filepath.Join(dir, "f"))
	if _, ok := f.(*os.File); !ok {
		t.Fatalf("got a %T, %v", f, err)
	}
	f.Close()
	if f, err := files.Open(filepath.Join(dir, "missing")); f != nil || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("opening a missing file: %#v, %v", f, err)
	}
}

func TestTreesOnBothKindsOfDisk(t *testing.T) {
	simulated, _ := simdisk.TempDir(t)
	for _, dir := range []string{t.TempDir(), simulated} {
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		made, err := files.MkdirTemp(dir, "a*z")
		check(err)
		f, err := files.CreateTemp(made, "b")
		check(err)
		check(f.Close())
		sub, name := filepath.Base(made), filepath.Base(f.Name())
		if sub[0] != 'a' || !strings.HasSuffix(sub, "z") || name[0] != 'b' {
			t.Errorf("the temporary file is %s", f.Name())
		}
		root, err := files.OpenRoot(made)
		check(err)
		check(errors.Join(root.Mkdir("d", 0o700), root.Rename(name, "d/f"), root.Close()))
		var walked []string
		check(files.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			walked = append(walked, path)
			return err
		}))
		want := []string{dir, made, filepath.Join(made, "d"), filepath.Join(made, "d", "f")}
		if !slices.Equal(walked, want) {
			t.Errorf("walked %q, want %q", walked, want)
		}
		_, noRoot := files.OpenRoot(f.Name())
		_, noTarget := files.EvalSymlinks(f.Name())
		if !errors.Is(noRoot, fs.ErrNotExist) || !errors.Is(noTarget, fs.ErrNotExist) {
			t.Errorf("using a missing path: %v, %v", noRoot, noTarget)
		}
	}
}
