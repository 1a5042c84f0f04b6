package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/internal/beat"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/raftlog"
)

// Every node must be able to name the leader of every group, including those that it does not hold. Once the cluster
// has a layout, the nodes therefore tell each other what they hold, every second and whenever a leader changes.
//
//	holdings  u8 version 1, u8 groups, and for each: u16 group, u8 flags, u8 level, bytes8 leader, u8 voters,
//	          bytes8 voter..., and as uvarints term, commit, applied, mailboxes, live bytes, held ms, ahead ms

// Holding is what a node reports about a group that it holds.
type Holding = peerrpc.Holding

const holdingVote, holdingLacksBodies = 1, 2

func appendHoldings(dst []byte, all []Holding) []byte {
	dst = append(dst, seedVersion, byte(len(all)))
	for _, h := range all {
		flags := byte(0)
		if h.Vote {
			flags |= holdingVote
		}
		if h.LacksBodies {
			flags |= holdingLacksBodies
		}
		dst = codec.AppendBytes8(append(codec.AppendU16(dst, h.Group), flags, h.Level), []byte(h.Leader))
		dst = append(dst, byte(len(h.Voters)))
		for _, voter := range h.Voters {
			dst = codec.AppendBytes8(dst, []byte(voter))
		}
		for _, v := range [...]uint64{h.Term, h.Commit, h.Applied, uint64(h.Mailboxes), h.LiveBytes,
			uint64(h.Time.Held.Milliseconds()), uint64(h.Time.Ahead.Milliseconds())} {
			dst = codec.AppendUvarint(dst, v)
		}
	}
	return dst
}

// parseHoldings ignores what follows the groups, so that a later version can add to the end.
func parseHoldings(b []byte) (all []Holding, err error) {
	r := codec.NewReader(b)
	version, groups := r.U8(), int(r.U8())
	if version != seedVersion || groups > MaxGroups+1 {
		return nil, errSeedMessage
	}
	for range groups {
		h := Holding{Group: r.U16()}
		flags := r.U8()
		h.Vote, h.LacksBodies = flags&holdingVote != 0, flags&holdingLacksBodies != 0
		h.Level, h.Leader = r.U8(), string(r.Bytes8())
		for range min(int(r.U8()), r.Len()) {
			h.Voters = append(h.Voters, string(r.Bytes8()))
		}
		h.Term, h.Commit, h.Applied = r.Uvarint(), r.Uvarint(), r.Uvarint()
		h.Mailboxes, h.LiveBytes = int(r.Uvarint()), r.Uvarint()
		h.Time = TimeState{time.Duration(r.Uvarint()) * time.Millisecond, time.Duration(r.Uvarint()) * time.Millisecond}
		all = append(all, h)
	}
	return all, r.Err()
}

// holdings has the latest holdings of the other nodes.
type holdings struct {
	node    *Node
	changed chan struct{} // has room for one signal, that this node's holdings should be sent at once

	mu     sync.Mutex
	said   map[string]saidHoldings
	asking map[string]bool // nodes with an exchange under way; true if another one must follow
}

type saidHoldings struct {
	all []Holding
	at  time.Time
}

func (h *holdings) prepare(n *Node) {
	h.node, h.changed = n, make(chan struct{}, 1)
	h.said, h.asking = map[string]saidHoldings{}, map[string]bool{}
}

// Holdings returns what a node has reported about the groups that it holds, in the order of the groups. It returns nil
// for another node that has been silent, and for all other nodes while the cluster has no layout. The caller must not
// modify the result.
func (n *Node) Holdings(member string) []Holding {
	if member == n.o.Node {
		return n.holdings.own()
	}
	n.holdings.mu.Lock()
	defer n.holdings.mu.Unlock()
	if said := n.holdings.said[member]; time.Since(said.at) < silentAfter {
		return said.all
	}
	return nil
}

