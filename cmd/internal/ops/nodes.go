package ops

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/api"
	"github.com/sealmq/sealmq/cmd/internal/fail"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/internal/local"
	"github.com/sealmq/sealmq/internal/pki"
)

// NodeChange adds and removes nodes. Each method makes one request, updates the operator's files, and then only watches
// the cluster, so it can be interrupted and repeated.
type NodeChange struct {
	Env
	Admin   *admin.Client
	Context string // the path of the operator's context
	CA      string // the directory of the CAs
	NoWait  bool
}

// watchEvery is how often a change asks for its progress.
const watchEvery = 500 * time.Millisecond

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

// Cancel takes back the removal of a node.
func (c *NodeChange) Cancel(ctx context.Context, name string) (d api.NodeList, err error) {
	if err := c.do(ctx, func(ctx context.Context) error { return c.Admin.CancelRemoval(ctx, name) }); err != nil {
		return d, err
	}
	return c.watch(ctx, name, admin.NodeMember)
}

// SetCopies sets the number of voters of each group.
func (c *NodeChange) SetCopies(ctx context.Context, copies int) (d api.NodeList, err error) {
	if err := c.do(ctx, func(ctx context.Context) error { return c.Admin.SetCopies(ctx, copies) }); err != nil {
		return d, err
	}
	return c.watchUntil(ctx, func(d api.NodeList) (*api.NodeItem, error) {
		present := 0
		for _, n := range d.Items {
			if n.WaitsFor != "" {
				return &n, nil
			} else if n.State != admin.NodeRemoved {
				present++
			}
		}
		if d.Voters != d.Copies && present >= d.Copies {
			return &api.NodeItem{Node: "the cluster", WaitsFor: "it needs spares that respond and have all data"}, nil
		}
		return nil, nil
	})
}

func (c *NodeChange) do(ctx context.Context, request func(context.Context) error) error {
	ctx, cancel := c.request(ctx)
	defer cancel()
	return request(ctx)
}

func (c *NodeChange) layout(ctx context.Context) (*admin.Layout, error) {
	ctx, cancel := c.request(ctx)
	defer cancel()
	return c.Admin.Layout(ctx)
}

// watch waits until a node has reached a state and has its votes.
func (c *NodeChange) watch(ctx context.Context, name, state string) (api.NodeList, error) {
	return c.watchUntil(ctx, func(d api.NodeList) (*api.NodeItem, error) {
		n := api.NodeItem{State: admin.NodeRemoved}
		if i := slices.IndexFunc(d.Items, func(n api.NodeItem) bool { return n.Node == name }); i >= 0 {
			n = d.Items[i]
		}
		switch {
		case n.WaitsFor != "":
			return &n, nil
		case n.State != state:
			return nil, fail.Exists(fmt.Sprintf("another command has changed %s meanwhile: its state is %s", name,
				n.State), "to see who has done that, run: sealmq audit ls")
		}
		return nil, nil
	})
}

// watchUntil shows the progress of the node that pending returns, until there is none.
func (c *NodeChange) watchUntil(ctx context.Context, pending func(api.NodeList) (*api.NodeItem, error),
) (d api.NodeList, err error) {
	var eta estimate
	for {
		l, err := c.layout(ctx)
		if err == nil {
			d = api.NodeListOf(l, false)
			n, err := pending(d)
			if n == nil || c.NoWait {
				return d, err
			}
			c.Step("%s: %s%s", n.Node, n.Progress(), eta.left(n, time.Now()))
		} else if ctx.Err() == nil && (c.NoWait || !fail.Temporary(err)) {
			return d, err
		}
		select {
		case <-ctx.Done():
			return d, fail.WithHint(ctx.Err(), "the change continues on the nodes. To watch it, run: sealmq node ls")
		case <-time.After(watchEvery):
		}
	}
}

// estimate extrapolates the rate at which a node copies.
type estimate struct {
	since      time.Time
	from, last uint64
}

// left returns a note about the remaining time, or "" if the rate is unknown.
func (e *estimate) left(n *api.NodeItem, now time.Time) string {
	if e.since.IsZero() || n.DoneBytes < e.last || n.TotalBytes == 0 { // the bodies are counted after the snapshot
		e.since, e.from = now, n.DoneBytes
	}
	if e.last = n.DoneBytes; e.last == e.from {
		return ""
	}
	seconds := now.Sub(e.since).Seconds() * float64(n.TotalBytes-n.DoneBytes) / float64(e.last-e.from)
	return ", about " + human.Span(int64(seconds)+1) + " left"
}

// editContext changes the nodes in the operator's context. A failure is only reported, because clients find the nodes
// through each other.
func (c *NodeChange) editContext(edit func(nodes map[string]string)) {
	path, err := filepath.EvalSymlinks(c.Context)
	var file *client.Context
	if err == nil {
		file, err = client.LoadContext(path)
	}
	if err == nil {
		edit(file.Nodes)
		err = file.Save(path)
	}
	if err != nil {
		c.Say("warning: cannot update the nodes in %s: %v", c.Context, err)
	}
}
