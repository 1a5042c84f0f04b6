package datadir

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/raftlog"
)

// nodeRecord is what NODE says, sealed: whose directory this is, and which stores belong to it.
//
//	u8 version | cluster 16 | bytes8 node | u64 incarnation | u16 mail groups
//	| store ids: journal 16, state 16, bodies 16, keys 16 | u8 count | (bytes8 member)*, ascending | bytes8 replica
//
// The members are those that the directory was made with. Until the cluster has a layout, a first replica whose
// configuration names others is refused: it would make a cluster of its own.
type nodeRecord struct {
	cluster     [16]byte
	node        string
	incarnation uint64
	groups      uint16
	journal     atrest.StoreID
	state       atrest.StoreID
	bodies      atrest.StoreID
	keys        atrest.StoreID
	members     []string
	replica     string // see raftlog.Replica
}

var errNodeVersion = errors.New("unsupported version")

// marshal returns the plaintext of the NODE file.
func (n *nodeRecord) marshal() []byte {
	b := append([]byte{nodeVersion}, n.cluster[:]...)
	b = codec.AppendBytes8(b, []byte(n.node))
	b = codec.AppendU64(b, n.incarnation)
	b = codec.AppendU16(b, n.groups)
	for _, id := range []atrest.StoreID{n.journal, n.state, n.bodies, n.keys} {
		b = append(b, id[:]...)
	}
	b = append(b, byte(len(n.members)))
	for _, m := range n.members {
		b = codec.AppendBytes8(b, []byte(m))
	}
	return codec.AppendBytes8(b, []byte(n.replica))
}

// parseNodeRecord decodes the plaintext of the NODE file.
func parseNodeRecord(b []byte) (*nodeRecord, error) {
	r := codec.NewReader(b)
	version := r.U8()
	if r.Err() == nil && version != nodeVersion {
		return nil, fmt.Errorf("%w %d", errNodeVersion, version)
	}
	n := &nodeRecord{cluster: r.Array16(), node: string(r.Bytes8()), incarnation: r.U64(), groups: r.U16()}
	for _, id := range []*atrest.StoreID{&n.journal, &n.state, &n.bodies, &n.keys} {
		*id = r.Array16()
	}
	for range int(r.U8()) {
		n.members = append(n.members, string(r.Bytes8()))
	}
	n.replica = string(r.Bytes8())
	if !slices.IsSorted(n.members) || len(slices.Compact(slices.Clone(n.members))) != len(n.members) {
		r.Fail(errors.New("members out of order"))
	}
	return n, r.Done()
}

// peerCluster returns the id under which nodes speak to each other. It differs between incarnations, or nodes from
// before a restore could outvote the restored ones.
func (n *nodeRecord) peerCluster() [16]byte {
	if n.incarnation == 1 {
		return n.cluster
	}
	sum := sha256.Sum256(codec.PAE("sealmq/incarnation/v1", n.cluster[:], codec.AppendU64(nil, n.incarnation)))
	return [16]byte(sum[:16])
}

// nodeStore is the store id under which NODE itself is sealed: it is read before any other id is known.
var nodeStore = atrest.StoreID{5}

// writeNodeFile writes NODE, which makes the directory complete.
func (d *Dir) writeNodeFile() error {
	record, err := d.Rings.Ring(atrest.RingMessages).SealRecord(nodeStore, nodeFile, d.node.marshal())
	if err != nil {
		return err
	}
	return durable.Replace(filepath.Join(d.Path, nodeFile), record)
}

// newStoreID draws the id that the files of a store are bound to. Its first byte says which kind of store it is.
func newStoreID(kind byte) (id atrest.StoreID) {
	rand.Read(id[:])
	id[0] = kind
	return id
}

// loadAndVerify decrypts the key rings, the node record in sealed and the layout. It returns an error if they belong to
// another cluster, incarnation or node, or contradict the configuration.
func (d *Dir) loadAndVerify(path string, sealed []byte) error {
	o := &d.config
	if err := d.openRings(); err != nil {
		return err
	}
	record, err := d.Rings.Ring(atrest.RingMessages).OpenRecord(nodeStore, nodeFile, sealed)
	if err != nil {
		return &nodeerr.DataError{Path: path, Reason: "is damaged", Err: err, Cure: nodeerr.CureReplace}
	}
	d.node, err = parseNodeRecord(record)
	if err != nil {
		return &nodeerr.DataError{Path: path, Reason: "has an unknown format", Err: err}
	}
	if err := d.readLayout(); err != nil {
		return err
	}
	foreign := func(format string, is, says any) error {
		return &nodeerr.DataError{Path: d.Path,
			Reason: fmt.Sprintf(format+", but the configuration specifies %[2]v", is, says)}
	}
	switch {
	case d.node.cluster != o.Cluster:
		return foreign("belongs to cluster %[1]v", fmt.Sprintf("%x", d.node.cluster), fmt.Sprintf("%x", o.Cluster))
	case d.node.incarnation != max(o.Incarnation, 1):
		return foreign("belongs to incarnation %[1]d of the cluster", d.node.incarnation, max(o.Incarnation, 1))
	case d.node.node != o.Node:
		return foreign("belongs to node %[1]q", d.node.node, o.Node)
	case int(d.node.groups) != o.Groups:
		return foreign("was created for %[1]d groups", d.node.groups, o.Groups)
	case d.Layout.Version == 0 && d.node.replica == o.Node &&
		!slices.Equal(d.node.members, membership.Names(o.Members)):
		return &nodeerr.ConfigError{Option: "cluster.members",
			Reason: fmt.Sprintf("lists %v, but %s was created for a cluster of %v",
				membership.Names(o.Members), d.Path, d.node.members)}
	}
	return nil
}

// Replica returns the name of the Raft replica that the directory belongs to: see [raftlog.Replica].
func (d *Dir) Replica() string { return d.node.replica }

// Incarnation returns a number that changes when the cluster is restored from a backup.
func (d *Dir) Incarnation() uint64 { return d.node.incarnation }

// PeerCluster returns the ID under which the nodes of this incarnation of the cluster speak to each other.
func (d *Dir) PeerCluster() [16]byte { return d.node.peerCluster() }

// Disowned reports whether the node named by, at the other end of the new connection c, denies that this node is a
// member of its cluster.
func Disowned(o Config, by string, c net.Conn) bool {
	n := nodeRecord{cluster: o.Cluster, incarnation: max(o.Incarnation, 1)}
	// The name alone would be the node's first replica, which an added node never had.
	return raftlog.Disowned(c, n.peerCluster(), raftlog.Replica(o.Node, uint64(time.Now().UnixMilli())), by)
}
