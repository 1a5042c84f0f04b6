package node

import (
	"context"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/raftlog"
)

// handleReplicaStatus tells the node that plans the layout how far this node is in joining or leaving.
func (n *Node) handleReplicaStatus(_ string, call *peerrpc.ReplicaStatus) error {
	s := peerrpc.NodeStatus{Wiped: n.wiped.Load(), Zone: n.o.Zone}
	awaitsRows := n.Lacks() == LacksState
	if n.joined.Load() != nil {
		s.Groups = n.groupStatuses()
		for _, g := range n.mail {
			awaitsRows = awaitsRows || !g.Held() && n.Placement(g.id).Has(n.o.Node)
		}
		for g := range n.heldReplicas() {
			if g.bodies.MayLackBodies() {
				s.TotalBytes += g.bodies.LiveBytes()
			}
		}
	}
	if awaitsRows {
		s.TotalBytes = n.snapshots.Progress.TotalBytes.Load()
		s.NoRoom = n.snapshots.Progress.NoRoom.Load()
	}
	s.DoneBytes = min(n.snapshots.Progress.DoneBytes.Load(), s.TotalBytes)
	call.Reply = s
	return nil
}

// groupStatuses returns the status of each replica on this node that a quorum confirms as current. It asks all groups
// at once, so that one without a leader does not use up the time of the others.
func (n *Node) groupStatuses() []peerrpc.GroupStatus {
	all := make([]peerrpc.GroupStatus, n.o.Groups+1)
	current := make([]bool, len(all))
	var asking sync.WaitGroup
	for id := range uint16(len(all)) {
		asking.Go(func() { all[id], current[id] = n.groupStatus(id) })
	}
	asking.Wait()
	return slices.DeleteFunc(all, func(g peerrpc.GroupStatus) bool { return !current[g.Group] })
}

// groupStatus catches up with a group, and then describes this node's replica. current is false if the node has no
// replica, is about to drop it, or cannot catch up.
func (n *Node) groupStatus(id uint16) (s peerrpc.GroupStatus, current bool) {
	s.Group = id
	g, unpin := n.pinGroup(id)
	defer unpin()
	// A replica that is about to be dropped gets no more entries, so waiting for it would be in vain.
	if g == nil || id != controlGroup && !n.Placement(id).Has(n.o.Node) && !g.HasVote() {
		return s, false
	}
	ctx := context.Background()
	hasBodies := func() bool { return true }
	mail, unpinMail := n.pinMail(id)
	defer unpinMail()
	if mail != nil {
		ctx = mail.life
		hasBodies = mail.bodies.HasObtainableBodies
	} else if id != controlGroup {
		return s, false
	}
	if g.CatchUp(ctx) != nil {
		return s, false
	}
	s.Votes = g.HasVote()
	s.Complete = hasBodies() && !n.Stalled() && !n.leaving.Load() && !n.Stopping() && !n.wiped.Load()
	if at := g.rules.Applied(); id != controlGroup || g.MustLead() == nil {
		s.ConfigIndex = at.ConfigIndex
		s.Voters, s.Learners = raftlog.Replicas(at.Config)
	}
	return s, true
}

// handleConfirmReplica tells a node whether it is in the configuration of a mail group that this node leads.
func (n *Node) handleConfirmReplica(from string, call *peerrpc.ConfirmReplica) error {
	g, unpin := n.pinMail(call.Group)
	defer unpin()
	if g == nil || g.MustLead() != nil {
		return peerrpc.ErrRefused
	}
	term := g.Status().Term
	listedBefore := g.log.Lists(from)
	if g.CatchUp(g.life) != nil {
		return peerrpc.ErrRefused
	}
	for _, id := range call.Erased {
		if deleted, _ := n.erasures.Deleted(Erasure{Group: call.Group, Mailbox: id}); !deleted {
			return peerrpc.ErrRefused
		}
	}
	voters, learners := g.configuredNodes()
	call.Reply.Added = slices.Contains(voters, from) || slices.Contains(learners, from)
	call.Reply.Listed = call.Reply.Added || listedBefore || g.log.Lists(from)
	if g.MustLead() != nil || g.Status().Term != term {
		return peerrpc.ErrRefused
	}
	call.Reply.Applied = g.rules.Applied().Index
	return nil
}
