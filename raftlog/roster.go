package raftlog

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/sys/beat"
)

// Roster tells a host which nodes belong to the cluster. Its methods must not block. Its answers may be out of date.
type Roster interface {
	// Nodes returns the nodes to stay connected to.
	Nodes() []string
	// Addresses returns the addresses to try for a node. They override the address in a group's Raft configuration,
	// because a node may have moved.
	Addresses(node string) []string
	// Admits decides whether a replica may connect. number is its replica number, which is 0 for a node's first one.
	Admits(node string, number uint64) Admission
	// Wanted returns the configuration that a group should have. ok is false if it should not change at present.
	Wanted(group uint16) (w Wanted, ok bool)
}

// Admission is what a replica may do.
type Admission uint8

// The admissions. A stranger or a guest that is in the configuration of a group counts as a member.
const (
	AdmitStranger Admission = iota // it is refused, and tries again
	AdmitRemoved                   // it is refused, and ends with [ErrRemoved]
	AdmitReplaced                  // it is refused, and ends with [ErrReplaced]
	AdmitGuest                     // it may take part in Raft, but gets neither snapshots nor bodies
	AdmitMember
)

// isBanned reports whether a replica is refused permanently, even if the configuration of a group still has it.
func (a Admission) isBanned() bool { return a == AdmitRemoved || a == AdmitReplaced }

// fixedRoster is the roster of a cluster that keeps its initial members.
type fixedRoster []Member

func (r fixedRoster) Nodes() (nodes []string) {
	for _, m := range r {
		nodes = append(nodes, m.Node)
	}
	return nodes
}

func (r fixedRoster) Addresses(node string) []string {
	for _, m := range r {
		if m.Node == node {
			return []string{m.Address}
		}
	}
	return nil
}

func (r fixedRoster) Admits(node string, _ uint64) Admission {
	if r.Addresses(node) == nil {
		return AdmitStranger
	}
	return AdmitMember
}

func (r fixedRoster) Wanted(uint16) (w Wanted, ok bool) {
	for _, m := range r {
		if m.Voter {
			w.Voters = append(w.Voters, m.Node)
		} else {
			w.Learners = append(w.Learners, m.Node)
		}
	}
	return w, true
}

// admission returns the roster's decision on whether a replica may connect. A stranger or a guest counts as a member if
// its node is in the configuration of a running group.
func (h *Host) admission(replica string) Admission {
	a := h.o.Roster.Admits(nodeOf(replica), numberOf(replica))
	if !a.isBanned() && a != AdmitMember && h.configuredAddress(nodeOf(replica)) != "" {
		return AdmitMember
	}
	return a
}

// configuredAddress returns a node's address in the configuration of some group, or "" if no group has the node.
func (h *Host) configuredAddress(node string) string {
	for _, g := range *h.running.Load() {
		for _, s := range g.raft.GetConfiguration().Configuration().Servers {
			if nodeOf(s.ID) == node {
				return string(s.Address)
			}
		}
	}
	return ""
}

// RosterChanged makes the host act on its roster at once, instead of within a second.
func (h *Host) RosterChanged() {
	select {
	case h.rosterChanged <- struct{}{}:
	default:
	}
}

// followRoster reconciles the peers with the roster, and starts to reconfigure the groups that this node leads. It does
// so every second and after [Host.RosterChanged], until the host closes.
func (h *Host) followRoster() {
	timer := time.NewTimer(reportEvery)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-h.rosterChanged:
		case <-h.ctx.Done():
			return
		}
		h.reconcilePeers()
		for _, g := range *h.running.Load() {
			if g.State().Leading && g.reconfiguring.CompareAndSwap(false, true) {
				h.work.Go(func() {
					defer g.reconfiguring.Store(false)
					g.reconfigure()
				})
			}
		}
		timer.Reset(beat.Until(reportEvery))
	}
}

// reconcilePeers connects to the nodes of the roster, closes the connections of replicas that are no longer admitted,
// and forgets the nodes that nothing refers to any more.
func (h *Host) reconcilePeers() {
	nodes := h.o.Roster.Nodes()
	for _, node := range nodes {
		if node != h.o.Node {
			h.ensurePeer(node, "")
		}
	}
	for _, p := range h.allPeers() {
		admitted := false
		for c, replica := range p.replicasByConn() {
			if h.admission(replica) >= AdmitGuest {
				admitted = true
			} else {
				c.close(errNotMember)
			}
		}
		if !admitted && !slices.Contains(nodes, p.node) && h.configuredAddress(p.node) == "" {
			h.removePeer(p)
		}
	}
}
