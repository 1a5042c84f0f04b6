package raftlog

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// The leader of a group compares its configuration with the wanted one, and makes one change at a time. It stores no
// progress, so any later leader continues. Safety rests on nextChange alone: a stale or wrong goal only wastes work.

// Wanted is the configuration that a group should have, as the names of nodes.
type Wanted struct {
	Voters   []string
	Learners []string // get all entries, but do not vote
}

func (w Wanted) has(node string) bool {
	return slices.Contains(w.Voters, node) || slices.Contains(w.Learners, node)
}

// replicaStatus is what a leader knows about a node.
type replicaStatus struct {
	replica string // that is connected; "" if none is
	current bool   // it follows this leader, and has applied the configuration and all that was committed when asked
}

type changeKind uint8

const (
	changeNone changeKind = iota
	changeRemove
	changeAdd // as a learner, in place of an earlier replica of the node if there is one
	changeDemote
	changeHandOver // the leader itself must be demoted, so the replica takes over first
	changePromote
)

type change struct {
	kind    changeKind
	replica raft.ServerID
}

// nextChange returns the next safe step from a configuration towards the wanted one.
func nextChange(servers []raft.Server, leader string, w Wanted, seen map[string]replicaStatus) change {
	has := map[string]raft.ServerID{}
	for _, s := range servers {
		if s.Suffrage != raft.Voter && !w.has(nodeOf(s.ID)) {
			return change{changeRemove, s.ID}
		}
		has[nodeOf(s.ID)] = s.ID
	}
	for _, node := range slices.Concat(w.Voters, w.Learners) {
		old, known := has[node]
		if replica := seen[node].replica; replica != "" && (!known || numberOf(replica) > numberOf(old)) {
			return change{changeAdd, raft.ServerID(replica)}
		}
	}
	return nextVoteChange(servers, leader, w, seen)
}

// nextVoteChange is the part of nextChange that changes the quorum. The current voters must be a majority afterwards.
//
// A silent voter goes before its successor is promoted, and a current one goes after that. There are thus never four
// voters of which one is already dead, and a group never has fewer current voters than it had.
func nextVoteChange(servers []raft.Server, leader string, w Wanted, seen map[string]replicaStatus) change {
	var staying, silent, going, waiting []raft.ServerID // the first three are voters, and all but silent are current
	voters := 0
	for _, s := range servers {
		at := seen[nodeOf(s.ID)]
		current, wanted := at.current && at.replica == string(s.ID), slices.Contains(w.Voters, nodeOf(s.ID))
		if s.Suffrage != raft.Voter {
			if wanted && current {
				waiting = append(waiting, s.ID)
			}
			continue
		}
		voters++
		switch {
		case wanted && current:
			staying = append(staying, s.ID)
		case current:
			going = append(going, s.ID)
		case !wanted:
			silent = append(silent, s.ID)
		}
	}
	current, surplus := len(staying)+len(going), voters > len(w.Voters)
	switch allCurrent := current == voters; {
	case len(silent) > 0 && (surplus || len(waiting) > 0) && current > (voters-1)/2:
		return change{changeDemote, silent[0]}
	case surplus && allCurrent:
		if i := slices.IndexFunc(going, func(id raft.ServerID) bool { return string(id) != leader }); i >= 0 {
			return change{changeDemote, going[i]}
		}
		return change{changeHandOver, staying[0]} // only the leader is going, and a group wants at least one voter
	case len(waiting) > 0 && (voters < len(w.Voters) && current+1 > (voters+1)/2 || !surplus && allCurrent):
		return change{changePromote, waiting[0]}
	}
	return change{}
}

// reconfigure changes the configuration until it is the wanted one, or until no change is possible at present.
func (g *Group) reconfigure() {
	for g.State().Leading && !g.stopped() {
		w, ok := g.host.o.Roster.Wanted(g.id)
		// Raft does not tell the index of its configuration. With the applied one, Raft refuses a change that was
		// judged before another one.
		at := g.machine.Applied()
		c, err := parseConfiguration(at.Config)
		if !ok || err != nil {
			return
		}
		seen := g.findConnectedReplicas(c.Servers, w)
		next := nextChange(c.Servers, g.host.o.Replica, w, seen)
		if next.kind >= changeDemote { // only now is it worth asking the replicas
			next = g.probeForVoteChange(c.Servers, w, seen)
		}
		if next.kind == changeNone {
			return
		}
		if err := g.applyChange(next, c.Servers, at.ConfigIndex); err != nil {
			g.host.repeated.Warn("cannot change the members of a group yet", "group", g.id, "replica", next.replica,
				"error", err)
			return
		}
	}
}

