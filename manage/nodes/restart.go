package nodes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/advice"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
)

// RollingRestart restarts nodes one at a time while the cluster keeps serving clients. Use a new value for each run.
type RollingRestart struct {
	ops.Env
	Wait      time.Duration // time limit for a restarted node to catch up
	Pause     time.Duration // how long to watch the cluster after each restart
	DryRun    bool          // only check that the nodes could be restarted
	Confirmed bool          // accept the downtime in a cluster of fewer than three nodes

	client *client.Client
	all    []string
	starts map[string]admin.NodeStart // as last seen
	doc    api.Restart
}

// chooseNodes returns the nodes to restart, in order.
func (r *RollingRestart) chooseNodes(ctx context.Context, named []string) (chosen []string, err error) {
	if !fail.HasRole(r.client.Principal()) {
		return nil, &fail.Error{Exit: fail.ExitDenied, Code: string(client.CodePermissionDenied),
			Message: "only operators can restart nodes", Hint: advice.AsOperator}
	}
	ctx, cancel := r.RequestContext(ctx)
	defer cancel()
	status, err := admin.New(r.client).Status(ctx)
	if err != nil {
		return nil, err
	}
	for _, n := range status.Nodes {
		r.all = append(r.all, n.Node)
	}
	if len(r.all) < 3 && !r.Confirmed && !r.DryRun {
		return nil,
			fail.Usage("a cluster of fewer than three nodes is unavailable while a node restarts: add --yes to confirm")
	}
	if len(named) == 0 {
		return r.all, nil
	}
	for _, node := range named {
		if !slices.Contains(r.all, node) {
			return nil, fail.NotFound("its nodes are "+strings.Join(r.all, ", "), "the cluster has no node %q", node)
		}
		if !slices.Contains(chosen, node) {
			chosen = append(chosen, node)
		}
	}
	return chosen, nil
}

// rehearseRestarts checks that all nodes are healthy, and that each chosen one would start again. It lists the chosen
// nodes in r.doc, and restarts none.
func (r *RollingRestart) rehearseRestarts(ctx context.Context, chosen []string) error {
	if err := r.checkAllNodes(ctx); err != nil {
		return err
	}
	for _, node := range chosen {
		request, cancel := r.RequestContext(ctx)
		start, err := admin.New(r.client).RehearseRestart(request, node)
		cancel()
		if err != nil {
			return addNodeToError(node, err)
		}
		from, to := start.Running, start.Installed
		r.doc.Items = append(r.doc.Items, api.RestartItem{Node: node, State: "untouched", From: from, To: to})
	}
	return nil
}

// Run restarts the named nodes, or all nodes if none is named. It stops at the first failure. The result is nil if that
// failure came before any node was restarted.
func (r *RollingRestart) Run(ctx context.Context, c *client.Client, named []string) (*api.Restart, error) {
	r.client, r.starts, r.doc.Kind = c, map[string]admin.NodeStart{}, "Restart"
	chosen, err := r.chooseNodes(ctx, named)
	if err != nil {
		return nil, err
	}
	if err := r.rehearseRestarts(ctx, chosen); err != nil {
		return nil, fail.Advise(err, "no node was restarted. %s", restartAdvice)
	}
	for i := 0; i < len(chosen) && !r.DryRun; i++ {
		item := &r.doc.Items[i]
		err := r.restartNode(ctx, item)
		if err == nil {
			continue
		}
		if item.State != "untouched" {
			i++
		}
		if i == 0 {
			return nil, fail.Advise(err, "no node was restarted. %s", restartAdvice)
		}
		hint := restartAdvice
		if i < len(chosen) {
			hint += "\nThen continue with: sealmq node restart-all " + strings.Join(chosen[i:], " ")
		}
		return &r.doc, &fail.Error{Exit: fail.ExitPartial, Code: "partial", Message: fail.Explain(err).Message,
			Hint: hint}
	}
	return &r.doc, nil
}

// restartNode restarts one node, and waits until it has caught up and all nodes have stayed healthy for r.Pause. It
// records its progress in item.
func (r *RollingRestart) restartNode(ctx context.Context, item *api.RestartItem) error {
	node, before := item.Node, r.starts[item.Node]
	r.Say("restarting %s", node)
	request, cancel := r.RequestContext(ctx)
	err := admin.New(r.client).RestartNode(request, before)
	cancel()
	// After an unknown outcome, the wait below shows whether the node has restarted.
	if err != nil && fail.Explain(err).Exit != fail.ExitUnknown {
		return addNodeToError(node, err)
	}
	item.State = "in_doubt"
	if r.starts[node], err = r.awaitFullCopy(ctx, node, r.Wait, before.ID); err != nil {
		return err
	}
	item.To = r.starts[node].Running
	for until := time.Now().Add(r.Pause); ; time.Sleep(checkEvery) {
		if err := r.checkAllNodes(ctx); err != nil {
			return err
		}
		if time.Now().After(until) {
			item.State = "restarted"
			return nil
		}
	}
}

// checkAllNodes returns an error unless all nodes have full copies, and none has started again unasked.
func (r *RollingRestart) checkAllNodes(ctx context.Context) error {
	for _, node := range r.all {
		start, err := r.awaitFullCopy(ctx, node, min(toleratedDoubt, r.Wait), [16]byte{})
		if err != nil {
			return err
		}
		if before, seen := r.starts[node]; seen && before.ID != start.ID {
			return addNodeToError(node, errors.New("the node restarted unexpectedly while this command was running"))
		}
		r.starts[node] = start
	}
	return nil
}

// awaitFullCopy waits until a node has a full copy of its groups, for at most limit. It returns the node's present
// start, whose ID must differ from over.
func (r *RollingRestart) awaitFullCopy(ctx context.Context, node string, limit time.Duration, over [16]byte,
) (admin.NodeStart, error) {
	for until := time.Now().Add(limit); ; time.Sleep(checkEvery) {
		request, cancel := r.RequestContext(ctx)
		start, err := admin.New(r.client).CheckNode(request, node)
		cancel()
		if err == nil && start.ID == over {
			err = errors.New("the node has not restarted")
		}
		switch {
		case ctx.Err() != nil:
			return start, ctx.Err()
		case err == nil:
			return start, nil
		case time.Now().After(until):
			return start, addNodeToError(node, err)
		}
		r.Step("waiting for %v", addNodeToError(node, err))
	}
}

const (
	// checkEvery is how often a rolling restart checks a node.
	checkEvery = 200 * time.Millisecond
	// toleratedDoubt is how long a node that is not being restarted may be in doubt, as it is when a leader changes.
	toleratedDoubt = 5 * time.Second
)

// addNodeToError puts a node's name before the message of an error, and keeps its codes.
func addNodeToError(node string, err error) error {
	p := fail.Explain(err)
	message := strings.TrimPrefix(p.Message, p.Code+": ")
	return &fail.Error{Exit: p.Exit, Code: p.Code, Message: fmt.Sprintf("node %s: %s", node, message), Err: err}
}

// restartAdvice says what an operator should do after a rolling restart has stopped.
const restartAdvice = "Check the nodes with: sealmq status. On the node's host, read its log and run: " +
	"sealmq config check FILE"
