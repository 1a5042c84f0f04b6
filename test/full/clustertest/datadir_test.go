package clustertest

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/sys/files"
	. "github.com/sealmq/sealmq/test/fixture"
)

func configError() any { return new(*broker.ConfigError) }
func keyError() any    { return new(*broker.KeyError) }

// TestOpenRefusesOptions checks that Open refuses options that are wrong in themselves or do not fit the data
// directory.
func TestOpenRefusesOptions(t *testing.T) {
	c, right := Stopped(t)
	// A node that has run for long enough has saved the cluster's list of nodes, which then overrides its members.
	if err := os.RemoveAll(filepath.Join(right.DataDir, "LAYOUT")); err != nil {
		t.Fatal(err)
	}
	otherKey := filepath.Join(TempDir(t), "root.key")
	if err := atrest.NewKeyFile(otherKey); err != nil {
		t.Fatal(err)
	}
	link := filepath.Join(TempDir(t), "link")
	if err := os.Symlink(right.DataDir, link); err != nil {
		t.Skip(err)
	}
	none, empty := filepath.Join(TempDir(t), "none"), TempDir(t)
	for _, x := range []struct {
		name    string
		change  func(*broker.Options)
		as      any
		mention string
	}{
		{"another cluster", func(o *broker.Options) { o.Cluster[0]++ }, configError(), "client.cert"},
		{"another number of groups", func(o *broker.Options) { o.Groups = 2 }, DataError(), "1 groups"},
		{"another root key", func(o *broker.Options) { o.RootKey = otherKey }, keyError(), otherKey},
		{"a root key that is not there", func(o *broker.Options) { o.RootKey = none }, keyError(), none},
		{"no root key", func(o *broker.Options) { o.RootKey = "" }, configError(), "root_key"},
		{"a root key inside", func(o *broker.Options) { o.RootKey = filepath.Join(o.DataDir, "k") }, configError(),
			"root_key"},
		{"the same by a link", func(o *broker.Options) { o.RootKey = filepath.Join(link, "k") }, configError(),
			"root_key"},
		{"a directory that is not there", func(o *broker.Options) { o.DataDir = none }, DataError(), "sealmq init"},
		{"an empty directory", func(o *broker.Options) { o.DataDir = empty }, DataError(), "sealmq init"},
		{"a member twice", func(o *broker.Options) { o.Members = append(o.Members, o.Members[0]) }, configError(),
			"twice"},
		{"a member without address", func(o *broker.Options) { o.Members[0].Peer = "" }, configError(),
			"cluster.members"},
		{"other members", func(o *broker.Options) {
			o.Members = append(o.Members, broker.Member{Node: "n2", Peer: "127.0.0.1:1", Client: "127.0.0.1:2"})
		}, configError(), "cluster.members"},
		{"not a member", func(o *broker.Options) { o.Node = "n9" }, configError(), "n9"},
		{"too little memory", func(o *broker.Options) { o.MemoryBytes = 1 }, configError(), "limits.memory"},
		{"a body of nothing", func(o *broker.Options) { o.BodyBytes = -1 }, configError(), "limits.body"},
		{"a short timeout", func(o *broker.Options) { o.RaftTimeout = 1 }, configError(), "raft.timeout"},
		{"a short segment", func(o *broker.Options) { o.JournalSegmentBytes = 1 }, configError(), "journal.segment"},
		{"another listener's certificate", func(o *broker.Options) { o.Client.TLS = o.Peer.TLS }, configError(),
			"client.cert"},
		{"a port that is taken", func(o *broker.Options) { o.Client.Address = Occupied(t) }, configError(),
			"is in use by another program"},
	} {
		t.Run(x.name, func(t *testing.T) {
			o := right
			o.Members = slices.Clone(o.Members)
			x.change(&o)
			c.RefusesToStart(t, o, x.as, x.mention)
		})
	}
	before := Fingerprint(t, c.Dir)
	if r, err := broker.Rehearse(withPorts(right)); err != nil || r.Running || Fingerprint(t, c.Dir) != before {
		t.Errorf("a rehearsal with the right options fails, or changes something: %+v, %v", r, err)
	}
	// With the right options the node starts, but only once.
	if err := c.Start("n1"); err != nil {
		t.Fatal(err)
	}
	_, err := broker.Open(t.Context(), withPorts(right))
	if !errors.Is(err, broker.ErrInUse) || !strings.Contains(err.Error(), right.DataDir) {
		t.Errorf("a second process: %v", err)
	}
}

