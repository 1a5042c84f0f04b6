package node

import (
	"context"
	"sync"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// controlGroup is the id of the group that holds grants; mail groups are 1 to N.
const controlGroup = 0

// Control is this node's replica of the control group, which stores the grants that authorize requests.
type Control struct {
	Group
	machine       *machine.Control
	freshness     freshness
	leaderChanged chan struct{} // has room for one signal, that the leader has changed
	grantsChanged chan struct{} // has room for one signal, that the grants have changed
	grantsVersion uint64        // of the grants after the last run of entries; only the applying goroutine uses it

	memberships memberships
}

// newControl creates this node's replica of the control group, without starting it.
func newControl(n *Node, rules *machine.Control) *Control {
	return &Control{
		machine: rules, Group: n.newGroup(controlGroup, rules), leaderChanged: make(chan struct{}, 1),
		grantsChanged: make(chan struct{}, 1), grantsVersion: rules.Grants().Version(),
	}
}

// onLeaderChange wakes keepGrantsFresh, so that a node that has just started can authorize requests soon.
func (c *Control) onLeaderChange(raftlog.LeaderState) { background.Signal(c.leaderChanged) }

// onApplied runs after each batch of applied entries. It queues a new configuration for the audit log, publishes a new
// layout, and signals if the grants have changed.
func (c *Control) onApplied() {
	c.memberships.add(c.machine.Applied())
	c.publishLayout()
	if v := c.machine.Grants().Version(); v != c.grantsVersion {
		c.grantsVersion = v
		background.Signal(c.grantsChanged)
	}
}

// publishLayout gives the applied layout to the roster. If the layout is newer, it notifies the Raft host and the
// membership service.
func (c *Control) publishLayout() {
	if n := c.node; n.membership.Roster.AdoptLayout(c.machine.Layout()) {
		n.host.RosterChanged()
		n.membership.LayoutChanged()
	}
}

// appliedIndex returns how far this node has applied the control group, and so which grants it decides by.
func (c *Control) appliedIndex() uint64 { return c.machine.Applied().Index }

// Grants returns this node's copy of the grants. Use it for authorization only while [Control.Fresh] is true.
func (c *Control) Grants() *machine.Grants { return c.machine.Grants() }

// Renewals returns the certificates that the cluster stores for renewal.
func (c *Control) Renewals() machine.Renewals { return c.machine.Renewals() }

// callLeader asks the leader of the control group to propose a command.
func (c *Control) callLeader(ctx context.Context, call peerrpc.Call) error {
	if err := c.checkFloor(); err != nil {
		return err
	}
	return c.node.rpc.Call(ctx, c.Leader(), call)
}

// KeepCertificate stores a client's certificate in the cluster, through the leader of the control group.
func (c *Control) KeepCertificate(ctx context.Context, command *machine.CertificateSeen) (machine.Code, error) {
	call := &peerrpc.KeepCertificate{Command: *command}
	err := c.callLeader(ctx, call)
	return call.Code, err
}

// KeepStatements stores the signed name of a client, through the leader of the control group.
func (c *Control) KeepStatements(ctx context.Context, command *machine.StatementPut) (machine.Code, error) {
	call := &peerrpc.KeepStatements{Command: *command}
	err := c.callLeader(ctx, call)
	return call.Code, err
}

// Layout returns the layout that this node has applied. The caller must not modify it.
func (c *Control) Layout() *storage.Layout { return c.machine.Layout() }

// Configuration returns the names of the replicas in the configuration that this node has applied.
func (c *Control) Configuration() (voters, learners []string) {
	return raftlog.Replicas(c.machine.Applied().Config)
}

// Backups returns the replicated state of the cluster's backups.
func (c *Control) Backups() *machine.Backups { return c.machine.Backups() }

// Changed returns a channel that becomes ready when the grants may have changed since the last receive from it.
func (c *Control) Changed() <-chan struct{} { return c.grantsChanged }

// Behind returns the nodes that may not have applied the control group's log up to index, divided into reachable and
// unreachable nodes. It queries all other nodes concurrently, skips the nodes in served, and adds to served every node
// that has applied index.
func (c *Control) Behind(index uint64, served map[string]bool) (reached, away []string) {
	n := c.node
	ctx, cancel := context.WithTimeout(context.Background(), n.o.RaftTimeout)
	defer cancel()
	members := n.Members()
	asked, applied := make([]bool, len(members)), make([]uint64, len(members))
	var all sync.WaitGroup
	for i, m := range members {
		asked[i] = m.Node != n.o.Node && !served[m.Node] && n.host.Reachable(m.Node)
		if asked[i] {
			all.Go(func() { applied[i], _ = c.log.AppliedBy(ctx, m.Node) })
		}
	}
	all.Wait()
	for i, m := range members {
		switch {
		case m.Node == n.o.Node || served[m.Node]:
		case applied[i] >= index:
			served[m.Node] = true
		case asked[i]:
			reached = append(reached, m.Node)
		default:
			away = append(away, m.Node)
		}
	}
	return reached, away
}
