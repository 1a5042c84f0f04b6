package node

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// A crash while an abandoned snapshot is removed must not leave it on the disk until the next snapshot transfer.
func TestOpenRemovesAnEndedSeed(t *testing.T) {
	o := loneOptions(t)
	ended := filepath.Join(o.DataDir, "seed.done")
	if err := os.MkdirAll(filepath.Join(ended, "keys"), 0o700); err != nil {
		t.Fatal(err)
	}
	n, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close(context.Background(), false)
	if _, err := os.Stat(ended); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%s still exists: %v", ended, err)
	}
}
