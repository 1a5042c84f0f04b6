package world

import (
	"errors"
	"slices"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/sim/simdisk"
)

// This file has what an operator does to machines. The requests to the cluster are left to the caller.

const clientPort, peerPort = 7420, 7421

// NewMember returns unused addresses for a node.
func (w *World) NewMember(name string) broker.Member {
	host := w.network.NewHost()
	return broker.Member{Node: name, Client: host.Address(clientPort), Peer: host.Address(peerPort)}
}

// install moves a node's directory to a machine of its own, and does not start it.
func (w *World) install(dir string, o broker.Options) (*Node, error) {
	disk := simdisk.New()
	if err := disk.Import(dir); err != nil {
		return nil, err
	}
	n := newNode(w, dir, o, disk)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.nodes, w.machines = append(slices.Clip(w.nodes), n), append(w.machines, n)
	return n, nil
}

// AddMachine creates the files of a node as "sealmq node add" does, and starts it. settings come from the cluster.
func (w *World) AddMachine(m broker.Member, zone string, settings map[string]string) (*Node, error) {
	spec := local.NewNode{
		Member: m, Dir: tree.NodeDir(w.Dir, m.Node), CA: tree.CADir(w.Dir), Others: w.Members(), Settings: settings,
	}
	o, err := spec.Create()
	if err != nil {
		return nil, err
	}
	o.Zone = zone
	n, err := w.install(spec.Dir, o)
	if err != nil {
		return nil, err
	}
	w.Logf("%s starts at %s in zone %q", n.Name, m.Client, zone)
	w.Go(n.supervise)
	return n, w.updateContext()
}

// Member returns the node's name and present addresses.
func (n *Node) Member() broker.Member {
	o := n.Options()
	return broker.Member{Node: n.Name, Client: o.Client.Address, Peer: o.Peer.Address}
}

// updateMembers writes the present nodes into the node's cluster.members.
func (n *Node) updateMembers() {
	members := n.world.Members()
	n.Configure(func(o *broker.Options) { o.Members = members })
}

// Move gives a node that is held down new addresses and a zone. It edits the configuration of no other node.
func (n *Node) Move(zone string) error {
	to := n.world.NewMember(n.Name)
	n.world.Logf("%s moves to %s in zone %q", n.Name, to.Client, zone)
	n.mu.Lock()
	n.host.PowerOff()
	n.host = n.world.network.Host(to.Peer)
	o := &n.options
	o.Client.Address, o.Peer.Address, o.Zone, o.Members = to.Client, to.Peer, zone, slices.Clone(o.Members)
	o.Members[slices.IndexFunc(o.Members, func(m broker.Member) bool { return m.Node == n.Name })] = to
	n.mu.Unlock()
	return n.world.updateContext()
}

// Dismiss records whether the operator may have asked the cluster to remove the node. Any other node fails the run if
// it exits as a removed one.
func (n *Node) Dismiss(is bool) { n.dismissed.Store(is) }

// Dismissed returns what [Node.Dismiss] has recorded.
func (n *Node) Dismissed() bool { return n.dismissed.Load() }

// Damaged reports whether the node has a damaged file that is not repaired yet.
func (n *Node) Damaged() bool { return n.damaged.Load() }

// HasServed reports whether the node has ever had data of the cluster.
func (n *Node) HasServed() bool { return n.served.Load() }

// GiveUp takes a dismissed node out of [World.Nodes], so that no check and no new fault concerns it. It does not stop
// the node.
func (n *Node) GiveUp() {
	w := n.world
	w.mu.Lock()
	defer w.mu.Unlock()
	w.nodes = slices.DeleteFunc(slices.Clone(w.nodes), func(other *Node) bool { return other == n })
}

// Gone reports whether the node has been given up.
func (n *Node) Gone() bool { return !slices.Contains(n.world.Nodes(), n) }

// Retire does what "sealmq node rm" does to the operator's files when a node is removed.
func (n *Node) Retire() error {
	n.GiveUp()
	caDir := tree.CADir(n.world.Dir)
	copies, err := ca.IssuedFor(caDir, pki.Node, n.Name)
	return errors.Join(err, copies.Retire(caDir), n.world.updateContext())
}

// Revive lets the supervisor start a node again that has exited for good.
func (n *Node) Revive() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.refusal = nil
	n.changed.Broadcast()
}

// Scrap switches a retired node off for good and deletes its directory, so that its name can be used again.
func (n *Node) Scrap() error {
	n.CutPower()
	n.unmount()
	return files.RemoveAll(n.Dir)
}

// updateContext writes the present nodes into the context that all clients share.
func (w *World) updateContext() error {
	path := tree.ContextFile(w.Dir)
	file, err := client.LoadContext(path)
	if err != nil {
		return err
	}
	clear(file.Nodes)
	for _, m := range w.Members() {
		file.Nodes[m.Node] = m.Client
	}
	return file.Save(path)
}
