// Package toolstest has the tests of package destination that mount a file system. make test-tools runs them.
package toolstest

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/test/testkit"
)

func TestFullDiskAndPowerCut(t *testing.T) {
	testkit.NeedRoot(t)
	testkit.NeedPrograms(t, "mkfs.ext4", "mount")
	ctx, disk := t.Context(), testkit.NewDisk(t, 8<<20)
	s, err := destination.Open(disk.Dir)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := s.Put(ctx, "a/large", make([]byte, 9<<20), time.Time{}); !errors.Is(err, destination.ErrFull) {
		t.Fatalf("an object that is larger than the disk: %v", err)
	}
	if left, err := os.ReadDir(filepath.Join(disk.Dir, ".unfinished")); err != nil || len(left) != 0 {
		t.Fatalf("the failed write left %v, %v", left, err)
	}
	if err := s.Put(ctx, "a/b/small", []byte("kept"), time.Time{}); err != nil {
		t.Fatal(err)
	}
	disk.CutPower()
	disk.Remount()
	if all, err := s.List(ctx, ""); err != nil || len(all) != 1 || all[0].Name != "a/b/small" {
		t.Fatalf("the directory has %v, %v", all, err)
	}
	if got, err := s.Get(ctx, "a/b/small", 4); string(got) != "kept" {
		t.Fatalf("got %q, %v", got, err)
	}
}
