package clustertest

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/local"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestFormatRefusesWhatIsThere(t *testing.T) {
	tree, err := local.Provision(local.Options{Dir: filepath.Join(TempDir(t), "tree"), Nodes: 1, Groups: 1})
	if err != nil {
		t.Fatal(err)
	}
	o := tree.Nodes[0].Options
	before := Fingerprint(t, tree.Dir)
	if err := broker.Format(o); !errors.As(err, new(*broker.DataError)) {
		t.Errorf("a formatted directory: %v", err)
	}
	if after := Fingerprint(t, tree.Dir); after != before {
		t.Error("something was changed")
	}
	o.DataDir = TempDir(t)
	Write(t, filepath.Join(o.DataDir, "something"), nil)
	if err := broker.Format(o); !errors.As(err, new(*broker.DataError)) {
		t.Errorf("a directory with something in it: %v", err)
	}
	// A directory that Format cannot finish is removed.
	o.DataDir, o.RootKey = filepath.Join(TempDir(t), "data"), "/none"
	if err := broker.Format(o); !errors.As(err, new(*broker.KeyError)) {
		t.Errorf("without a root key: %v", err)
	}
	if _, err := files.Stat(o.DataDir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the directory: %v", err)
	}
}

// TestOlderJournalIsRefused checks that a journal that ends before what a store has applied is noticed before anything
// is changed.
func TestOlderJournalIsRefused(t *testing.T) { Simulate(t, testOlderJournalIsRefused) }

func testOlderJournalIsRefused(t *testing.T) {
	c, o := Stopped(t)
	dir := filepath.Join(o.DataDir, "journal")
	yesterday := filepath.Join(TempDir(t), "journal")
	if err := CopyDir(yesterday, dir); err != nil {
		t.Fatal(err)
	}
	if err := c.Start("n1"); err != nil {
		t.Fatal(err)
	}
	box := c.Owned(t, "older", "older.box")
	NewSender(box).Put(c.Leading(t, "older", "older.box"), 10)
	if err := c.Stop(); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(files.RemoveAll(dir), CopyDir(dir, yesterday)); err != nil {
		t.Fatal(err)
	}
	c.RefusesToStart(t, o, DataError(), "has applied")
}
