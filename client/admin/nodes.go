package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/wire"
)

// Layout lists the nodes of a cluster, and the groups that each of them holds.
type Layout struct {
	Copies int // the number of voters that each mail group should have
	// RepairAfter is how long a node may be silent before other nodes get its groups. If it is 0, they never do.
	RepairAfter time.Duration
	MoveRate    int64 // the limit for each move in bytes per second, or 0
	// MovesLeft is the number of copies of groups that are still to be made, and BytesLeft is their size.
	MovesLeft int
	BytesLeft int64
	Nodes     []LayoutNode  // sorted by name, including removed nodes
	Groups    []LayoutGroup // indexed by group; 0 is the control group
	// Settings are the values that the configuration of a new node should have, by key.
	Settings map[string]string
	// LeaderZone is the zone whose nodes should lead the groups, or "".
	LeaderZone string
}

// The values of [LayoutNode.State].
const (
	NodeAdded   = "added"   // it has not connected yet
	NodeJoining = "joining" // it is copying the control group
	NodeMember  = "member"
	NodeLeaving = "leaving" // it is passing its groups on
	NodeWiping  = "wiping"  // it is destroying its keys
	NodeForced  = "forced"  // it is considered dead, and is losing its votes
	NodeRemoved = "removed"
)

// LayoutNode is a node in a [Layout].
type LayoutNode struct {
	Name         string
	Client, Peer string // its addresses
	Zone         string
	State        string
	Voter        bool // it should vote in the control group
	Responds     bool
	Destroyed    bool          // the disk of a removed node can no longer be read
	SilentFor    time.Duration // how long it has not responded to the present leader of the control group
	WaitsFor     string        // why its state or its groups are not final; empty if they are
	Transfer
}

// LayoutGroup is a group in a [Layout].
type LayoutGroup struct {
	Group    uint16
	Voters   []string // the nodes that should vote, with the preferred leader first
	Learners []string // the nodes that should hold the group without a vote
	Leaving  []string // those voters and learners from which the group is moving away
	Leader   string   // empty if there is none
	Bytes    int64    // the size of its messages
	WaitsFor string   // why its nodes are not final; empty if they are
	Transfer
}

// Transfer is the progress in copying a snapshot, or after that the message bodies. It is zero if nothing is copied.
type Transfer struct {
	DoneBytes, TotalBytes uint64
	Left                  time.Duration // an estimate; 0 if there is none
}

func transferOf(t wire.Transfer) Transfer {
	return Transfer{t.DoneBytes, t.TotalBytes, time.Duration(t.LeftMillis) * time.Millisecond}
}

// Settled reports whether no node and no group waits for anything, so that no move is running or still to come.
func (l *Layout) Settled() bool {
	return !slices.ContainsFunc(l.Nodes, func(n LayoutNode) bool { return n.WaitsFor != "" }) &&
		!slices.ContainsFunc(l.Groups, func(g LayoutGroup) bool { return g.WaitsFor != "" })
}

