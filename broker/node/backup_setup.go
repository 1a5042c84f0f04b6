package node

import (
	"context"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// What a cluster has beside its rows: how it gets into a backup, and from there into a restored cluster.

// Setup returns what backups carry of this node's configuration.
func (n *Node) Setup() (s backup.NodeSetup) {
	if n.o.Setup != nil {
		s = n.o.Setup(n.keys.Status().Root)
	}
	s.Node = n.o.Node
	return s
}

// answerSetup answers seedSetup.
func (n *Node) answerSetup() ([]byte, error) {
	if n.joined.Load() == nil {
		return nil, raftlog.ErrNotFound // this node has not started itself yet
	}
	s := n.Setup()
	return s.Append([]byte{seedVersion}), nil
}

// beginSetup returns the cluster's setup with this node alone, or nil if the rows are of a level that has none.
func (m *making) beginSetup(control storage.Reader) (*backup.Setup, error) {
	raised, err := control.Levels()
	if err != nil || 1+len(raised) < machine.LevelSetup {
		return nil, err
	}
	return &backup.Setup{
		Nodes: []backup.NodeSetup{m.node.Setup()}, Recipients: m.row.Recipients,
		EveryMillis: m.row.EveryMillis, RateBytes: m.row.RateBytes,
	}, nil
}

// askSetups adds the other nodes to the setup. A node that does not answer is named, and keeps no backup from being
// made.
func (m *making) askSetups(ctx context.Context) error {
	n, setup := m.node, m.summary.Setup
	if setup == nil {
		return nil
	}
	others := slices.DeleteFunc(n.Members(), func(s MemberStatus) bool { return s.Node == n.o.Node })
	answers := make([][]byte, len(others))
	var all sync.WaitGroup
	for i, other := range others {
		if other.Reachable { // or the question would wait for its whole timeout
			all.Go(func() { answers[i], _ = n.askNode(ctx, other.Node, &seedQuestion{what: seedSetup}) })
		}
	}
	all.Wait()
	for i, other := range others {
		r := codec.NewReader(answers[i])
		if version, s := r.U8(), backup.ReadNodeSetup(&r); version == seedVersion && r.Done() == nil {
			s.Node = other.Node
			setup.Nodes = append(setup.Nodes, s)
		} else {
			setup.Silent = append(setup.Silent, other.Node)
		}
	}
	return context.Cause(ctx)
}
