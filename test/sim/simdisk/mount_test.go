package simdisk_test

import (
	"testing"

	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/test/sim/simdisk"
)

// A cluster registers the cleanup that stops its nodes when it starts. A node that joins later gets its directory after
// that, and needs it until it has stopped.
func TestLaterDirectoriesLastAsLongAsTheFirst(t *testing.T) {
	var first, later string
	t.Run("cluster", func(t *testing.T) {
		first, _ = simdisk.TempDir(t)
		t.Cleanup(func() {
			if !files.Simulated(first) || !files.Simulated(later) {
				t.Error("a disk is unmounted before the nodes have stopped")
			}
		})
		later, _ = simdisk.TempDir(t)
	})
	if files.Simulated(first) || files.Simulated(later) {
		t.Error("a disk is still mounted after its test")
	}
}