// Undestroyed returns the nodes that were forced out, and whose disks may still be readable.
func (l *Layout) Undestroyed() (names []string) {
	for _, n := range l.Nodes {
		if (n.State == NodeForced || n.State == NodeRemoved) && !n.Destroyed {
			names = append(names, n.Name)
		}
	}
	return names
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
	l := &Layout{
		Copies: int(reply.Copies), RepairAfter: time.Duration(reply.RepairAfterMillis) * time.Millisecond,
		MoveRate: int64(reply.MoveRate), MovesLeft: int(reply.MovesLeft), BytesLeft: int64(reply.BytesLeft),
		Settings: map[string]string{}, LeaderZone: reply.LeaderZone(),
	}
	for _, n := range reply.Nodes {
		l.Nodes = append(l.Nodes, LayoutNode{
			Name: n.Node, Client: n.Address, Peer: n.Peer, Zone: n.Zone, State: n.State, Responds: n.Responds,
			Voter:     len(reply.Groups) > 0 && slices.Contains(reply.Groups[0].Voters, n.Node),
			Destroyed: n.Destroyed, SilentFor: time.Duration(n.SilentMillis) * time.Millisecond, WaitsFor: n.WaitsFor,
			Transfer: transferOf(n.Transfer),
		})
	}
	for id, g := range reply.Groups {
		l.Groups = append(l.Groups, LayoutGroup{
			uint16(id), g.Voters, g.Learners, g.Leaving, g.Leader, int64(g.Bytes), g.WaitsFor, transferOf(g.Transfer),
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
// Like the other calls that change nodes, AddNode requires an operator, and is safe to repeat. It returns once the
// cluster has recorded the change. [Client.Layout] shows the progress.
func (c *Client) AddNode(ctx context.Context, name, client, peer string) error {
	return c.AddNodeInZone(ctx, name, client, peer, "")
}

// AddNodeInZone is like [Client.AddNode] for a node that has a zone. Once the node runs, its own setting counts.
func (c *Client) AddNodeInZone(ctx context.Context, name, client, peer, zone string) error {
	if zone != "" && wire.CheckPrincipal(zone) != nil {
		return errs.New(errs.CodeBadRequest, nil, "a zone must be an ASCII name without spaces, such as eu-west-1a")
	}
	return c.changeNode(ctx, &wire.NodeChange{
		Action: wire.NodeAdd, Node: name, Address: client, Peer: peer, Zone: zone,
	})
}

// RemoveNode makes a node pass its groups on, destroy its keys and exit.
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

// SetCopies sets the number of voters of each mail group to 3 or 5.
func (c *Client) SetCopies(ctx context.Context, copies int) error {
	if copies < 1 || copies > 255 {
		return errs.New(errs.CodeBadRequest, nil, "copies must be 3 or 5")
	}
	return c.askControl(ctx, &wire.ClusterSet{Copies: uint8(copies)}, &wire.Done{})
}

// SetRepairAfter sets how long a node may be silent before other nodes get its groups. With 0, they never do.
func (c *Client) SetRepairAfter(ctx context.Context, after time.Duration) error {
	if after != 0 && after < time.Millisecond {
		return errs.New(errs.CodeBadRequest, nil, "repair-after is negative or too short")
	}
	return c.askControl(ctx, &wire.ClusterSet{RepairAfterMillis: cmp.Or(after.Milliseconds(), -1)}, &wire.Done{})
}

// SetMoveRate limits each move of a group to a number of bytes per second. With 0, there is no limit.
func (c *Client) SetMoveRate(ctx context.Context, bytesPerSecond int64) error {
	if bytesPerSecond < 0 {
		return errs.New(errs.CodeBadRequest, nil, "move-rate is negative")
	}
	return c.askControl(ctx, &wire.ClusterSet{MoveRate: cmp.Or(bytesPerSecond, -1)}, &wire.Done{})
}

// changeNode sends a change of membership to the control group, and then refreshes the client's list of nodes.
func (c *Client) changeNode(ctx context.Context, m *wire.NodeChange) error {
	if wire.CheckPrincipal(m.Node) != nil ||
		m.Action == wire.NodeAdd && (wire.CheckPrincipal(m.Address) != nil || wire.CheckPrincipal(m.Peer) != nil) {
		return errs.New(errs.CodeBadRequest, nil, "the name or an address of the node is empty or invalid")
	}
	if err := c.askControl(ctx, m, &wire.Done{}); err != nil {
		return err
	}
	c.t.Refresh(ctx) // The node that leaves may be the only one that this client knows.
	return nil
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

// AcceptVoters makes groups with this many voters count as healthy, although they have lost others. The next loss of a
// voter degrades the cluster again.
func (c *Client) AcceptVoters(ctx context.Context, voters int) error {
	if voters < 1 || voters > 255 {
		return errs.New(errs.CodeBadRequest, nil, "accept-voters must be from 1 to the number of copies")
	}
	m := new(wire.ClusterSet)
	m.SetAcceptVoters(uint8(voters))
	return c.askControl(ctx, m, &wire.Done{})
}

// SetLeaderZone makes the nodes of a zone lead the groups while they are healthy. With "", all nodes share that work.
// The cluster refuses a zone that has no node.
func (c *Client) SetLeaderZone(ctx context.Context, zone string) error {
	if zone != "" && wire.CheckPrincipal(zone) != nil {
		return errs.New(errs.CodeBadRequest, nil, "leader-zone must be an ASCII name without spaces")
	}
	m := new(wire.ClusterSet)
	m.SetLeaderZone(zone)
	return c.askControl(ctx, m, &wire.Done{})
}