func (h *holdings) own() (all []Holding) {
	n := h.node
	if n.joined.Load() == nil {
		return nil
	}
	describe := func(g *Group) Holding {
		at := g.Status()
		voters, _ := g.replicas()
		return Holding{
			Group: g.id, Term: at.Term, Commit: at.Commit, Applied: at.Applied, Leader: at.Leader, Level: g.Level(),
			Vote: g.HasVote(), Voters: voters, Time: g.TimeState(),
		}
	}
	all = append(all, describe(&n.control.Group))
	for g := range n.held() {
		one := describe(&g.Group)
		one.LacksBodies, one.Mailboxes, one.LiveBytes = g.lacksBelow.Load() > 0, g.Mailboxes(), g.liveBytes()
		all = append(all, one)
	}
	return all
}

// answer answers seedHoldings.
func (h *holdings) answer(node string, theirs []byte) ([]byte, error) {
	if h.node.joined.Load() == nil {
		return nil, raftlog.ErrNotFound
	}
	return appendHoldings(nil, h.own()), h.note(node, theirs)
}

func (h *holdings) note(node string, message []byte) error {
	all, err := parseHoldings(message)
	if err == nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.said[node] = saidHoldings{all, time.Now()}
		for _, one := range all {
			if one.Group != controlGroup && int(one.Group) <= len(h.node.mail) {
				h.sumUp(h.node.mail[one.Group-1])
			}
		}
	}
	return err
}

// sumUp chooses the report that describes a group best: that of the latest term, from its leader if possible. The
// caller holds the lock.
func (h *holdings) sumUp(g *MailGroup) {
	var best *Holding
	bestRank := 0
	for node, said := range h.said {
		i := slices.IndexFunc(said.all, func(one Holding) bool { return one.Group == g.id })
		if i < 0 {
			continue
		}
		one, rank := &said.all[i], 1
		switch one.Leader {
		case "":
			rank = 0
		case node:
			rank = 2
		}
		if best == nil || one.Term > best.Term || one.Term == best.Term && rank > bestRank {
			best, bestRank = one, rank
		}
	}
	g.reported.Store(best)
}

// run exchanges holdings as long as the node runs. Of each pair of nodes, one begins the regular exchanges.
func (h *holdings) run(ctx context.Context) {
	n := h.node
	for urgent := true; ; {
		if h.forget(); n.LayoutVersion() > 0 {
			question := &seedQuestion{what: seedHoldings, payload: appendHoldings(nil, h.own())}
			for _, m := range n.Members() {
				if m.Node != n.o.Node && n.host.Reachable(m.Node) &&
					(urgent || m.Node > n.o.Node || n.Holdings(m.Node) == nil) {
					h.exchange(ctx, m.Node, question)
				}
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-h.changed:
			urgent = true
		case <-time.After(beat.Until(reportLook)):
			urgent = false
		}
	}
}

// exchange begins an exchange with a node. If one is under way, the next one follows when that has ended.
func (h *holdings) exchange(ctx context.Context, node string, question *seedQuestion) {
	h.mu.Lock()
	defer h.mu.Unlock()
	_, busy := h.asking[node]
	if h.asking[node] = busy; busy {
		return
	}
	h.node.tasks.Go(func(context.Context) {
		for again := true; again; {
			if answer, err := h.node.askNode(ctx, node, question); err == nil {
				h.note(node, answer)
			}
			h.mu.Lock()
			if again = h.asking[node] && ctx.Err() == nil; again {
				h.asking[node] = false
			} else {
				delete(h.asking, node)
			}
			h.mu.Unlock()
			if again {
				question = &seedQuestion{what: seedHoldings, payload: appendHoldings(nil, h.own())}
			}
		}
	})
}

// forget removes the reports of nodes that are silent or disconnected, so that a dead leader is not named for long.
func (h *holdings) forget() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for node, said := range h.said {
		if time.Since(said.at) >= silentAfter || !h.node.host.Reachable(node) {
			delete(h.said, node)
		}
	}
	for _, g := range h.node.mail {
		h.sumUp(g)
	}
}
