//go:build unix

package filelock

import (
	"errors"
	"os"
	"syscall"
	"testing"
)

// Between fork and exec, a child has a copy of every descriptor.
func TestReleaseWhileAChildSharesTheFile(t *testing.T) {
	dir := t.TempDir()
	first, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	child, dupErr := syscall.Dup(int(first.Fd()))
	second, err := os.Open(dir)
	if err := errors.Join(dupErr, err, TryLock(first), Release(first)); err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(child)
	defer second.Close()
	if err := TryLock(second); err != nil {
		t.Error(err)
	}
}
