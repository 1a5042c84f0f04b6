package server

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net"
	"strings"
	"time"

	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// Layouts reads and changes the list of the cluster's nodes. See [node.Layouts].
type Layouts interface {
	Show(context.Context) node.Overview
	Try(context.Context, node.Edit) (changes bool, err error)
	Change(context.Context, node.Edit) error
	WantedVoters() int
}

// layoutTimeout limits a request about the layout.
const layoutTimeout = 20 * time.Second

var stateNames = map[storage.NodeState]string{
	storage.NodeAdded: "added", storage.NodeJoining: "joining", storage.NodeMember: "member",
	storage.NodeLeaving: "leaving", storage.NodeWiping: "wiping", storage.NodeForced: "forced",
	storage.NodeRemoved: "removed",
}

// handleNodeList lists the nodes and groups of the cluster's layout, with the progress of moves.
func handleNodeList(r *request, _ *wire.NodeList) (wire.Message, error) {
	if err := r.mayOnPattern(wire.ActionStat, ">"); err != nil {
		return nil, err
	}
	return r.respondInBackground(func() (wire.Message, error) {
		ctx, cancel := context.WithTimeout(context.Background(), layoutTimeout)
		defer cancel()
		reply := listNodes(r.server.o.Layouts.Show(ctx))
		reply.Settings = r.server.o.Inherited
		return reply, nil
	})
}

// listNodes converts an overview of the layout into the reply for a client.
func listNodes(o node.Overview) *wire.NodeListReply {
	transfer := func(t node.Transfer) wire.Transfer {
		return wire.Transfer{DoneBytes: t.Done, TotalBytes: t.Total, LeftMillis: uint64(t.Left.Milliseconds())}
	}
	reply := &wire.NodeListReply{
		Copies: o.Layout.Copies, RepairAfterMillis: uint64(o.Layout.RepairAfter.Milliseconds()),
		MoveRate: uint64(o.Layout.MoveRate), MovesLeft: uint64(o.Progress.MovesLeft),
		BytesLeft: uint64(o.Progress.BytesLeft),
	}
	if o.Layout.LeaderZone != "" {
		reply.SetLeaderZone(o.Layout.LeaderZone)
	}
	for _, n := range o.Layout.Nodes {
		seen := o.View.Nodes[n.Name]
		reply.Nodes = append(reply.Nodes, wire.ListedNode{
			Node: n.Name, Address: n.Client, Peer: n.Peer, Zone: n.Zone, State: stateNames[n.State],
			Responds: seen.Answers, Destroyed: n.Destroyed, SilentMillis: uint64(seen.SilentFor.Milliseconds()),
			WaitsFor: plainText(o.Progress.Nodes[n.Name]), Transfer: transfer(o.Nodes[n.Name]),
		})
	}
	for id, g := range o.Layout.Groups {
		reply.Groups = append(reply.Groups, wire.ListedGroup{
			Voters: g.Voters, Learners: g.Learners, Leaving: g.Leaving, Leader: o.Leaders[id],
			Bytes: uint64(o.View.Groups[id].Bytes), WaitsFor: plainText(o.Progress.Groups[id]),
			Transfer: transfer(o.Groups[id]),
		})
	}
	return reply
}

// handleNodeChange adds or removes a node, forces it out, records it as destroyed, or cancels its pending change.
func handleNodeChange(r *request, m *wire.NodeChange) (wire.Message, error) {
	if err := mayChangeNodes(r); err != nil {
		return nil, err
	}
	if err := pki.CheckID(m.Node); err != nil {
		return nil, refusal(wire.CodeBadRequest, "the node's name %v", err)
	}
	act := r.newAuditEvent(audit.NodeRemove, "node/"+m.Node, "")
	switch m.Action {
	case wire.NodeAdd:
		if !isHostPort(m.Address) || !isHostPort(m.Peer) {
			return nil, refusal(wire.CodeBadRequest, "the addresses of a node must be HOST:PORT")
		}
		if err := checkZone(m.Zone); err != nil {
			return nil, err
		}
		act = r.newAuditEvent(audit.NodeAdd, "node/"+m.Node, "%s", layout.Describe(m.Address, m.Peer, m.Zone))
	case wire.NodeRemove:
	case wire.NodeForce:
		act.Act.Detail = "forced"
	case wire.NodeDestroyed:
		act.Act.Detail = "destroyed"
	case wire.NodeCancel:
		act.Act.Kind = audit.NodeCancel
	default:
		return nil, refusal(wire.CodeUnsupported, "this node does not know the action %d", m.Action)
	}
	return changeLayout(r, act, func(l *storage.Layout, v *layout.View) (*storage.Layout, error) {
		switch m.Action {
		case wire.NodeAdd:
			return layout.Add(l, m.Node, m.Peer, m.Address, m.Zone)
		case wire.NodeRemove:
			return layout.Remove(l, v, m.Node)
		case wire.NodeForce:
			return layout.Force(l, m.Node, v.Nodes[m.Node].Answers)
		case wire.NodeDestroyed:
			return layout.Destroy(l, m.Node)
		}
		return layout.Cancel(l, m.Node)
	})
}

