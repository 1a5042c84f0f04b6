package durable

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

func TestFilesAreReplacedWhole(t *testing.T) {
	writers := map[string]func(string, []byte) error{"Replace": Replace, "ReplaceAlone": ReplaceAlone}
	for name, write := range writers {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "f")
			for _, text := range []string{"the first, which is longer", "the second"} {
				if err := write(path, []byte(text)); err != nil {
					t.Fatal(err)
				}
				if got, err := os.ReadFile(path); err != nil || string(got) != text {
					t.Errorf("read %q, %v, want %q", got, err, text)
				}
			}
			if files, _ := os.ReadDir(filepath.Dir(path)); len(files) != 1 {
				t.Errorf("%d files are there, want 1", len(files))
			}
		})
	}
}

func TestWhatADeadProcessLeftIsRemoved(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	leave := func() {
		t.Helper()
		if err := os.WriteFile(unfinished(path), []byte("half of a key"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, change := range map[string]func() error{
		"writing":  func() error { return ReplaceAlone(path, []byte("whole")) },
		"removing": func() error { return RemoveAlone(path) },
	} {
		leave()
		if err := change(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := os.Stat(unfinished(path)); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("after %s it is still there: %v", name, err)
		}
	}
}

func TestNewFileReplacesNone(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	if err := Create(path, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Create(path, []byte("new"), 0o600); !errors.Is(err, os.ErrExist) {
		t.Errorf("the second: %v", err)
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != "old" {
		t.Errorf("read %q, %v", got, err)
	}
}

func TestMakeDir(t *testing.T) {
	top := t.TempDir()
	dir := filepath.Join(top, "a", "b", "c")
	for range 2 {
		if err := MakeDir(dir); err != nil {
			t.Fatal(err)
		}
	}
	if info, err := os.Stat(dir); err != nil || !info.IsDir() ||
		runtime.GOOS != "windows" && info.Mode().Perm() != 0o700 {
		t.Errorf("%v, %v", info, err)
	}
	file := filepath.Join(top, "file")
	if err := Create(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{file, filepath.Join(file, "a")} {
		if err := MakeDir(dir); err == nil {
			t.Errorf("%s: no error", dir)
		}
	}
}
