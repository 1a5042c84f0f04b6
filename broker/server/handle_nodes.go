package server

import (
	"cmp"
	"context"
	"net"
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
	Show(context.Context) (copies int, nodes []node.NodeProgress)
	Try(context.Context, node.Edit) (changes bool, err error)
	Change(context.Context, node.Edit) error
	Answers(node string) bool
}

// layoutTimeout limits a request about the layout.
const layoutTimeout = 20 * time.Second

var stateNames = map[storage.NodeState]string{
	storage.NodeAdded: "added", storage.NodeJoining: "joining", storage.NodeMember: "member",
	storage.NodeLeaving: "leaving", storage.NodeWiping: "wiping", storage.NodeForced: "forced",
	storage.NodeRemoved: "removed",
}

func handleNodeList(r *request, _ *wire.NodeList) (wire.Message, error) {
	if err := r.mayAll(wire.ActionStat, ">"); err != nil {
		return nil, err
	}
	return r.background(func() (wire.Message, error) {
		ctx, cancel := context.WithTimeout(context.Background(), layoutTimeout)
		defer cancel()
		copies, nodes := r.server.o.Layouts.Show(ctx)
		reply := &wire.NodeListReply{Copies: uint8(copies), Settings: r.server.o.Inherited}
		for _, n := range nodes {
			reply.Nodes = append(reply.Nodes, wire.ListedNode{
				Node: n.Name, Address: n.Client, Peer: n.Peer, State: stateNames[n.State], Voter: n.Voter,
				Responds: n.Answers, Destroyed: n.Destroyed, WaitsFor: plainText(n.WaitsFor),
				DoneBytes: n.Done, TotalBytes: n.Total,
			})
		}
		return reply, nil
	})
}

func handleNodeChange(r *request, m *wire.NodeChange) (wire.Message, error) {
	if err := mayChangeNodes(r); err != nil {
		return nil, err
	}
	if err := pki.CheckID(m.Node); err != nil {
		return nil, refusal(wire.CodeBadRequest, "the node's name %v", err)
	}
	act := r.act(audit.NodeRemove, "node/"+m.Node, "")
	var edit node.Edit
	switch m.Action {
	case wire.NodeAdd:
		if !isHostPort(m.Address) || !isHostPort(m.Peer) {
			return nil, refusal(wire.CodeBadRequest, "the addresses of a node must be HOST:PORT")
		}
		act = r.act(audit.NodeAdd, "node/"+m.Node, "client=%s peer=%s", m.Address, m.Peer)
		edit = func(l *storage.Layout) (*storage.Layout, error) { return layout.Add(l, m.Node, m.Peer, m.Address) }
	case wire.NodeRemove:
		edit = func(l *storage.Layout) (*storage.Layout, error) { return layout.Remove(l, m.Node) }
	case wire.NodeForce:
		act.Act.Detail = "forced"
		edit = func(l *storage.Layout) (*storage.Layout, error) {
			return layout.Force(l, m.Node, r.server.o.Layouts.Answers(m.Node))
		}
	case wire.NodeDestroyed:
		act.Act.Detail = "destroyed"
		edit = func(l *storage.Layout) (*storage.Layout, error) { return layout.Destroy(l, m.Node) }
	case wire.NodeCancel:
		act.Act.Kind = audit.NodeCancel
		edit = func(l *storage.Layout) (*storage.Layout, error) { return layout.Cancel(l, m.Node) }
	default:
		return nil, refusal(wire.CodeUnsupported, "this node does not know the action %d", m.Action)
	}
	return changeLayout(r, act, edit)
}

func isHostPort(address string) bool {
	host, port, err := net.SplitHostPort(address)
	return err == nil && host != "" && port != "" && wire.CheckPrincipal(address) == nil
}

func handleClusterSet(r *request, m *wire.ClusterSet) (wire.Message, error) {
	if err := mayChangeNodes(r); err != nil || m.Copies == 0 {
		return &wire.Done{}, err
	}
	return changeLayout(r, r.act(audit.ClusterSet, "", "copies=%d", m.Copies),
		func(l *storage.Layout) (*storage.Layout, error) { return layout.SetCopies(l, int(m.Copies)) })
}

// mayChangeNodes admits only operators, because a new node gets all metadata and a removal destroys a copy.
func mayChangeNodes(r *request) error {
	if !r.isOperator() {
		return notOperator("only operators can change the nodes of a cluster")
	}
	r.group = r.server.control
	return cmp.Or(r.server.control.MustLead(), r.mayAdminister())
}

// changeLayout audits and applies an edit, unless the edit is refused or changes nothing.
func changeLayout(r *request, act *machine.Audit, edit node.Edit) (wire.Message, error) {
	return r.background(func() (wire.Message, error) {
		ctx, cancel := context.WithTimeout(context.Background(), layoutTimeout)
		defer cancel()
		layouts := r.server.o.Layouts
		changes, err := layouts.Try(ctx, edit)
		if changes {
			err = r.audited(act, func() error {
				if err := r.mayAdminister(); err != nil {
					return err
				}
				return layouts.Change(ctx, edit)
			})
		}
		return &wire.Done{}, err
	})
}