// checkZone rejects a zone name that is neither empty nor valid.
func checkZone(zone string) error {
	if zone != "" && wire.CheckPrincipal(zone) != nil {
		return refusal(wire.CodeBadRequest, "a zone must be an ASCII name without spaces, such as eu-west-1a")
	}
	return nil
}

func isHostPort(address string) bool {
	host, port, err := net.SplitHostPort(address)
	return err == nil && host != "" && port != "" && wire.CheckPrincipal(address) == nil
}

// handleClusterSet changes the settings of the layout that the request has, such as the number of copies and the move
// rate.
func handleClusterSet(r *request, m *wire.ClusterSet) (wire.Message, error) {
	if err := mayChangeNodes(r); err != nil {
		return nil, err
	}
	if m.RepairAfterMillis > math.MaxInt64/int64(time.Millisecond) {
		return nil, refusal(wire.CodeBadRequest, "repair-after is too long: turn it off instead")
	}
	after, rate := time.Duration(max(m.RepairAfterMillis, 0))*time.Millisecond, max(m.MoveRate, 0)
	voters, accepts := m.AcceptVoters()
	zone, setsZone := m.LeaderZone()
	if err := checkZone(zone); setsZone && err != nil {
		return nil, err
	}
	var details []string
	describe := func(name string, given int64, value any) {
		if given < 0 {
			value = "off"
		}
		if given != 0 {
			details = append(details, fmt.Sprintf("%s=%v", name, value))
		}
	}
	describe("copies", int64(m.Copies), m.Copies)
	describe("repair-after", m.RepairAfterMillis, after)
	describe("move-rate", m.MoveRate, rate)
	describe("accept-voters", int64(voters), voters)
	if setsZone {
		details = append(details, "leader-zone="+cmp.Or(zone, "off"))
	}
	act := r.newAuditEvent(audit.ClusterSet, "", "%s", strings.Join(details, " "))
	return changeLayout(r, act, func(l *storage.Layout, v *layout.View) (_ *storage.Layout, err error) {
		if m.Copies != 0 {
			l, err = layout.SetCopies(l, v, int(m.Copies))
		}
		if m.RepairAfterMillis != 0 && err == nil {
			l, err = layout.SetRepairAfter(l, after)
		}
		if m.MoveRate != 0 && err == nil {
			l, err = layout.SetMoveRate(l, rate)
		}
		if setsZone && err == nil {
			l, err = layout.SetLeaderZone(l, zone)
		}
		if accepts && err == nil {
			l, err = layout.AcceptVoters(l, int(voters))
		}
		return l, err
	})
}

// mayChangeNodes returns an error unless the caller is an operator and this node leads the control group. Only
// operators are admitted, because a new node gets all metadata and a removal destroys a copy.
func mayChangeNodes(r *request) error {
	if !r.isOperator() {
		return notOperator("only operators can change the nodes of a cluster")
	}
	r.group = r.server.control
	return cmp.Or(r.server.control.MustLead(), r.mayAdminister())
}

// changeLayout audits and applies an edit, unless the edit is refused or changes nothing.
func changeLayout(r *request, act *machine.Audit, edit node.Edit) (wire.Message, error) {
	return r.respondInBackground(func() (wire.Message, error) {
		ctx, cancel := context.WithTimeout(context.Background(), layoutTimeout)
		defer cancel()
		layouts := r.server.o.Layouts
		changes, err := layouts.Try(ctx, edit)
		if changes {
			err = r.runAudited(act, func() error {
				if err := r.mayAdminister(); err != nil {
					return err
				}
				return layouts.Change(ctx, edit)
			})
		}
		return &wire.Done{}, err
	})
}
