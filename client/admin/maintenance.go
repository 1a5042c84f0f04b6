package admin

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/wire"
)

// FinishUpgrade raises the cluster to the feature level that all its nodes support. Before this call, each node can be
// rolled back to its previous version. Afterwards no node can. The call fails if a node is unreachable or still runs an
// older version. The principal must be an operator or have the admin permission on ">".
func (c *Client) FinishUpgrade(ctx context.Context) error {
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	status, err := c.Status(ctx)
	if err != nil {
		return c.explainDenial(err)
	}
	if status.Upgraded() {
		return nil
	}
	level := status.newestLevel()
	for _, n := range status.Nodes {
		if n.Level >= level {
			continue
		}
		e := errs.New(errs.CodePreconditionFailed, nil, "node %s runs an older version", n.Node)
		e.Hint = "Upgrade it, and try again"
		if n.Level == 0 {
			e = errs.New(errs.CodePreconditionFailed, nil, "node %s is %s, so its version is unknown",
				n.Node, n.State)
			e.Hint = "Start it, and try again"
		}
		return e
	}
	for _, g := range status.Groups {
		if g.Level >= level {
			continue
		}
		m := &wire.UpgradeFinish{Group: g.Group, Level: uint8(level)}
		if err := c.t.ToGroup(ctx, g.Group, m, &wire.Done{}); err != nil {
			return c.explainDenial(err)
		}
	}
	return nil
}

// ConfirmClock confirms that the nodes' clocks are correct. It releases the clock hold that follows a large forward
// jump ([Status.TimeHeld]), so that messages expire and become due according to the new time. It also resets a cluster
// time that is ahead of the nodes' clocks ([Status.TimeAhead]). If neither applies, it does nothing.
//
// The call fails unless the local clock agrees with the nodes' clocks. The principal must be an operator or have the
// admin permission on ">".
func (c *Client) ConfirmClock(ctx context.Context) error {
	if err := c.t.Usable(ctx); err != nil {
		return err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	status, err := c.Status(ctx)
	if err != nil {
		return c.explainDenial(err)
	}
	if status.TimeHeld == 0 && status.TimeAhead == 0 && status.Stores() {
		return nil
	}
	for _, g := range status.Groups {
		m := &wire.ClockConfirm{Group: g.Group, TimeMillis: c.t.Rig.Now().UnixMilli()}
		err := c.t.ToGroup(ctx, g.Group, m, &wire.Done{})
		if e, ok := errors.AsType[*errs.Error](err); ok && e.Code == errs.CodePreconditionFailed {
			e.Hint = "Correct the clock that is wrong, and try again"
		}
		if err != nil {
			return c.explainDenial(err)
		}
	}
	return nil
}

// NodeStart identifies one run of a node, from its start until it stops.
type NodeStart struct {
	Node      string
	ID        [16]byte
	Running   string // the version that the node is running
	Installed string // the version that it would run after a restart; not set by [Client.CheckNode]
}

// CheckNode returns an error unless the node is serving requests, has complete replicas of its groups, and can reach
// all other nodes. Like [Client.RehearseRestart] and [Client.RestartNode], it requires an operator and fails
// immediately if the node is down.
func (c *Client) CheckNode(ctx context.Context, node string) (NodeStart, error) {
	return c.askRestart(ctx, node, &wire.NodeRestart{Step: wire.RestartLook})
}

// RehearseRestart runs the checks of [Client.CheckNode], and also tests whether the node would start with the binary
// and configuration that are currently installed on its host.
func (c *Client) RehearseRestart(ctx context.Context, node string) (NodeStart, error) {
	return c.askRestart(ctx, node, &wire.NodeRestart{Step: wire.RestartRehearse})
}

// RestartNode restarts the run of a node that start identifies. It fails if the checks of [Client.RehearseRestart] fail
// or another node lacks a complete replica. The restart is complete when [Client.CheckNode] returns a different ID.
func (c *Client) RestartNode(ctx context.Context, start NodeStart) error {
	_, err := c.askRestart(ctx, start.Node, &wire.NodeRestart{Step: wire.RestartNow, Start: start.ID})
	return err
}

// askRestart asks one node to carry out a step of a restart, and returns the run that it reports.
func (c *Client) askRestart(ctx context.Context, name string, m *wire.NodeRestart) (NodeStart, error) {
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	nodes, err := c.findNodes(ctx, []string{name})
	if err != nil {
		return NodeStart{}, err
	}
	var r wire.NodeRestartReply
	err = c.askNode(ctx, nodes[0], m, &r)
	return NodeStart{name, r.Start, r.Running, r.Installed}, err
}

// NodeKeys is the status of one node's keys for encryption at rest.
type NodeKeys struct {
	Node string
	Err  error // set if the request to the node failed; the fields below are then zero

	Root    string    // the ID of the node's root key
	OldRoot bool      // the node's configuration lists that key as old_root_key
	Rotated time.Time // when the active data keys were created
	// OldKeys counts the replaced data keys that have not been retired yet. OldFiles and OldBytes are the number and
	// total size of the files that are still encrypted with them.
	OldKeys, OldFiles, OldBytes uint64
	Obstacle                    string // why re-encryption is not progressing, if known
}

// KeyStatus returns the status of the encryption keys of the named nodes, or of all nodes if none is named. The
// principal must be an operator or have the admin permission on ">".
func (c *Client) KeyStatus(ctx context.Context, nodes ...string) ([]NodeKeys, error) {
	return c.askKeys(ctx, &wire.KeyStatus{}, nodes)
}

// RotateDataKeys creates new data keys on the named nodes, or on all nodes if none is named. The nodes then re-encrypt
// their files in the background. The rotation is complete when [NodeKeys.OldKeys] is 0.
func (c *Client) RotateDataKeys(ctx context.Context, nodes ...string) ([]NodeKeys, error) {
	return c.askKeys(ctx, &wire.KeyRotate{}, nodes)
}

// RotateRootKey makes the named nodes, or all nodes if none is named, reload their configuration and switch to the root
// key that it specifies. Afterwards only that key can decrypt their data.
func (c *Client) RotateRootKey(ctx context.Context, nodes ...string) ([]NodeKeys, error) {
	return c.askKeys(ctx, &wire.KeyRotate{Root: true}, nodes)
}

// askKeys sends a request about encryption keys to the named nodes, or to all, concurrently. Each result has its node's
// error.
func (c *Client) askKeys(ctx context.Context, m wire.Message, names []string) ([]NodeKeys, error) {
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	nodes, err := c.findNodes(ctx, names)
	if err != nil {
		return nil, err
	}
	all := make([]NodeKeys, len(nodes))
	var asked sync.WaitGroup
	for i, n := range nodes {
		asked.Go(func() {
			var r wire.KeyStatusReply
			if err := c.askNode(ctx, n, m, &r); err != nil {
				all[i] = NodeKeys{Node: n.ID, Err: c.explainDenial(err)}
				return
			}
			all[i] = NodeKeys{
				Node: n.ID, Root: r.Root, OldRoot: r.OldRoot, Rotated: transport.TimeOf(r.RotatedMillis),
				OldKeys: r.OldKeys, OldFiles: r.OldFiles, OldBytes: r.OldBytes, Obstacle: r.Obstacle,
			}
		})
	}
	asked.Wait()
	return all, nil
}
