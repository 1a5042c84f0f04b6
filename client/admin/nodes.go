package admin

import (
	"context"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/wire"
)

// Layout lists the nodes of a cluster.
type Layout struct {
	Copies int          // the number of voters that each group should have
	Nodes  []LayoutNode // sorted by name, including removed nodes
	// Settings are the values that the configuration of a new node should have, by key.
	Settings map[string]string
}

// The values of [LayoutNode.State].
const (
	NodeAdded   = "added"   // it has not connected yet
	NodeJoining = "joining" // it is copying the data
	NodeMember  = "member"
	NodeLeaving = "leaving" // it is passing its votes on
	NodeWiping  = "wiping"  // it is destroying its keys
	NodeForced  = "forced"  // it is considered dead, and is losing its votes
	NodeRemoved = "removed"
)

// LayoutNode is a node in a [Layout].
type LayoutNode struct {
	Name         string
	Client, Peer string // its addresses
	State        string
	Voter        bool // false for a spare, which has all data but no vote
	Responds     bool
	Destroyed    bool   // the disk of a removed node can no longer be read
	WaitsFor     string // why its state or its votes are not final; empty if they are
	// DoneBytes and TotalBytes are its progress in copying a snapshot, or after that the message bodies.
	DoneBytes, TotalBytes uint64
}

// Node returns the node with a name, or nil.
func (l *Layout) Node(name string) *LayoutNode {
	for i := range l.Nodes {
		if l.Nodes[i].Name == name {
			return &l.Nodes[i]
		}
	}
	return nil
}

// Layout returns the nodes of the cluster and what each is waiting for. It needs the stat permission on ">".
func (c *Client) Layout(ctx context.Context) (*Layout, error) {
	var reply wire.NodeListReply
	if err := c.askControl(ctx, &wire.NodeList{}, &reply); err != nil {
		return nil, c.t.LacksOn(">", wire.ActionStat, err)
	}
	c.t.Refresh(ctx) // The caller may be about to remove the only node that this client knows.
	l := &Layout{Copies: int(reply.Copies), Settings: map[string]string{}}
	for _, n := range reply.Nodes {
		l.Nodes = append(l.Nodes, LayoutNode{
			Name: n.Node, Client: n.Address, Peer: n.Peer, State: n.State, Voter: n.Voter, Responds: n.Responds,
			Destroyed: n.Destroyed, WaitsFor: n.WaitsFor, DoneBytes: n.DoneBytes, TotalBytes: n.TotalBytes,
		})
	}
	for _, s := range reply.Settings {
		l.Settings[s.Key] = s.Value
	}
	return l, nil
}

// AddNode lets a node join the cluster at the given addresses. The node also needs certificates and a data directory,
// which "sealmq node add" creates.
//
// Like the other calls that change nodes, AddNode requires an operator and feature level 4, and is safe to repeat. It
// returns once the cluster has recorded the change. [Client.Layout] shows the progress.
func (c *Client) AddNode(ctx context.Context, name, client, peer string) error {
	return c.changeNode(ctx, &wire.NodeChange{Action: wire.NodeAdd, Node: name, Address: client, Peer: peer})
}

// RemoveNode makes a node pass its votes on, destroy its keys and exit.
func (c *Client) RemoveNode(ctx context.Context, name string) error {
	return c.changeNode(ctx, &wire.NodeChange{Action: wire.NodeRemove, Node: name})
}

// ForceOutNode removes a dead node, even if no other node can take its place. It refuses a node that responds.
func (c *Client) ForceOutNode(ctx context.Context, name string) error {
	return c.changeNode(ctx, &wire.NodeChange{Action: wire.NodeForce, Node: name})
}

// NodeDestroyed records that the disk of a node that was forced out can no longer be read. Until then, no erasure is
// complete.
func (c *Client) NodeDestroyed(ctx context.Context, name string) error {
	return c.changeNode(ctx, &wire.NodeChange{Action: wire.NodeDestroyed, Node: name})
}

// CancelRemoval keeps a node that is being removed, unless it has begun to destroy its keys.
func (c *Client) CancelRemoval(ctx context.Context, name string) error {
	return c.changeNode(ctx, &wire.NodeChange{Action: wire.NodeCancel, Node: name})
}

// SetCopies sets the number of voters of each group to 3 or 5.
func (c *Client) SetCopies(ctx context.Context, copies int) error {
	if copies < 1 || copies > 255 {
		return errs.New(errs.CodeBadRequest, nil, "copies must be 3 or 5")
	}
	return c.askControl(ctx, &wire.ClusterSet{Copies: uint8(copies)}, &wire.Done{})
}

func (c *Client) changeNode(ctx context.Context, m *wire.NodeChange) error {
	if wire.CheckPrincipal(m.Node) != nil ||
		m.Action == wire.NodeAdd && (wire.CheckPrincipal(m.Address) != nil || wire.CheckPrincipal(m.Peer) != nil) {
		return errs.New(errs.CodeBadRequest, nil, "the name or an address of the node is empty or invalid")
	}
	return c.askControl(ctx, m, &wire.Done{})
}

// askControl sends a request about nodes to the leader of the control group.
func (c *Client) askControl(ctx context.Context, m, reply wire.Message) error {
	if err := c.t.Usable(ctx); err != nil {
		return err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	return c.t.ToGroup(ctx, transport.ControlGroup, m, reply)
}
