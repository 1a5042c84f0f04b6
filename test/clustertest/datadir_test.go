package clustertest

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/testkit"
)

// fingerprint describes the files in a directory: their names, modes and contents.
func fingerprint(t *testing.T, dir string) string {
	t.Helper()
	var all []string
	err := files.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		sum := ""
		if d.Type().IsRegular() {
			b, err := files.ReadFile(path)
			if err != nil {
				return err
			}
			sum = fmt.Sprintf("%x", crc32.ChecksumIEEE(b))
		}
		all = append(all, fmt.Sprint(path, info.Mode(), info.Size(), sum))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(all)
	return strings.Join(all, "\n")
}

// refusesToStart opens a node that must not start. The error must have the type of as and contain mention, and no file
// may have changed.
func (c *cluster) refusesToStart(t *testing.T, o broker.Options, as any, mention string) {
	t.Helper()
	before := fingerprint(t, c.dir)
	if _, err := broker.Rehearse(o); !errors.As(err, as) || !strings.Contains(err.Error(), mention) {
		t.Errorf("a rehearsal says %v", err)
	}
	b, err := broker.Open(t.Context(), o)
	if err == nil {
		b.Close()
		t.Fatal("it starts")
	}
	if !errors.As(err, as) {
		t.Errorf("%T %v, not %T", err, err, as)
	}
	if !strings.Contains(err.Error(), mention) {
		t.Errorf("%v does not say %q", err, mention)
	}
	if after := fingerprint(t, c.dir); after != before {
		t.Errorf("something was changed:\n%s\n%s", before, after)
	}
}

// stopped returns a cluster of one node that has run and was shut down, and the node's options.
func stopped(t *testing.T) (*cluster, broker.Options) {
	t.Helper()
	c := startCluster(t, 1, 1, nil)
	if err := c.stop(); err != nil {
		t.Fatal(err)
	}
	return c, c.nodes["n1"]
}

func configError() any { return new(*broker.ConfigError) }
func dataError() any   { return new(*broker.DataError) }
func keyError() any    { return new(*broker.KeyError) }

// TestOpenRefusesOptions checks that Open refuses options that are wrong in themselves or do not fit the data
// directory.
func TestOpenRefusesOptions(t *testing.T) {
	testkit.NotInShortRace(t)
	c, right := stopped(t)
	otherKey := filepath.Join(tempDir(t), "root.key")
	if err := atrest.NewKeyFile(otherKey); err != nil {
		t.Fatal(err)
	}
	link := filepath.Join(tempDir(t), "link")
	if err := os.Symlink(right.DataDir, link); err != nil {
		t.Skip(err)
	}
	none, empty := filepath.Join(tempDir(t), "none"), tempDir(t)
	for _, x := range []struct {
		name    string
		change  func(*broker.Options)
		as      any
		mention string
	}{
		{"another cluster", func(o *broker.Options) { o.Cluster[0]++ }, configError(), "client.cert"},
		{"another number of groups", func(o *broker.Options) { o.Groups = 2 }, dataError(), "1 groups"},
		{"another root key", func(o *broker.Options) { o.RootKey = otherKey }, keyError(), otherKey},
		{"a root key that is not there", func(o *broker.Options) { o.RootKey = none }, keyError(), none},
		{"no root key", func(o *broker.Options) { o.RootKey = "" }, configError(), "root_key"},
		{"a root key inside", func(o *broker.Options) { o.RootKey = filepath.Join(o.DataDir, "k") }, configError(),
			"root_key"},
		{"the same by a link", func(o *broker.Options) { o.RootKey = filepath.Join(link, "k") }, configError(),
			"root_key"},
		{"a directory that is not there", func(o *broker.Options) { o.DataDir = none }, dataError(), "sealmq init"},
		{"an empty directory", func(o *broker.Options) { o.DataDir = empty }, dataError(), "sealmq init"},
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
		{"a port that is taken", func(o *broker.Options) { o.Client.Address = occupied(t) }, configError(),
			"is in use by another program"},
	} {
		t.Run(x.name, func(t *testing.T) {
			o := right
			o.Members = slices.Clone(o.Members)
			x.change(&o)
			c.refusesToStart(t, o, x.as, x.mention)
		})
	}
	before := fingerprint(t, c.dir)
	if r, err := broker.Rehearse(withPorts(right)); err != nil || r.Running || fingerprint(t, c.dir) != before {
		t.Errorf("a rehearsal with the right options fails, or changes something: %+v, %v", r, err)
	}
	// With the right options the node starts, but only once.
	if err := c.start("n1"); err != nil {
		t.Fatal(err)
	}
	_, err := broker.Open(t.Context(), withPorts(right))
	if !errors.Is(err, broker.ErrInUse) || !strings.Contains(err.Error(), right.DataDir) {
		t.Errorf("a second process: %v", err)
	}
}

