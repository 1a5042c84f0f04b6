package ops

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/api"
	"github.com/sealmq/sealmq/cmd/internal/fail"
	"github.com/sealmq/sealmq/internal/local"
	"github.com/sealmq/sealmq/internal/pki"
)

// Add adds a node, and creates its files in dir.
func (c *NodeChange) Add(ctx context.Context, m broker.Member, dir string) (d api.NodeList, err error) {
	l, err := c.layout(ctx)
	if err != nil {
		return d, err
	}
	node := local.NewNode{Member: m, Dir: dir, CA: c.CA, Settings: l.Settings}
	for _, n := range l.Nodes {
		if n.Name != m.Node && n.State != admin.NodeRemoved {
			node.Others = append(node.Others, broker.Member{Node: n.Name, Peer: n.Peer, Client: n.Client})
		}
	}
	_, missing := os.Lstat(dir)
	before := l.Node(m.Node)
	known := before != nil && before.State != admin.NodeRemoved
	// A node that has connected has its files, wherever they are. New ones would have other keys.
	create := missing != nil && (!known || before.State == admin.NodeAdded)
	if missing == nil && !known {
		return d, fail.Exists(dir+" already exists", "a new node needs new keys: move that directory aside, or name "+
			"another one with --out")
	}
	if create {
		if err := node.CheckCA(); err != nil {
			return d, FlagError(err, "out")
		}
	}
	err = c.do(ctx, func(ctx context.Context) error { return c.Admin.AddNode(ctx, m.Node, m.Client, m.Peer) })
	if err != nil {
		return d, err
	}
	if create {
		if _, err := node.Create(); err != nil {
			return d, fail.Advise(FlagError(err, "out"), "%s is added, but has no files yet: run this command again",
				m.Node)
		}
		c.Say("created %s. Copy it to the host of %s, and start the node there: sealmq server --config %s", dir,
			m.Node, filepath.Join(dir, "config.toml"))
	}
	c.editContext(func(nodes map[string]string) { nodes[m.Node] = m.Client })
	d, err = c.watch(ctx, m.Node, admin.NodeMember)
	if create {
		d.Dir = dir
	}
	return d, err
}

// Remove removes a node. force is for a dead node, and destroyed is the operator's word about its disk.
func (c *NodeChange) Remove(ctx context.Context, name string, force, destroyed bool) (d api.NodeList, err error) {
	err = c.do(ctx, func(ctx context.Context) (err error) {
		if force {
			err = c.Admin.ForceOutNode(ctx, name)
		} else if !destroyed {
			err = c.Admin.RemoveNode(ctx, name)
		}
		if destroyed && err == nil {
			err = c.Admin.NodeDestroyed(ctx, name)
		}
		return err
	})
	if err != nil {
		return d, err
	}
	c.Say("Node.js clients, and clients of 0.2.0 or earlier, must have another node than %s in their context when "+
		"they start", name)
	if d, err = c.watch(ctx, name, admin.NodeRemoved); err != nil {
		return d, err
	}
	remains := func(n api.NodeItem) bool { return n.Node == name && n.State != admin.NodeRemoved }
	if slices.ContainsFunc(d.Items, remains) {
		c.Say("to update the context and retire the certificates of %s, run this command again", name)
		return d, nil
	}
	c.editContext(func(nodes map[string]string) {
		delete(nodes, name)
		for _, n := range d.Items {
			if n.State == admin.NodeMember && nodes[n.Node] == "" {
				nodes[n.Node] = n.Client
			}
		}
	})
	copies, err := local.IssuedFor(c.CA, pki.Node, name)
	if err == nil {
		err = copies.Retire(c.CA)
	}
	if err != nil {
		return d, fail.Advise(fmt.Errorf("retiring the certificates of %s: %w", name, err),
			"%s is removed. Run this command again where you can write to the CA directory", name)
	}
	c.Say("%s is removed, and its host can be switched off", name)
	return d, nil
}
