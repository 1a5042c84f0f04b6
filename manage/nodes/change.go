package nodes

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
)

// Change adds and removes nodes. Each method makes one request, updates the operator's files, and then only watches
// the cluster, so it can be interrupted and repeated.
type Change struct {
	ops.Env
	Admin   *admin.Client
	Context string // the path of the operator's context
	CA      string // the directory of the CAs
	NoWait  bool

	Leave func(part error) // reports a part of the job that is not done; part may be nil
}

// watchEvery is how often a change asks for its progress.
const watchEvery = 500 * time.Millisecond

// Cancel takes back the removal of a node.
func (c *Change) Cancel(ctx context.Context, name string) (d api.NodeList, err error) {
	err = c.sendRequest(ctx, func(ctx context.Context) error { return c.Admin.CancelRemoval(ctx, name) })
	if err != nil {
		return d, err
	}
	return c.watchNode(ctx, name, admin.NodeMember)
}

// ClusterSettings are new values for the settings of a cluster. nil leaves a setting unchanged, and 0 turns it off.
type ClusterSettings struct {
	Copies      *int
	RepairAfter *time.Duration
	MoveRate    *int64

	AcceptVoters *int
	LeaderZone   *string // "" turns it off
}

// Set changes settings of the cluster. If the copies are among them, it waits until the groups have moved.
func (c *Change) Set(ctx context.Context, s ClusterSettings) (d api.NodeList, err error) {
	err = c.sendRequest(ctx, func(ctx context.Context) (err error) {
		if s.MoveRate != nil { // first, so that it applies to the moves that the other settings cause
			err = c.Admin.SetMoveRate(ctx, *s.MoveRate)
		}
		if s.RepairAfter != nil && err == nil {
			err = c.Admin.SetRepairAfter(ctx, *s.RepairAfter)
		}
		if s.LeaderZone != nil && err == nil {
			err = c.Admin.SetLeaderZone(ctx, *s.LeaderZone)
		}
		if s.Copies != nil && err == nil {
			err = c.Admin.SetCopies(ctx, *s.Copies)
		}
		if s.AcceptVoters != nil && err == nil {
			err = c.Admin.AcceptVoters(ctx, *s.AcceptVoters)
		}
		return err
	})
	if err != nil {
		return d, err
	}
	return c.watchUntil(ctx, func(d api.NodeList) (*api.NodeItem, error) {
		if s.Copies == nil {
			return nil, nil
		}
		return cmp.Or(findPendingGroup(d, func(api.GroupItem) bool { return true }), findPendingVoter(d)), nil
	})
}

// findPendingVoter returns a node without which the groups do not have their copies: a member that lacks a vote, or a
// new node while a group has too few voters.
func findPendingVoter(d api.NodeList) *api.NodeItem {
	tooFew := slices.ContainsFunc(d.Groups, func(g api.GroupItem) bool { return len(g.Voters) < d.Copies })
	for _, n := range d.Items {
		isNew := n.State == admin.NodeAdded || n.State == admin.NodeJoining
		if n.WaitsFor != "" && (n.State == admin.NodeMember || isNew && tooFew) {
			return &n
		}
	}
	return nil
}

// findPendingGroup describes one of the chosen groups that waits for something, preferably one that is being copied.
func findPendingGroup(d api.NodeList, chosen func(api.GroupItem) bool) (pending *api.NodeItem) {
	for _, g := range d.Groups {
		if g.WaitsFor != "" && chosen(g) && (pending == nil || g.TotalBytes > pending.TotalBytes) {
			pending = &api.NodeItem{Node: fmt.Sprint("group ", g.Group), Waiting: g.Waiting}
		}
	}
	return pending
}

// sendRequest calls request with the time limit for one request to the cluster.
func (c *Change) sendRequest(ctx context.Context, request func(context.Context) error) error {
	ctx, cancel := c.RequestContext(ctx)
	defer cancel()
	return request(ctx)
}

// fetchLayout asks the cluster for its nodes, groups and settings.
func (c *Change) fetchLayout(ctx context.Context) (*admin.Layout, error) {
	ctx, cancel := c.RequestContext(ctx)
	defer cancel()
	return c.Admin.Layout(ctx)
}

// watchNode waits until a node has reached a state, and the moves to it are done.
func (c *Change) watchNode(ctx context.Context, name, state string) (api.NodeList, error) {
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
		return findPendingGroup(d, func(g api.GroupItem) bool {
			return slices.Contains(g.Voters, name) && len(g.Leaving) > 0
		}), nil
	})
}

// watchUntil polls the cluster and shows the progress of the node or group that pending returns, until that is nil.
// With NoWait, it polls once.
func (c *Change) watchUntil(ctx context.Context, pending func(api.NodeList) (*api.NodeItem, error),
) (d api.NodeList, err error) {
	for {
		l, err := c.fetchLayout(ctx)
		if err == nil {
			d = api.NodeListOf(l, false)
			n, err := pending(d)
			if n == nil || c.NoWait {
				return d, err
			}
			c.Step("%s", strings.TrimSuffix(n.Node+": "+n.Progress()+"; "+d.Remaining(), "; "))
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
