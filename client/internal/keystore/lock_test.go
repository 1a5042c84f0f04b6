package keystore

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/internal/sys/filelock"
)

// Changes that have waited for the lock file run together, and other processes stay out meanwhile.
func TestKeysOfManyMailboxesChangeAtOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "LOCK")
	var l storeLock
	var first, second *lockRound
	if err := new(store.Lock).With(path, func() error {
		first, second = l.joinRound(path), l.joinRound(path)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	<-first.begun
	first.members.Done()
	other, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if err := filelock.TryLock(other); first != second || !errors.Is(err, filelock.ErrLocked) {
		t.Fatalf("one round: %v; another process: %v", first == second, err)
	}
	second.members.Done()

	var changes [2]int // the race detector watches them
	var all sync.WaitGroup
	for i := range 50 {
		all.Go(func() { l.withMailbox(path, [16]byte{byte(i % 2)}, func() error { changes[i%2]++; return nil }) })
	}
	if all.Wait(); changes != [2]int{25, 25} {
		t.Errorf("%v changes", changes)
	}
	if l.withMailbox(filepath.Join(path, "none"), [16]byte{}, func() error { return nil }) == nil {
		t.Error("a change is made without the lock")
	}
}