// findConnectedReplicas returns, by node, the connected replicas of the configured and the wanted nodes, including this
// one. It marks them all as current without asking them.
func (g *Group) findConnectedReplicas(servers []raft.Server, w Wanted) map[string]replicaStatus {
	seen := map[string]replicaStatus{g.host.o.Node: {g.host.o.Replica, true}}
	nodes := slices.Concat(w.Voters, w.Learners)
	for _, s := range servers {
		nodes = append(nodes, nodeOf(s.ID))
	}
	for _, node := range nodes {
		if p := g.host.findPeer(node); p != nil {
			if c, _ := p.control.currentConn(); c != nil && !g.host.admission(c.replica).isBanned() {
				seen[node] = replicaStatus{c.replica, true}
			}
		}
	}
	return seen
}

// probeForVoteChange asks the connected replicas whether they have caught up, and returns the promotion, demotion or
// handover that is safe as a result. A promotion does not wait for the remaining replies, because it may be what keeps
// the quorum when another voter fails.
func (g *Group) probeForVoteChange(servers []raft.Server, w Wanted, connected map[string]replicaStatus) (next change) {
	replies := make(chan replicaStatus, len(servers))
	for _, s := range servers {
		g.host.work.Go(func() {
			id := string(s.ID)
			replies <- replicaStatus{
				id, id == g.host.o.Replica || connected[nodeOf(id)].replica == id && g.awaitCaughtUp(s),
			}
		})
	}
	seen := map[string]replicaStatus{}
	for range servers {
		at := <-replies
		seen[nodeOf(at.replica)] = at
		next = nextVoteChange(servers, g.host.o.Replica, w, seen)
		if next.kind == changePromote {
			break
		}
	}
	return next
}

// awaitCaughtUp waits, at most for the timeout, until a replica has applied everything that was committed at the call.
// It reports whether the replica has. One that is still taking its snapshot reports an index too, but no term.
func (g *Group) awaitCaughtUp(s raft.Server) bool {
	index, term := g.raft.CommitIndex(), g.raft.CurrentTerm()
	for start := time.Now(); time.Since(start) < g.host.o.Timeout && !g.stopped(); time.Sleep(g.host.o.Timeout / 20) {
		if at, err := g.transport.fetchProgress(s.ID, s.Address); err == nil && at.term == term && at.applied >= index {
			return true
		}
	}
	return false
}

// applyChange carries out one membership change or handover, and waits for its result. index is that of the
// configuration from which the change was derived, and Raft refuses the change if the configuration has changed since.
// Adding a replica first removes the node's earlier one.
func (g *Group) applyChange(c change, servers []raft.Server, index uint64) error {
	wait, node := 5*g.host.o.Timeout, nodeOf(c.replica)
	old := slices.IndexFunc(servers, func(s raft.Server) bool { return nodeOf(s.ID) == node })
	switch c.kind {
	case changeHandOver:
		return g.TransferLeadership(node)
	case changeRemove:
		g.host.log.Info("removing a replica", "group", g.id, "replica", c.replica)
		return g.awaitChange(g.raft.RemoveServer(c.replica, index, wait))
	case changeDemote:
		g.host.log.Info("taking the vote of a replica", "group", g.id, "replica", c.replica)
		return g.awaitChange(g.raft.DemoteVoter(c.replica, index, wait))
	case changePromote:
		return g.awaitChange(g.raft.AddVoter(c.replica, servers[old].Address, index, wait))
	}
	if tell := g.host.o.Admitting; tell != nil {
		if err := tell(g.id, node, string(c.replica)); err != nil {
			return err
		}
	}
	if old >= 0 {
		g.host.log.Info("replacing a replica", "group", g.id, "old", servers[old].ID, "new", c.replica)
		removal := g.raft.RemoveServer(servers[old].ID, index, wait)
		if err := g.awaitChange(removal); err != nil {
			return err
		}
		index, servers = removal.Index(), slices.Delete(slices.Clone(servers), old, old+1)
	}
	return g.awaitChange(g.raft.AddNonvoter(c.replica, g.newAddress(c.replica, servers), index, wait))
}

// newAddress returns the address under which a replica enters a configuration. Raft refuses an address twice, and a
// node that has moved keeps its old one there. Nodes that can move are dialled at the addresses of the roster.
func (g *Group) newAddress(replica raft.ServerID, servers []raft.Server) raft.ServerAddress {
	for _, a := range g.host.o.Roster.Addresses(nodeOf(replica)) {
		if !slices.ContainsFunc(servers, func(s raft.Server) bool { return string(s.Address) == a }) {
			return raft.ServerAddress(a)
		}
	}
	return raft.ServerAddress(replica)
}

// awaitChange waits for a change of the configuration, or until the group has stopped.
func (g *Group) awaitChange(f raft.Future) error {
	setShutdownChannel(f, g.proposals.stopped)
	return f.Error()
}
