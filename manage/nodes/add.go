package nodes

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/bundle"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/nodeconfig"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/tree"
)

// unannouncedFile is in the directory of a node that was created offline, until the cluster is told of the node. It has
// the node's name and address, and tells that directory from the one of a removed node.
const unannouncedFile = "unannounced"

// formatAnnouncement returns the content of a node's unannouncedFile.
func formatAnnouncement(m broker.Member) string { return m.Node + "=" + m.Client + "\n" }

// Add adds a node, and creates its files in dir. If c.CA is empty, it only tells the cluster.
func (c *Change) Add(ctx context.Context, m broker.Member, zone, dir string) (d api.NodeList, err error) {
	l, err := c.fetchLayout(ctx)
	if err != nil {
		return d, err
	}
	node := local.NewNode{Member: m, Dir: dir, CA: c.CA, Zone: zone, Settings: l.Settings}
	for _, n := range l.Nodes {
		if n.Name != m.Node && n.State != admin.NodeRemoved {
			node.Others = append(node.Others, broker.Member{Node: n.Name, Peer: n.Peer, Client: n.Client})
		}
	}
	_, missing := os.Lstat(dir)
	prepared, _ := os.ReadFile(filepath.Join(dir, unannouncedFile))
	before := l.Node(m.Node)
	known := before != nil && before.State != admin.NodeRemoved
	// A node that has connected has its files, wherever they are. New ones would have other keys.
	needsFiles := missing != nil && (!known || before.State == admin.NodeAdded)
	if missing == nil && !known && string(prepared) != formatAnnouncement(m) {
		return d, newUsedDirectoryError(dir)
	}
	create := needsFiles && c.CA != ""
	if create {
		if err := node.CheckCA(); err != nil {
			return d, provision.FlagError(err, "out")
		}
	}
	err = c.sendRequest(ctx, func(ctx context.Context) error {
		return c.Admin.AddNodeInZone(ctx, m.Node, m.Client, m.Peer, zone)
	})
	if err != nil {
		return d, err
	}
	if zone == "" && !known && slices.ContainsFunc(l.Nodes, func(n admin.LayoutNode) bool { return n.Zone != "" }) {
		c.Say("warning: other nodes have a zone. Set zone in the config.toml of %s before you start it", m.Node)
	}
	if known && !create && zone != "" && zone != before.Zone {
		c.Leave(fail.Unfinished("set zone in its config.toml, and restart it",
			"--zone has no effect, because %s was added before", m.Node))
	}
	switch {
	case create:
		if _, err := node.Create(); err != nil {
			return d, fail.Advise(provision.FlagError(err, "out"),
				"%s is added, but has no files yet: run this command again",
				m.Node)
		}
		c.warnOfRootKey(&node)
	case needsFiles:
		c.Say("this machine has no CAs, so only the cluster was told. If %s has no files yet, run this on the machine "+
			"that has the CAs: sealmq node add %[1]s=%s --offline", m.Node, m.Client)
	case prepared != nil:
		if err := os.Remove(filepath.Join(dir, unannouncedFile)); err != nil {
			c.Say("warning: %v", err)
		}
	}
	if c.CA != "" && (create || missing == nil && (!known || before.State == admin.NodeAdded)) {
		if err := c.writeBundle(m.Node, dir); err != nil {
			return d, err
		}
	}
	c.updateOperatorFiles(ctx, "")
	d, err = c.watchNode(ctx, m.Node, admin.NodeMember)
	if create {
		d.Dir = dir
	}
	return d, err
}

// writeBundle writes the bundle of the new node in dir, and says what to do with it.
func (c *Change) writeBundle(name, dir string) error {
	file, err := bundle.Write(c.CA, dir)
	if err != nil {
		return fail.Advise(err, "%s has no bundle yet: run this command again", name)
	}
	c.Say("created %s and the bundle %s. Install it on the host of %s with: sealmq node install FILE\n"+
		"or copy the directory there, and run: sealmq server --config %s", dir, file, name,
		shell.Quote(filepath.Join(dir, "config.toml")))
	return nil
}

// warnOfRootKey warns if a new node has a plain root key, although the other nodes protect theirs.
func (c *Change) warnOfRootKey(node *local.NewNode) {
	if kind := node.RootKeyKind(); kind != "" {
		c.Say("warning: the cluster uses root keys of the kind %q, but %s has a plain root.key. Install the bundle "+
			"with --root-key, or change the key later with: sealmq key rotate --root", kind, node.Dir)
	}
}

// newUsedDirectoryError returns the error for a directory that exists, and so cannot take the files of a new node.
func newUsedDirectoryError(dir string) error {
	return fail.Exists(dir+" already exists", "a new node needs new keys: move that directory aside, or name another "+
		"one with --out")
}

// AddOffline creates the files of a node in dir, without the cluster. like is the configuration of an existing node. If
// it is empty, AddOffline takes the newest one in the tree of the CAs.
func (c *Change) AddOffline(m broker.Member, zone, dir, like string) error {
	if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
		if prepared, _ := os.ReadFile(filepath.Join(dir, unannouncedFile)); string(prepared) == formatAnnouncement(m) {
			return c.writeBundle(m.Node, dir)
		}
		return newUsedDirectoryError(dir)
	}
	treeDir := tree.OfCA(c.CA)
	if like == "" {
		like = findNewestConfig(treeDir)
		if like == "" {
			return fail.Usage("%s has no node whose settings can be copied: name the config.toml of a node with "+
				"--like FILE", treeDir)
		}
	}
	config, err := nodeconfig.Read(like, nil, map[string]string{"root_key": "file:-", "old_root_key": ""})
	if err != nil {
		return err
	}
	o := config.Options()
	node := local.NewNode{Member: m, Dir: dir, CA: c.CA, Zone: zone, Settings: map[string]string{}}
	for _, s := range o.Inherited() {
		node.Settings[s.Key] = s.Value
	}
	node.Settings["root_key.kind"] = nodeconfig.RootKeyKind(like)
	// The list may still have a removed node whose name or address is used again.
	node.Others = slices.DeleteFunc(o.Members, func(other broker.Member) bool {
		return other.Node == m.Node || other.Client == m.Client || other.Client == m.Peer || other.Peer == m.Client
	})
	if len(node.Others) == 0 {
		return fail.Usage("%s lists no other node than one with this name or address", like)
	}
	if _, err := node.Create(); err != nil {
		return provision.FlagError(err, "out")
	}
	if err := durable.Replace(filepath.Join(dir, unannouncedFile), []byte(formatAnnouncement(m))); err != nil {
		return err
	}
	c.editContext(tree.ContextFile(treeDir), func(nodes map[string]string) { nodes[m.Node] = m.Client })
	c.warnOfRootKey(&node)
	if err := c.writeBundle(m.Node, dir); err != nil {
		return err
	}
	c.Say("copied the settings of %s. Run this where you can reach the cluster: sealmq node add %s=%s",
		like, m.Node, m.Client)
	return nil
}

// findNewestConfig returns the node configuration in a tree that was changed last, or "".
func findNewestConfig(treeDir string) (newest string) {
	paths, _ := files.Glob(treeDir, "nodes/*/config.toml") // Only an invalid pattern is an error.
	var changed time.Time
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil && info.ModTime().After(changed) {
			newest, changed = path, info.ModTime()
		}
	}
	return newest
}
