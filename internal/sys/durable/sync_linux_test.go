package durable

import (
	"errors"
	"io/fs"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// TestSyncsDirectory writes into a directory that can be written but not read. Files can be made there, but the
// directory cannot be opened to be synced. So a call that reports success has not synced it.
func TestSyncsDirectory(t *testing.T) {
	const nobody = 65534
	dir := t.TempDir()
	t.Chdir(dir) // a relative path needs no rights to the directories above
	if err := os.WriteFile("from", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	root := os.Geteuid() == 0
	if root {
		if err := errors.Join(os.Chown(dir, nobody, -1), os.Chown("from", nobody, -1)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Chmod(dir, 0o300); err != nil {
		t.Fatal(err)
	}
	defer os.Chmod(dir, 0o700)
	if root { // root may read everything, so this thread gives up that right
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		if _, err := unix.SetfsuidRetUid(nobody); err != nil {
			t.Fatal(err)
		}
		defer unix.SetfsuidRetUid(0)
	}
	for name, write := range map[string]func() error{
		"Create":  func() error { return Create("created", nil, 0o600) },
		"Replace": func() error { return Replace("replaced", nil) },
		"Rename":  func() error { return Rename("from", "to") },
	} {
		if err := write(); !errors.Is(err, fs.ErrPermission) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := os.Stat("to"); err != nil {
		t.Errorf("nothing could be written there at all: %v", err)
	}
}