// TestOpenRefusesData checks that Open refuses data that is another node's, damaged or missing.
func TestOpenRefusesData(t *testing.T) {
	testkit.NotInShortRace(t)
	c, right := stopped(t)
	data := right.DataDir
	change := func(name string, to func([]byte) []byte) func(t *testing.T) {
		return func(t *testing.T) {
			path := filepath.Join(data, name)
			b, err := files.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			write(t, path, to(append([]byte(nil), b...)))
			t.Cleanup(func() { write(t, path, b) })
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
			reissue(t, c, "client", "n2", right.Client.TLS)
			reissue(t, c, "peer", "n2", right.Peer.TLS)
		}, dataError(), `node "n1"`},
		{"a root key that others may read", right, open(right.RootKey), keyError(), right.RootKey},
		{"a private key that others may read", right, open(right.Client.TLS.Key), configError(), "client"},
		{"NODE flipped", right, change("NODE", flip), dataError(), "NODE"},
		{"NODE cut", right, change("NODE", func(b []byte) []byte { return b[:len(b)-1] }), dataError(), "NODE"},
		{"NODE empty", right, change("NODE", func([]byte) []byte { return nil }), dataError(), "NODE"},
		{"no NODE", right, move("NODE"), dataError(), "NODE: is missing"},
		{"a store away", right, move("bodies"), dataError(), "bodies"},
		{"all stores away", right, func(t *testing.T) {
			for _, store := range []string{"state", "bodies", "keys"} {
				move(store)(t)
			}
		}, dataError(), "damaged stores"},
		{"the journal away", right, move("journal"), dataError(), "journal"},
		{"RINGS of zeros", right, change("RINGS", func(b []byte) []byte { clear(b); return b }), dataError(), "RINGS"},
		{"RINGS cut", right, change("RINGS", func(b []byte) []byte { return b[:20] }), dataError(), "RINGS"},
		{"no RINGS", right, move("RINGS"), dataError(), "RINGS"},
	} {
		t.Run(x.name, func(t *testing.T) {
			x.damage(t)
			c.refusesToStart(t, x.o, x.as, x.mention)
		})
	}
	if err := c.start("n1"); err != nil {
		t.Fatal(err)
	}
}

// withPorts lets the system choose the ports.
func withPorts(o broker.Options) broker.Options {
	o.Client.Address, o.Peer.Address = "127.0.0.1:0", "127.0.0.1:0"
	return o
}

func occupied(t *testing.T) string {
	l, err := network.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l.Addr().String()
}

func write(t *testing.T, path string, b []byte) {
	t.Helper()
	if err := files.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestFormatRefusesWhatIsThere(t *testing.T) {
	tree, err := local.Provision(local.Options{Dir: filepath.Join(tempDir(t), "tree"), Nodes: 1, Groups: 1})
	if err != nil {
		t.Fatal(err)
	}
	o := tree.Nodes[0].Options
	before := fingerprint(t, tree.Dir)
	if err := broker.Format(o); !errors.As(err, new(*broker.DataError)) {
		t.Errorf("a formatted directory: %v", err)
	}
	if after := fingerprint(t, tree.Dir); after != before {
		t.Error("something was changed")
	}
	o.DataDir = tempDir(t)
	write(t, filepath.Join(o.DataDir, "something"), nil)
	if err := broker.Format(o); !errors.As(err, new(*broker.DataError)) {
		t.Errorf("a directory with something in it: %v", err)
	}
	// A directory that Format cannot finish is removed.
	o.DataDir, o.RootKey = filepath.Join(tempDir(t), "data"), "/none"
	if err := broker.Format(o); !errors.As(err, new(*broker.KeyError)) {
		t.Errorf("without a root key: %v", err)
	}
	if _, err := files.Stat(o.DataDir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the directory: %v", err)
	}
}

// TestDamagedStoreIsRefused checks that a node does not start if any file of a store, or the part of the journal before
// its mark, is damaged.
func TestDamagedStoreIsRefused(t *testing.T) { simulate(t, testDamagedStoreIsRefused) }

func testDamagedStoreIsRefused(t *testing.T) {
	testkit.NotInShortRace(t)
	c := startCluster(t, 1, 1, nil)
	box := c.owned(t, "damage", "damage.box")
	newSender(box).put(c.leading(t, "damage", "damage.box"), 100)
	if err := c.stop(); err != nil {
		t.Fatal(err)
	}
	data := c.nodes["n1"].DataDir
	for _, pattern := range []string{"journal/mark", "journal/*.seg", "state/MANIFEST-*", "keys/MANIFEST-*",
		"bodies/MANIFEST-*", "bodies/OPTIONS-*", "keys/OPTIONS-*", "state/marker.manifest.*", "state/*.sst",
		"keys/*.sst"} {
		paths, err := files.Glob(filepath.Join(data, pattern))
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
		write(t, path, changed)
		c.refusesToStart(t, c.nodes["n1"], dataError(), data)
		if t.Failed() {
			t.Fatalf("%s was damaged", path)
		}
		write(t, path, b)
	}
	if err := c.start("n1"); err != nil {
		t.Error(err)
	}
}

// TestOlderJournalIsRefused checks that a journal that ends before what a store has applied is noticed before anything
// is changed.
func TestOlderJournalIsRefused(t *testing.T) { simulate(t, testOlderJournalIsRefused) }

func testOlderJournalIsRefused(t *testing.T) {
	c, o := stopped(t)
	dir := filepath.Join(o.DataDir, "journal")
	yesterday := filepath.Join(tempDir(t), "journal")
	if err := copyDir(yesterday, dir); err != nil {
		t.Fatal(err)
	}
	if err := c.start("n1"); err != nil {
		t.Fatal(err)
	}
	box := c.owned(t, "older", "older.box")
	newSender(box).put(c.leading(t, "older", "older.box"), 10)
	if err := c.stop(); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(files.RemoveAll(dir), copyDir(dir, yesterday)); err != nil {
		t.Fatal(err)
	}
	c.refusesToStart(t, o, dataError(), "has applied")
}
