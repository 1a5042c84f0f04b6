package nodes

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/bundle"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/nodeconfig"
	"github.com/sealmq/sealmq/manage/tree"
)

var n1, n2, n3 = memberAt("n1", "a.example"), memberAt("n2", "b.example"), memberAt("n3", "c.example")

func memberAt(name, host string) broker.Member {
	return broker.Member{Node: name, Client: host + ":7420", Peer: host + ":7421"}
}

// offlineTree is the tree of the nodes n1 and n2, which never run. Its name must not be taken for a glob pattern.
type offlineTree struct {
	Change
	t         *testing.T
	dir, said string
}

func newOfflineTree(t *testing.T) *offlineTree {
	o := &offlineTree{t: t, dir: filepath.Join(t.TempDir(), "prod[eu]")}
	o.CA, o.Context = tree.CADir(o.dir), tree.ContextFile(o.dir)
	o.Say = func(format string, args ...any) { o.said += fmt.Sprintf(format+"\n", args...) }
	o.Leave = func(part error) { o.said += fmt.Sprintln(part) }
	_, err := local.Provision(local.Options{Dir: o.dir, Members: []broker.Member{n1, n2}, Groups: 2, Unformatted: true})
	must(t, err)
	file := client.Context{Name: "test", Cluster: strings.Repeat("ab", 16), CA: "client-ca.crt", Identity: "id/admin",
		Nodes: map[string]string{"n1": "tunnel.example:1", "n2": n2.Client}}
	must(t, file.Save(o.Context))
	return o
}

func (o *offlineTree) nodeDir(node string) string { return tree.NodeDir(o.dir, node) }

func (o *offlineTree) configFile(node string) string {
	return filepath.Join(o.nodeDir(node), bundle.ConfigFile)
}

// readFiles returns the contents of the tree's files by their paths.
func (o *offlineTree) readFiles() map[string]string {
	all := map[string]string{}
	must(o.t, filepath.WalkDir(o.dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		text, err := os.ReadFile(path)
		all[path] = string(text)
		return err
	}))
	return all
}

func (o *offlineTree) wantContext(nodes map[string]string) {
	o.t.Helper()
	if file, err := client.LoadContext(o.Context); err != nil || !maps.Equal(file.Nodes, nodes) {
		o.t.Errorf("the context is %v, %v; want the nodes %v", file, err, nodes)
	}
}

func TestAddOfflineCopiesTheNewestConfiguration(t *testing.T) {
	o := newOfflineTree(t)
	edit := strings.NewReplacer(`"file:root.key"`, `"passphrase:file:secret"`, "connections = 1000", "connections = 77")
	must(t, os.WriteFile(o.configFile("n2"), []byte(edit.Replace(o.readFiles()[o.configFile("n2")])), 0o600))
	must(t, os.Chtimes(o.configFile("n1"), time.Time{}, time.Unix(1e9, 0)))
	must(t, os.Chtimes(o.configFile("n2"), time.Time{}, time.Unix(1e9+60, 0)))
	must(t, o.AddOffline(n3, "west", o.nodeDir("n3"), ""))

	config, err := nodeconfig.Read(o.configFile("n3"), nil, nil)
	must(t, err)
	got := config.Options()
	if got.Zone != "west" || got.Connections != 77 || !slices.Equal(got.Members, []broker.Member{n1, n2, n3}) {
		t.Errorf("n3 has the options %+v", got)
	}
	b, err := bundle.Parse([]byte(o.readFiles()[bundle.Path(o.dir, "n3")]))
	must(t, err)
	if b.Name.ID != "n3" || b.RootKeyKind != "passphrase" || !strings.Contains(o.said, "--root-key") {
		t.Errorf("the bundle of %s has the root key kind %q; output: %s", b.Name.ID, b.RootKeyKind, o.said)
	}
	o.wantContext(map[string]string{"n1": "tunnel.example:1", "n2": n2.Client, "n3": n3.Client})
}

func TestAddOfflineAgainWritesOnlyTheBundle(t *testing.T) {
	o := newOfflineTree(t)
	must(t, o.AddOffline(n3, "", o.nodeDir("n3"), ""))
	before, path := o.readFiles(), bundle.Path(o.dir, "n3")
	must(t, os.Remove(path))
	must(t, o.AddOffline(n3, "", o.nodeDir("n3"), ""))
	moved := memberAt("n3", "d.example")
	wantRefusal(t, o.AddOffline(moved, "", o.nodeDir("n3"), ""), fail.ExitConflict, o.nodeDir("n3"))
	after := o.readFiles()
	before[path] = after[path] // A bundle contains the time of its creation.
	if !maps.Equal(before, after) {
		t.Error("the bundle is missing, or another file has changed")
	}
}

func TestRefusedOfflineChangesWriteNothing(t *testing.T) {
	o, other := newOfflineTree(t), newOfflineTree(t)
	before, dir := o.readFiles(), o.nodeDir("n3")
	wantRefusal(t, o.AddOffline(n2, "", o.nodeDir("n2"), ""), fail.ExitConflict, o.nodeDir("n2"))
	wantRefusal(t, o.AddOffline(n3, "", dir, other.configFile("n1")), fail.ExitUsage, "--ca "+o.CA)
	wantRefusal(t, o.AddOffline(n3, "", dir, o.configFile("n9")), fail.ExitUsage, o.configFile("n9"))
	// The new node has the name of one member and the address of the other, so it has nobody to contact.
	wantRefusal(t, o.AddOffline(memberAt("n1", "b.example"), "", dir, o.configFile("n1")), fail.ExitUsage,
		o.configFile("n1"))
	_, err := o.RemoveOffline("n9")
	wantRefusal(t, err, fail.ExitNotFound, "n9")
	o.CA = tree.CADir(t.TempDir())
	wantRefusal(t, o.AddOffline(n3, "", dir, ""), fail.ExitUsage, "--like")
	if !maps.Equal(before, o.readFiles()) {
		t.Error("the tree has changed")
	}
}

func TestRemoveOfflineRetiresOneNodeOnce(t *testing.T) {
	o := newOfflineTree(t)
	retired, err := o.RemoveOffline("n2")
	must(t, err)
	if left := slices.Compact(ListIssued(o.CA)); len(retired.Items) != 3 || !slices.Equal(left, []string{"node/n1"}) {
		t.Errorf("%v are retired, and %v are left", retired.Items, left)
	}
	o.wantContext(map[string]string{"n1": "tunnel.example:1"})
	if retired, err = o.RemoveOffline("n2"); err != nil || len(retired.Items) > 0 {
		t.Errorf("the repeat has retired %v, with the error %v", retired.Items, err)
	}
}

func TestUnusableContextIsLeftAlone(t *testing.T) {
	o := newOfflineTree(t)
	must(t, os.Remove(o.Context))
	_, err := o.RemoveOffline("n1")
	if _, created := o.readFiles()[o.Context]; err != nil || created || o.said != "" {
		t.Errorf("without a context: error %v, created %v, output %q", err, created, o.said)
	}
	must(t, os.WriteFile(o.Context, []byte("damaged"), 0o600))
	_, err = o.RemoveOffline("n2")
	if text := o.readFiles()[o.Context]; err != nil || text != "damaged" || !strings.Contains(o.said, o.Context) {
		t.Errorf("with a damaged context: error %v, content %q, output %q", err, text, o.said)
	}
}
