package transport

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/wire"
)

// AnyName is the name of an address that stands for the whole cluster. Any node of the cluster may respond there, and
// the connection then belongs to that node. Only the client's own configuration can give such an address.
const AnyName = ""

// addConfigured adds the nodes of the client's configuration. They are never forgotten, because a restored cluster may
// appear at their addresses.
func (r *routes) addConfigured(addresses map[string]string) {
	for id, address := range addresses {
		if n := r.addNode(id, address); n != nil {
			r.mu.Lock()
			n.configured = true
			r.mu.Unlock()
		}
	}
}

// learnNode returns a node that the cluster has named, and adds it if it is new. It returns nil if the name is empty,
// or if there are too many nodes to add another.
func (r *routes) learnNode(id, address string) *Node {
	if id == AnyName {
		return nil
	}
	return r.addNode(id, address)
}

// addNode returns the node with a name, which it adds if there is room, and suggests an address for it. It may return
// nil.
func (r *routes) addNode(id, address string) *Node {
	r.mu.Lock()
	n := r.nodes[id]
	if n == nil && len(r.nodes) < wire.Nodes {
		n = &Node{t: r.t, ID: id}
		n.dialling.timeout = dialTimeout
		r.nodes[id] = n
	}
	r.mu.Unlock()
	if n != nil {
		n.suggestAddress(address)
	}
	return n
}

// forgetRemoved forgets the nodes that the newest slot map lacks. Their addresses may belong to other hosts by now.
func (r *routes) forgetRemoved() {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.nodes, func(id string, n *Node) bool { return !n.configured && r.isRemovedLocked(id) })
	maps.DeleteFunc(r.leaders, func(_ uint16, l leader) bool { return r.isRemovedLocked(l.node) })
}

// isRemoved reports whether the client has a slot map, and that map lacks a node.
func (r *routes) isRemoved(id string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.isRemovedLocked(id)
}

func (r *routes) isRemovedLocked(id string) bool {
	_, member := r.members[id]
	return !member && len(r.members) > 0 && id != AnyName
}

// KnownNodes returns the nodes in the order in which to try them: those with a connection, the cluster's own address,
// the other members, and last those that were removed. Until the members are known, the configured nodes stand in for
// them. Within each class, the order is random.
func (r *routes) KnownNodes() []*Node {
	r.mu.Lock()
	nodes := slices.Collect(maps.Values(r.nodes))
	likely := make(map[*Node]bool, len(nodes))
	for _, n := range nodes {
		likely[n] = !r.isRemovedLocked(n.ID) && (r.known || n.configured)
	}
	r.mu.Unlock()
	rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	class := make(map[*Node]int, len(nodes))
	for _, n := range nodes {
		switch {
		case n.liveConn() != nil:
		case n.ID == AnyName:
			class[n] = 1
		case likely[n]:
			class[n] = 2
		default:
			class[n] = 3
		}
	}
	slices.SortStableFunc(nodes, func(a, b *Node) int { return cmp.Compare(class[a], class[b]) })
	return nodes
}

// failingLast moves the failing nodes to the end. That order suits only a caller that hedges: one that dials in turn
// would wait for every address that hangs before it reached a node that has recovered.
func failingLast(nodes []*Node) []*Node {
	var first, last []*Node
	for _, n := range nodes {
		if n.isFailing() {
			last = append(last, n)
		} else {
			first = append(first, n)
		}
	}
	return append(first, last...)
}

const (
	// enoughAnswers is the number of nodes whose answers a client believes. If it asked on, every client would connect
	// to every node during an election.
	enoughAnswers = 3
	// widenEvery is how often a client that lacks a leader connects to one more node, because the nodes that it has
	// asked may all be cut off from the others.
	widenEvery = 2 * time.Second
)

// worthAsking reports whether to ask another node, after a number of answers that each lacked a leader.
func (r *routes) worthAsking(n *Node, answers int) bool {
	return answers < enoughAnswers || n.liveConn() != nil || r.mayWiden()
}

// mayWiden reports whether the client may connect to one more node in search of a leader. It allows that once in
// widenEvery.
func (r *routes) mayWiden() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.widened) < widenEvery {
		return false
	}
	r.widened = time.Now()
	return true
}

// nodesEvery is how often a client asks for the slot map, so that it learns of new nodes before its own are gone.
const nodesEvery = 10 * time.Minute

// watchNodes fetches the slot map regularly until the client is closed, so that it learns of new nodes.
func (r *routes) watchNodes() {
	for beat.Sleep(r.t.ctx, max(nodesEvery, r.t.LookEvery)) == nil {
		ctx, stop := pace.WithDeadline(r.t.ctx)
		r.Refresh(ctx) // a failure shows in the next request
		stop()
	}
}

// Members returns the nodes of the newest slot map in random order, those with a connection first. Before the first
// slot map, it returns all known nodes.
func (r *routes) Members() []*Node {
	return slices.DeleteFunc(r.KnownNodes(), func(n *Node) bool { return n.ID == AnyName || r.isRemoved(n.ID) })
}
