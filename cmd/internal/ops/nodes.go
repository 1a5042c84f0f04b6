package ops

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/api"
	"github.com/sealmq/sealmq/cmd/internal/fail"
	"github.com/sealmq/sealmq/internal/human"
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
