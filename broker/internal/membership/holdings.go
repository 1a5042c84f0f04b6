package membership

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/internal/sys/beat"
)

// HoldingsNode is what [Holdings] needs from its node.
type HoldingsNode interface {
	// OwnHoldings describes the groups that the node holds, in order. It returns nil until they have started.
	OwnHoldings() []peerrpc.Holding
}

// Holdings lets every node name the leader of every group, including those that it does not hold. Once the cluster has
// a layout, the nodes tell each other what they hold, every second and whenever a leader changes.
type Holdings struct {
	node   HoldingsNode
	o      *Options
	roster *Roster
	wake   chan struct{}
	best   []atomic.Pointer[peerrpc.Holding] // by group; nil if no other node has reported the group

	mu       sync.Mutex
	reports  map[string]holdingsReport // by node
	inFlight map[string]bool           // nodes with an exchange in progress; true if another one must follow
}

type holdingsReport struct {
	groups   []peerrpc.Holding
	received time.Time
}

func newHoldings(node HoldingsNode, o *Options, roster *Roster) *Holdings {
	return &Holdings{
		node: node, o: o, roster: roster, wake: make(chan struct{}, 1),
		best:    make([]atomic.Pointer[peerrpc.Holding], o.Groups+1),
		reports: map[string]holdingsReport{}, inFlight: map[string]bool{},
	}
}

// Of returns what a node has reported about the groups that it holds, in the order of the groups. It returns nil for
// another node that has been silent, and for all other nodes while the cluster has no layout. The caller must not
// modify the result.
func (h *Holdings) Of(node string) []peerrpc.Holding {
	if node == h.o.Self {
		return h.node.OwnHoldings()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if report := h.reports[node]; time.Since(report.received) < SilentAfter {
		return report.groups
	}
	return nil
}

var noReport peerrpc.Holding

// BestReport returns what the other nodes know about a mail group: a report of the latest term, from the leader if
// possible. It is empty if there is no report. The caller must not modify it.
func (h *Holdings) BestReport(group uint16) *peerrpc.Holding {
	return cmp.Or(h.best[group].Load(), &noReport)
}

// SendNow has this node's holdings sent to all other nodes without delay.
func (h *Holdings) SendNow() { background.Signal(h.wake) }

// HandleExchange stores the holdings of another node, and replies with those of this one.
func (h *Holdings) HandleExchange(from string, call *peerrpc.ExchangeHoldings) error {
	call.Reply = h.node.OwnHoldings()
	if call.Reply == nil {
		return peerrpc.ErrRefused
	}
	h.storeReport(from, call.Holdings)
	return nil
}

// storeReport stores which groups a node holds, and updates the best report of each of them.
func (h *Holdings) storeReport(node string, groups []peerrpc.Holding) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.reports[node] = holdingsReport{groups, time.Now()}
	for _, one := range groups {
		if one.Group != controlGroup && int(one.Group) <= h.o.Groups {
			h.chooseBestLocked(one.Group)
		}
	}
}

// chooseBestLocked picks the best report about a group: that of the latest term, preferably from the leader, or else
// from a node that knows the leader. The caller holds h.mu.
func (h *Holdings) chooseBestLocked(group uint16) {
	var best *peerrpc.Holding
	bestRank := 0
	for node, report := range h.reports {
		i := slices.IndexFunc(report.groups, func(one peerrpc.Holding) bool { return one.Group == group })
		if i < 0 {
			continue
		}
		one := &report.groups[i]
		rank := 1
		switch one.Leader {
		case "":
			rank = 0
		case node:
			rank = 2
		}
		if best == nil || one.Term > best.Term || one.Term == best.Term && rank > bestRank {
			best = one
			bestRank = rank
		}
	}
	h.best[group].Store(best)
}

// run exchanges holdings. Of each pair of nodes, the one with the lower name begins the regular exchanges.
func (h *Holdings) run(ctx context.Context) {
	exchanges := background.NewGroup(ctx)
	defer exchanges.Stop()
	for urgent := true; ; {
		h.forgetSilentNodes()
		if h.roster.Layout().Version > 0 {
			own := h.node.OwnHoldings()
			for _, m := range h.roster.Members() {
				connected := m.Node != h.o.Self && h.o.Peers.Reachable(m.Node)
				if connected && (urgent || m.Node > h.o.Self || h.Of(m.Node) == nil) {
					h.startExchange(exchanges, m.Node, own)
				}
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-h.wake:
			urgent = true
		case <-time.After(beat.Until(pollInterval)):
			urgent = false
		}
	}
}

// startExchange begins an exchange with a node. If one is in progress, the next one follows when that has ended.
func (h *Holdings) startExchange(exchanges *background.Group, node string, own []peerrpc.Holding) {
	h.mu.Lock()
	defer h.mu.Unlock()
	_, busy := h.inFlight[node]
	h.inFlight[node] = busy
	if busy {
		return
	}
	exchanges.Go(func(ctx context.Context) {
		for {
			call := &peerrpc.ExchangeHoldings{Holdings: own}
			if h.o.Peers.Call(ctx, node, call) == nil {
				h.storeReport(node, call.Reply)
			}
			if again := h.finishExchange(ctx, node); !again {
				return
			}
			own = h.node.OwnHoldings()
		}
	})
}

// finishExchange reports whether the caller must make another exchange with a node.
func (h *Holdings) finishExchange(ctx context.Context, node string) (again bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.inFlight[node] && ctx.Err() == nil {
		h.inFlight[node] = false
		return true
	}
	delete(h.inFlight, node)
	return false
}

// forgetSilentNodes removes the reports of silent or disconnected nodes, so that a dead leader is not named for long.
func (h *Holdings) forgetSilentNodes() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for node, report := range h.reports {
		if time.Since(report.received) >= SilentAfter || !h.o.Peers.Reachable(node) {
			delete(h.reports, node)
		}
	}
	for group := 1; group <= h.o.Groups; group++ {
		h.chooseBestLocked(uint16(group))
	}
}
