package admin

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/wire"
)

// outsiderTimeout is short, because the host of a removed node is usually gone.
const outsiderTimeout = time.Second

// askOutsiders returns the answers of the context's nodes that are said not to be members. Whoever has said so may be
// the second cluster.
func (c *Client) askOutsiders(ctx context.Context) []*wire.ClusterStatusReply {
	ctx, cancel := context.WithTimeout(ctx, outsiderTimeout)
	defer cancel()
	nodes := c.t.Outsiders()
	replies := make([]*wire.ClusterStatusReply, len(nodes))
	var asked sync.WaitGroup
	for i, n := range nodes {
		asked.Go(func() {
			if reply := new(wire.ClusterStatusReply); n.AskAside(ctx, &wire.ClusterStatus{}, reply) {
				replies[i] = reply
			}
		})
	}
	asked.Wait()
	return slices.DeleteFunc(replies, func(r *wire.ClusterStatusReply) bool { return r == nil })
}

// findSplit notes the nodes whose answers cannot come from one cluster.
func (s *Status) findSplit(answers []*wire.ClusterStatusReply) {
	for _, a := range answers {
		conflicts := func(b *wire.ClusterStatusReply) bool { return excludes(a, b) || excludes(b, a) }
		if slices.ContainsFunc(answers, conflicts) {
			s.Disagreeing = append(s.Disagreeing, a.Node)
		}
	}
	slices.Sort(s.Disagreeing)
	if s.Disagreeing != nil && s.Health == HealthOK {
		s.Health = HealthDegraded
	}
}

// excludes reports whether a leads a cluster to which b cannot belong. Different members alone prove nothing, because
// every change reaches one node after another. But b must not follow a stranger, or be a stranger with a longer log.
func excludes(a, b *wire.ClusterStatusReply) bool {
	if !leadsControlGroup(a) || a.Incarnation != b.Incarnation {
		return false
	}
	isStranger := func(node string) bool {
		return node != "" && node != a.Node &&
			!slices.ContainsFunc(a.Nodes, func(n wire.NodeStatus) bool { return n.Node == node })
	}
	own, other := controlGroupOf(a), controlGroupOf(b)
	return isStranger(other.Leader) || other.Leader == "" && isStranger(b.Node) && other.Commit > own.Commit
}

func controlGroupOf(a *wire.ClusterStatusReply) wire.GroupStatus {
	for _, g := range a.Groups {
		if g.Group == transport.ControlGroup {
			return g
		}
	}
	return wire.GroupStatus{}
}
