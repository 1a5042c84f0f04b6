package node

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/durable"
	"github.com/sealmq/sealmq/internal/files"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// layoutFile has a copy of the layout, for the times when the stores are not open: during a snapshot transfer, and for
// operations on a stopped node.
const layoutFile = "LAYOUT"

// layoutStore is the store id that LAYOUT is sealed under.
var layoutStore = atrest.StoreID{7}

// readLayout reads LAYOUT. Without that file, the layout is the one of version 0 that the configuration describes.
func (d *dataDir) readLayout(o *Options) error {
	path := filepath.Join(d.path, layoutFile)
	record, err := files.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		d.layout = configuredLayout(o)
		return nil
	} else if err != nil {
		return unusable(path, err, false)
	}
	d.layout = new(storage.Layout)
	if record, err = d.rings.Ring(atrest.RingMessages).OpenRecord(layoutStore, layoutFile, record); err == nil {
		r := codec.NewReader(record)
		d.recovered.Store(int64(r.U64()))
		err = d.layout.Decode(r.Rest())
	}
	if copies := d.layout.Copies; err == nil && d.layout.Version == 0 {
		d.layout = configuredLayout(o)
		d.layout.Copies = copies
	}
	if err != nil {
		return &DataError{Path: path, Err: err, Reason: "is damaged. It is only a copy of the list of nodes: delete " +
			"it, and start the node with the cluster.members that its data directory was created with"}
	}
	return nil
}

func (d *dataDir) writeLayout(l *storage.Layout) error {
	record := l.Append(codec.AppendU64(nil, uint64(d.recovered.Load())))
	sealed, err := d.rings.Ring(atrest.RingMessages).SealRecord(layoutStore, layoutFile, record)
	if err != nil {
		return err
	}
	return durable.ReplaceAlone(filepath.Join(d.path, layoutFile), sealed)
}

// noteCopies records that a new cluster should keep fewer copies than it has nodes. A cluster that was created by an
// older version has no such note, and keeps its copies.
func (d *dataDir) noteCopies(o *Options) error {
	l := configuredLayout(o)
	if d.node.replica != o.Node || l.Copies == layout.NewCopies(len(o.Members)) {
		return nil
	}
	l.Copies = layout.NewCopies(len(o.Members))
	return d.writeLayout(l)
}

func configuredLayout(o *Options) *storage.Layout {
	var nodes []layout.Node
	for _, m := range o.Members {
		nodes = append(nodes, layout.Node{Name: m.Node, Peer: m.Peer, Client: m.Client})
	}
	return layout.First(nodes, o.Groups)
}

// roster is this node's knowledge of the cluster's nodes. It implements [raftlog.Roster].
type roster struct {
	node     *Node
	changing sync.Mutex
	current  atomic.Pointer[rosterView]
	saved    atomic.Pointer[storage.Layout] // in LAYOUT
}

// rosterView is a layout with the lists that follow from it. It is never changed, only replaced.
type rosterView struct {
	*storage.Layout
	members  []Member
	contacts []string
	voters   []string // of the control group, without the lost ones, in ascending order
}

func (r *roster) prepare(n *Node) {
	r.node = n
	r.saved.Store(n.dir.layout)
	r.set(n.dir.layout)
}

func (r *roster) set(l *storage.Layout) {
	v := &rosterView{Layout: l, members: membersOf(l), voters: slices.Sorted(slices.Values(l.Groups[0].Voters))}
	v.voters = slices.DeleteFunc(v.voters, func(name string) bool { return layout.Find(l, name).Lost })
	if l.Version == 0 {
		v.members = r.node.o.Members // in their order
	}
	for _, n := range l.Nodes {
		if n.State != storage.NodeRemoved {
			v.contacts = append(v.contacts, n.Name)
		}
	}
	for _, m := range r.node.o.Members { // an operator may know of nodes that were added while this one was down
		if layout.Find(l, m.Node) == nil {
			v.contacts = append(v.contacts, m.Node)
		}
	}
	r.current.Store(v)
}

