package datadir

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/sys/durable"
)

// newConfig returns the configuration of a node in a cluster of two. Its data directory does not exist yet.
func newConfig(t *testing.T) Config {
	t.Helper()
	dir := t.TempDir()
	o := Config{
		Cluster: [16]byte{1}, Node: "n1", Groups: 1, JournalSegmentBytes: 64 << 10,
		Members: []membership.Member{{Node: "n1"}, {Node: "n2"}},
		DataDir: filepath.Join(dir, "data"), RootKey: filepath.Join(dir, "root.key"),
	}
	if err := atrest.NewKeyFile(o.RootKey); err != nil {
		t.Fatal(err)
	}
	return o
}

// createDir returns a locked data directory that has NODE, but no journal and no stores.
func createDir(t *testing.T) *Dir {
	t.Helper()
	o := newConfig(t)
	d, err := create(&o, o.Node)
	if err == nil {
		t.Cleanup(d.Close)
		err = d.writeNodeFile()
	}
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// TestDataOfAnother checks that a node refuses a directory of another cluster, another node or another version.
func TestDataOfAnother(t *testing.T) {
	created := createDir(t)
	created.Close()
	for says, change := range map[string]func(o *Config, node []byte){
		"":                   func(*Config, []byte) {},
		"belongs to cluster": func(o *Config, _ []byte) { o.Cluster[0]++ },
		"belongs to node":    func(o *Config, _ []byte) { o.Node = "n2" },
		"version 9":          func(_ *Config, node []byte) { node[0] = 9 },
	} {
		o, node := created.config, created.node.marshal()
		change(&o, node)
		sealed, err := created.Rings.Ring(atrest.RingMessages).SealRecord(nodeStore, nodeFile, node)
		if err = errors.Join(err, durable.Replace(filepath.Join(created.Path, nodeFile), sealed)); err != nil {
			t.Fatal(err)
		}
		d, err := Open(&o)
		if says == "" && err == nil {
			d.Close()
		} else if !errors.As(err, new(*nodeerr.DataError)) || !strings.Contains(err.Error(), says) {
			t.Errorf("%q: %v", says, err)
		}
	}
}

func TestOnlyOneProcessOpensADirectory(t *testing.T) {
	d := createDir(t)
	if _, err := Open(&d.config); !errors.Is(err, nodeerr.ErrInUse) || !InUse(d.Path) {
		t.Errorf("opening a directory that is in use: %v", err)
	}
}

func TestNoNodeStartsFromAnUnfinishedRestore(t *testing.T) {
	o := newConfig(t)
	interrupted, err := OpenForRestore(&o)
	if err != nil {
		t.Fatal(err)
	}
	interrupted.Close()
	if _, err := Open(&o); !errors.As(err, new(*nodeerr.DataError)) || !Restoring(o.DataDir) || Formatted(o.DataDir) {
		t.Fatalf("opening an unfinished restore: %v", err)
	}
	resumed, err := OpenForRestore(&o)
	if err != nil {
		t.Fatal(err)
	}
	err = resumed.FinishRestore()
	resumed.Close()
	if err != nil || resumed.node.bodies != interrupted.node.bodies {
		t.Fatalf("the second attempt does not continue the first: %v", err)
	}
	if _, err := read(&o); err != nil {
		t.Errorf("reading a finished restore: %v", err)
	}
}

// A snapshot may come from a node that has not erased everything yet.
func TestASnapshotRepeatsTheErasures(t *testing.T) {
	d := createDir(t)
	if err := d.WriteErased(5); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		change func() error
		want   uint64
	}{
		{func() error { return nil }, 5},
		{func() error { return d.Staging().Request(false) }, 0},
		{d.Staging().Remove, 0},
	} {
		err := step.change()
		if got, failed := d.ReadErased(); errors.Join(err, failed) != nil || got != step.want {
			t.Fatalf("erased through %d, want %d: %v, %v", got, step.want, err, failed)
		}
	}
}

func TestDestroyedKeysDoNotComeBack(t *testing.T) {
	d := createDir(t)
	if err := d.DestroyKeys(); err != nil {
		t.Fatal(err)
	}
	if err := d.History(func() bool { return false }).Write("1", nil); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("writing the history without keys returns %v", err)
	}
	if err := d.Rings.RotateAll(d.WriteRings); err == nil {
		t.Error("a late rotation writes the keys again")
	}
	if _, err := ReadRings(&d.config); err == nil {
		t.Error("the keys can still be read")
	}
}