// TestOpenRefusesData checks that Open refuses data that is another node's, damaged or missing.
func TestOpenRefusesData(t *testing.T) {
	c, right := Stopped(t)
	data := right.DataDir
	change := func(name string, to func([]byte) []byte) func(t *testing.T) {
		return func(t *testing.T) {
			path := filepath.Join(data, name)
			b, err := files.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			Write(t, path, to(append([]byte(nil), b...)))
			t.Cleanup(func() { Write(t, path, b) })
		}
	}
	flip := func(b []byte) []byte { b[len(b)/2] ^= 1; return b }
	move := func(name string) func(t *testing.T) {
		return func(t *testing.T) {
			path := filepath.Join(data, name)
			if err := files.Rename(path, path+".away"); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { files.Rename(path+".away", path) })
		}
	}
	open := func(path string) func(t *testing.T) {
		return func(t *testing.T) {
			if runtime.GOOS == "windows" {
				t.Skip("modes mean nothing here")
			}
			os.Chmod(path, 0o644)
			t.Cleanup(func() { os.Chmod(path, 0o600) })
		}
	}
	other := right
	other.Node, other.Members = "n2", []broker.Member{right.Members[0]}
	other.Members[0].Node = "n2"
	for _, x := range []struct {
		name    string
		o       broker.Options
		damage  func(t *testing.T)
		as      any
		mention string
	}{
		{"another node's", other, func(t *testing.T) {
			Reissue(t, c, "client", "n2", right.Client.TLS)
			Reissue(t, c, "peer", "n2", right.Peer.TLS)
		}, DataError(), `node "n1"`},
		{"a root key that others may read", right, open(right.RootKey), keyError(), right.RootKey},
		{"a private key that others may read", right, open(right.Client.TLS.Key), configError(), "client"},
		{"NODE flipped", right, change("NODE", flip), DataError(), "NODE"},
		{"NODE cut", right, change("NODE", func(b []byte) []byte { return b[:len(b)-1] }), DataError(), "NODE"},
		{"NODE empty", right, change("NODE", func([]byte) []byte { return nil }), DataError(), "NODE"},
		{"no NODE", right, move("NODE"), DataError(), "NODE: is missing"},
		{"a store away", right, move("bodies"), DataError(), "bodies"},
		{"all stores away", right, func(t *testing.T) {
			for _, store := range []string{"state", "bodies", "keys"} {
				move(store)(t)
			}
		}, DataError(), "damaged stores"},
		{"the journal away", right, move("journal"), DataError(), "journal"},
		{"RINGS of zeros", right, change("RINGS", func(b []byte) []byte { clear(b); return b }), DataError(), "RINGS"},
		{"RINGS cut", right, change("RINGS", func(b []byte) []byte { return b[:20] }), DataError(), "RINGS"},
		{"no RINGS", right, move("RINGS"), DataError(), "RINGS"},
	} {
		t.Run(x.name, func(t *testing.T) {
			x.damage(t)
			c.RefusesToStart(t, x.o, x.as, x.mention)
		})
	}
	if err := c.Start("n1"); err != nil {
		t.Fatal(err)
	}
}

// withPorts lets the system choose the ports.
func withPorts(o broker.Options) broker.Options {
	o.Client.Address, o.Peer.Address = "127.0.0.1:0", "127.0.0.1:0"
	return o
}

// TestDamagedStoreIsRefused checks that a node does not start if any file of a store, or the part of the journal before
// its mark, is damaged.
func TestDamagedStoreIsRefused(t *testing.T) { Simulate(t, testDamagedStoreIsRefused) }

func testDamagedStoreIsRefused(t *testing.T) {
	c := StartCluster(t, 1, 1, nil)
	box := c.Owned(t, "damage", "damage.box")
	NewSender(box).Put(c.Leading(t, "damage", "damage.box"), 100)
	if err := c.Stop(); err != nil {
		t.Fatal(err)
	}
	data := c.Nodes["n1"].DataDir
	for _, pattern := range []string{"journal/mark", "journal/*.seg", "state/MANIFEST-*", "keys/MANIFEST-*",
		"bodies/MANIFEST-*", "bodies/OPTIONS-*", "keys/OPTIONS-*", "state/marker.manifest.*", "state/*.sst",
		"keys/*.sst"} {
		paths, err := files.Glob(data, pattern)
		if err != nil || len(paths) == 0 {
			t.Fatalf("%s: %v, %v", pattern, paths, err)
		}
		path := paths[len(paths)-1]
		b, err := files.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		changed := append([]byte(nil), b...)
		for i := range changed {
			changed[i] ^= 0x55 // every byte, because the mark has two slots
		}
		Write(t, path, changed)
		c.RefusesToStart(t, c.Nodes["n1"], DataError(), data)
		if t.Failed() {
			t.Fatalf("%s was damaged", path)
		}
		Write(t, path, b)
	}
	if err := c.Start("n1"); err != nil {
		t.Error(err)
	}
}