// follow adopts the layout in the rows if it is newer. The rows can be older than LAYOUT while the log is replayed. It
// reports whether the layout has changed.
func (r *roster) follow(l *storage.Layout) bool {
	r.changing.Lock()
	defer r.changing.Unlock()
	if l.Version <= r.current.Load().Version {
		return false
	}
	r.set(layout.RaiseFloors(l, r.current.Load().Nodes)) // the rows may still lack those of a recovery
	return true
}

// shutOut durably adopts the floors in the layout of a recovery, and the rest of that layout if it is newer.
func (r *roster) shutOut(l *storage.Layout) error {
	r.node.dir.recovered.Store(time.Now().Unix())
	r.follow(l)
	r.changing.Lock()
	r.set(layout.RaiseFloors(r.current.Load().Layout, l.Nodes))
	r.changing.Unlock()
	r.node.host.RosterChanged()
	return r.save()
}

// save writes LAYOUT, if it is out of date.
func (r *roster) save() error {
	n := r.node
	if r.current.Load().Layout == r.saved.Load() {
		return nil
	}
	n.keys.writing.Lock()
	defer n.keys.writing.Unlock()
	l := r.current.Load().Layout
	err := n.dir.writeLayout(l)
	if err == nil {
		r.saved.Store(l)
	}
	return err
}

// Nodes returns the nodes to stay connected to.
func (r *roster) Nodes() []string { return r.current.Load().contacts }

// Addresses returns a node's peer addresses in the configuration and in the layout. Either may be out of date: the
// first if the node has moved, and the second if all nodes have moved at once.
func (r *roster) Addresses(node string) []string {
	return peerAddresses(&r.node.o, r.current.Load().Layout, node)
}

func peerAddresses(o *Options, l *storage.Layout, node string) (addresses []string) {
	for _, m := range o.Members {
		if m.Node == node {
			addresses = append(addresses, m.Peer)
		}
	}
	if n := layout.Find(l, node); n != nil && !slices.Contains(addresses, n.Peer) {
		addresses = append(addresses, n.Peer)
	}
	return addresses
}

// Admits decides whether a replica may connect.
func (r *roster) Admits(node string, number uint64) raftlog.Admission {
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
func (r *roster) mayBeNew(v *rosterView, node string) bool {
	n := r.node
	if n.joined.Load() != nil && (n.control.Fresh() || n.control.votesAlone()) {
		return false
	}
	if v.Version == 0 && !n.fromSnapshot.Load() { // no node can be added before all have learned of a layout
		return false
	}
	key, met := n.peers.Of(node)
	former := layout.Find(v.Layout, node)
	return met && key.Issued >= max(int64(n.Incarnation()/incarnationsPerSecond), n.dir.recovered.Load()) &&
		(former == nil || former.FormerKey != key.Hash)
}

// incarnationsPerSecond converts the incarnation of a restored cluster to the Unix time of its restore.
const incarnationsPerSecond = 1e9

// Wanted returns the configuration that a group should have. A node that may have missed a layout changes nothing.
func (r *roster) Wanted(group uint16) (raftlog.Wanted, bool) {
	p := r.node.Placement(group)
	return raftlog.Wanted{Voters: p.Voters, Learners: p.Learners},
		r.node.joined.Load() != nil && r.node.control.Fresh() && r.describesGroups()
}

// describesGroups is false if the layout comes from a configuration that lacks a node. That node must not lose its
// votes through a mistake in a file.
func (r *roster) describesGroups() bool {
	v := r.current.Load()
	if v.Version > 0 {
		return true
	}
	voters, others := raftlog.Replicas(r.node.control.machine.Applied().Config)
	return !slices.ContainsFunc(append(voters, others...), func(replica string) bool {
		node, _ := raftlog.SplitReplica(replica)
		return layout.Find(v.Layout, node) == nil
	})
}

// votesAlone reports whether this node is the only voter of the control group, and so cannot have missed anything.
func (c *Control) votesAlone() bool {
	voters, _ := raftlog.Replicas(c.machine.Applied().Config)
	return len(voters) == 1 && c.HasVote()
}
