package filelock

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// A lock belongs to an open file. If the same path is opened again, that file gets the lock only when the first is
// closed.
func TestOneHolds(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	open := func() *os.File {
		f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
	first, second := open(), open()
	defer second.Close()
	if err := TryLock(first); err != nil {
		t.Fatal(err)
	}
	if err := TryLock(second); !errors.Is(err, ErrLocked) {
		t.Errorf("the second gets %v", err)
	}
	got := make(chan error)
	go func() { got <- Lock(second) }()
	first.Close()
	if err := <-got; err != nil {
		t.Errorf("after the first is closed the second gets %v", err)
	}
}
