package membership

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// RosterNode is what a [Roster] needs from its node.
type RosterNode interface {
	// Control returns the node's replica of the control group, or nil until all its groups have started.
	Control() Control
	// StartedFromSnapshot reports whether this process has begun with a snapshot transfer.
	StartedFromSnapshot() bool
	// PeerKey returns the newest key with which another node has authenticated.
	PeerKey(node string) (key PeerKey, known bool)
	// RecoveredAt returns the Unix time of the latest restore or recovery, or 0 if there was none.
	RecoveredAt() int64
	// SaveLayout writes a layout to the data directory durably.
	SaveLayout(*storage.Layout) error
}

// Roster is this node's knowledge of the cluster's nodes. It implements [raftlog.Roster]. Callers must not modify what
// its methods return.
type Roster struct {
	node RosterNode
	o    *Options

	changing sync.Mutex // held while current is replaced
	current  atomic.Pointer[rosterView]
	saving   sync.Mutex // held while saved is replaced, so that an older layout cannot overwrite a newer one
	saved    atomic.Pointer[storage.Layout]
}

// rosterView is a layout with the lists that follow from it. It is never changed, only replaced.
type rosterView struct {
	*storage.Layout
	members  []Member
	contacts []string
	voters   []string // of the control group, without the lost ones, in ascending order
}

func newRoster(node RosterNode, o *Options) *Roster {
	r := &Roster{node: node, o: o}
	r.saved.Store(o.Layout)
	r.setLayout(o.Layout)
	return r
}

// setLayout makes a layout the current one, with the lists of members, contacts and voters that follow from it.
func (r *Roster) setLayout(l *storage.Layout) {
	v := &rosterView{Layout: l, members: MembersOf(l), voters: slices.Sorted(slices.Values(l.Groups[0].Voters))}
	v.voters = slices.DeleteFunc(v.voters, func(name string) bool { return layout.Find(l, name).Lost })
	if l.Version == 0 {
		v.members = r.o.Members // in their order
	}
	for _, n := range l.Nodes {
		if n.State != storage.NodeRemoved {
			v.contacts = append(v.contacts, n.Name)
		}
	}
	for _, m := range r.o.Members { // an operator may know of nodes that were added while this one was down
		if layout.Find(l, m.Node) == nil {
			v.contacts = append(v.contacts, m.Node)
		}
	}
	r.current.Store(v)
}

// Layout returns the newest layout that this node knows. Its version is 0 if the cluster has stored none yet.
func (r *Roster) Layout() *storage.Layout { return r.current.Load().Layout }

// Members returns the nodes that may have data and clients.
func (r *Roster) Members() []Member { return r.current.Load().members }

// Voters returns the voters of the control group in ascending order, without those that a recovery has given up.
func (r *Roster) Voters() []string { return r.current.Load().voters }

// Placement returns the nodes that should hold a group. It is empty for a group that does not exist.
func (r *Roster) Placement(group uint16) storage.Placement {
	if groups := r.Layout().Groups; int(group) < len(groups) {
		return groups[group]
	}
	return storage.Placement{}
}

// AdoptLayout adopts a layout if it is newer, and reports whether it was. While the log is replayed, the layout in the
// rows can be older than the saved one.
func (r *Roster) AdoptLayout(l *storage.Layout) bool {
	r.changing.Lock()
	defer r.changing.Unlock()
	if l.Version <= r.Layout().Version {
		return false
	}
	r.setLayout(layout.RaiseFloors(l, r.Layout().Nodes)) // The rows may still lack the floors of a recovery.
	return true
}

// AdoptFloors adopts the floors in the layout of a recovery, and the rest of that layout if it is newer. A floor is the
// lowest replica number with which a node is admitted.
func (r *Roster) AdoptFloors(l *storage.Layout) {
	r.AdoptLayout(l)
	r.changing.Lock()
	defer r.changing.Unlock()
	r.setLayout(layout.RaiseFloors(r.Layout(), l.Nodes))
}

// SaveLayout makes the current layout durable, unless it already is.
func (r *Roster) SaveLayout() error {
	if r.Layout() == r.saved.Load() {
		return nil
	}
	r.saving.Lock()
	defer r.saving.Unlock()
	l := r.Layout()
	err := r.node.SaveLayout(l)
	if err == nil {
		r.saved.Store(l)
	}
	return err
}

// Nodes returns the nodes to stay connected to.
func (r *Roster) Nodes() []string { return r.current.Load().contacts }

// Addresses returns the [PeerAddresses] of a node.
func (r *Roster) Addresses(node string) []string { return PeerAddresses(r.o.Members, r.Layout(), node) }

// Admits decides whether a replica may connect.
func (r *Roster) Admits(node string, number uint64) raftlog.Admission {
	v := r.current.Load()
	switch n := layout.Find(v.Layout, node); {
	case n != nil && number < n.Floor && floorOfRecovery(n):
		return raftlog.AdmitReplaced
	case n != nil && number < n.Floor:
		return raftlog.AdmitRemoved
	case n != nil && n.State == storage.NodeAdded:
		return raftlog.AdmitGuest
	case n != nil && n.State != storage.NodeRemoved:
		return raftlog.AdmitMember
	case r.mayBeNew(v, node):
		return raftlog.AdmitGuest
	}
	return raftlog.AdmitStranger
}

// floorOfRecovery reports whether a node's floor is known to come from a recovery, and not from adding or removing it.
func floorOfRecovery(n *layout.Node) bool {
	return n.Lost || layout.Serves(n) && n.Floor > 1 && n.FormerKey == [32]byte{}
}

// mayBeNew reports whether an unknown node may have been added since this one last heard from a leader. It may even be
// the leader. A certificate from before a restore or a recovery proves nothing, because those nodes were given up.
func (r *Roster) mayBeNew(v *rosterView, node string) bool {
	if control := r.node.Control(); control != nil && (control.Fresh() || votesAlone(control)) {
		return false
	}
	if v.Version == 0 && !r.node.StartedFromSnapshot() { // No node can be added before all have learned of a layout.
		return false
	}
	key, known := r.node.PeerKey(node)
	former := layout.Find(v.Layout, node)
	return known && key.Issued >= r.node.RecoveredAt() && (former == nil || former.FormerKey != key.Hash)
}

// Wanted returns the configuration that a group should have. A node that may have missed a layout changes nothing.
func (r *Roster) Wanted(group uint16) (raftlog.Wanted, bool) {
	p := r.Placement(group)
	control := r.node.Control()
	return raftlog.Wanted{Voters: p.Voters, Learners: p.Learners},
		control != nil && control.Fresh() && r.listsAllReplicas()
}

// listsAllReplicas is false if the layout comes from a configuration that lacks a node. That node must not lose its
// votes through a mistake in a file.
func (r *Roster) listsAllReplicas() bool {
	v := r.current.Load()
	if v.Version > 0 {
		return true
	}
	voters, others := r.node.Control().Configuration()
	return !slices.ContainsFunc(append(voters, others...), func(replica string) bool {
		node, _ := raftlog.SplitReplica(replica)
		return layout.Find(v.Layout, node) == nil
	})
}

// votesAlone reports whether this node is the only voter of the control group, and so cannot have missed anything.
func votesAlone(control Control) bool {
	voters, _ := control.Configuration()
	return len(voters) == 1 && control.HasVote()
}
