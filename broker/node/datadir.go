package node

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/filelock"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// The files of a data directory. NODE is written last, so a directory that has it is complete.
const (
	nodeFile    = "NODE"
	lockName    = "LOCK"
	ringsFile   = "RINGS"
	removedFile = "REMOVED"
	journalDir  = "journal"
	nodeVersion = 3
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

// dataDir is an open, locked data directory.
type dataDir struct {
	path        string
	lock        files.File
	runningLock files.File // the directory itself: see markRunning
	rings       *atrest.Rings
	node        *nodeRecord
	layout      *storage.Layout // when the directory was opened
	recovered   atomic.Int64    // when [Recover] last gave up the other nodes, in Unix seconds; 0 if it never has

	ringsRead []byte // the file that rings came from
	oldRoot   bool   // Options.OldRootKey opened it
}

// createDataDir makes the data directory of a replica and locks it. The journal, the stores and NODE are not made yet.
func createDataDir(o *Options, replica string) (d *dataDir, err error) {
	if entries, err := durable.ReadDir(o.DataDir); err == nil && len(entries) > 0 {
		return nil, &DataError{Path: o.DataDir,
			Reason: "is not empty; a node can only be created in an empty directory"}
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, unusableError(o.DataDir, err, false)
	}
	root, err := atrest.OpenRoot(o.RootKey)
	if err != nil {
		return nil, &KeyError{Path: o.RootKey, Err: err}
	}
	d = &dataDir{path: o.DataDir, node: &nodeRecord{
		cluster: o.Cluster, node: o.Node, incarnation: max(o.Incarnation, 1), groups: uint16(o.Groups),
		journal: newStoreID(1), state: newStoreID(2), bodies: newStoreID(3), keys: newStoreID(4),
		members: memberNames(o.Members), replica: replica,
	}}
	d.rings, err = atrest.NewRings(root)
	if err != nil {
		return nil, &KeyError{Path: o.RootKey, Err: err}
	}
	sealed, err := d.rings.Marshal()
	if err != nil {
		return nil, err
	}
	if _, err := atrest.OpenRings(sealed, root); err != nil { // a key service may let a node wrap and not unwrap
		return nil, &KeyError{Path: o.RootKey, Err: err}
	}
	if err := durable.MkdirAll(o.DataDir, 0o700); err != nil {
		return nil, &SystemError{Path: o.DataDir, Err: err,
			Advice: "create this directory, leave it empty, and make the user that runs the node its owner"}
	}
	if err := durable.SyncDir(filepath.Dir(filepath.Clean(o.DataDir))); err != nil {
		return nil, fmt.Errorf("syncing the parent of the data directory: %w", err)
	}
	// If two processes make a node here, the one that makes the lock file wins.
	if err := d.takeLock(os.O_EXCL); err != nil {
		return nil, err
	}
	if err := durable.Replace(filepath.Join(d.path, ringsFile), sealed); err != nil {
		d.discard()
		return nil, fmt.Errorf("writing the key rings: %w", err)
	}
	return d, nil
}

// writeNodeFile writes NODE, which makes the directory complete.
func (d *dataDir) writeNodeFile() error {
	record, err := d.rings.Ring(atrest.RingMessages).SealRecord(nodeStore, nodeFile, d.node.marshal())
	if err != nil {
		return err
	}
	return durable.Replace(filepath.Join(d.path, nodeFile), record)
}

// discard deletes everything in a directory that did not become complete. The directory was empty before.
func (d *dataDir) discard() {
	d.close()
	entries, _ := durable.ReadDir(d.path)
	for _, e := range entries {
		files.RemoveAll(filepath.Join(d.path, e.Name()))
	}
}

// readDataDir checks that a directory is this node's. It does not lock it.
func readDataDir(o *Options) (*dataDir, error) {
	path := filepath.Join(o.DataDir, nodeFile)
	sealed, err := files.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, missingNodeError(o.DataDir)
	case err != nil:
		return nil, unusableError(path, err, false)
	}
	d := &dataDir{path: o.DataDir}
	if _, err := files.Lstat(filepath.Join(d.path, removedFile)); err == nil {
		return nil, explainFatal(d.path, raftlog.ErrRemoved)
	}
	return d, d.loadAndVerify(o, path, sealed)
}

// openDataDir checks that a directory is this node's, and locks it. It changes nothing, except that it makes a lock
// file that was deleted again, and finishes the destruction of a removed node's keys.
func openDataDir(o *Options) (*dataDir, error) {
	d, err := readDataDir(o)
	if errors.Is(err, raftlog.ErrRemoved) { // a crash may have come between the two steps of Keys.destroy
		err = cmp.Or((&dataDir{path: o.DataDir}).removeRings(), err)
	}
	if err != nil {
		return nil, err
	}
	if err := d.takeLock(0); err != nil {
		return nil, err
	}
	// The process that had the lock until now may have rotated a key since the rings were read.
	if now, err := files.ReadFile(filepath.Join(d.path, ringsFile)); err == nil && !bytes.Equal(now, d.ringsRead) {
		d.close()
		return openDataDir(o)
	}
	// Or it was killed before the new ring file's name was durable. Nothing may be sealed under its keys until then.
	if err := durable.SyncDir(d.path); err != nil {
		d.close()
		return nil, unusableError(d.path, err, false)
	}
	return d, nil
}

// missingNodeError returns the error for a directory without NODE. If the directory has other files, it has lost the
// one that says whose it is. Otherwise it never was a node's.
func missingNodeError(dir string) error {
	entries, err := durable.ReadDir(dir)
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return unusableError(dir, err, false)
	case Restoring(dir):
		return &DataError{Path: dir, Reason: "contains an unfinished restore; run the same sealmq backup restore again"}
	case len(entries) > 0:
		return &DataError{Path: filepath.Join(dir, nodeFile), Cure: CureReplace,
			Reason: "is missing, and the other files cannot be read without it"}
	}
	return &DataError{Path: dir,
		Reason: "contains no node; create one with: sealmq init. To replace the lost data of a node with a copy from " +
			"the others, run: sealmq reseed --config FILE"}
}

// takeLock locks the directory for as long as this process uses it.
func (d *dataDir) takeLock(flags int) error {
	lock, err := files.OpenFile(filepath.Join(d.path, lockName), os.O_RDWR|os.O_CREATE|flags, 0o600)
	if err != nil {
		return unusableError(d.path, err, false)
	}
	if err := filelock.TryLock(lock); err != nil {
		lock.Close()
		if errors.Is(err, filelock.ErrLocked) {
			return fmt.Errorf("%s: %w", d.path, ErrInUse)
		}
		return unusableError(d.path, err, false)
	}
	d.lock = lock
	return nil
}

// loadAndVerify decrypts the key rings, the node record in sealed and the layout. It returns an error if they belong to
// another cluster, incarnation or node, or contradict the configuration.
func (d *dataDir) loadAndVerify(o *Options, path string, sealed []byte) error {
	if err := d.openRings(o); err != nil {
		return err
	}
	record, err := d.rings.Ring(atrest.RingMessages).OpenRecord(nodeStore, nodeFile, sealed)
	if err != nil {
		return &DataError{Path: path, Reason: "is damaged", Err: err, Cure: CureReplace}
	}
	d.node, err = parseNodeRecord(record)
	if err != nil {
		return &DataError{Path: path, Reason: "has an unknown format", Err: err}
	}
	if err := d.readLayout(o); err != nil {
		return err
	}
	foreign := func(format string, is, says any) error {
		return &DataError{Path: d.path, Reason: fmt.Sprintf(format+", but the configuration specifies %[2]v", is, says)}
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
	case d.layout.Version == 0 && d.node.replica == o.Node && !slices.Equal(d.node.members, memberNames(o.Members)):
		return &ConfigError{Option: "cluster.members",
			Reason: fmt.Sprintf("lists %v, but %s was created for a cluster of %v",
				memberNames(o.Members), d.path, d.node.members)}
	}
	return nil
}

// removeRings durably deletes the file with the data keys.
func (d *dataDir) removeRings() error { return durable.RemoveAlone(filepath.Join(d.path, ringsFile)) }

// newStoreID draws the id that the files of a store are bound to. Its first byte says which kind of store it is.
func newStoreID(kind byte) (id atrest.StoreID) {
	rand.Read(id[:])
	id[0] = kind
	return id
}

// markRunning locks the directory itself, which tells a running node from a command that only has LOCK. Not every
// system can do that, and nothing but [MarkedRunning] depends on it.
func (d *dataDir) markRunning() {
	d.runningLock, _ = files.Open(d.path)
	if d.runningLock != nil {
		filelock.TryLock(d.runningLock)
	}
}

// MarkedRunning reports whether a node has marked a data directory as in use. Nodes of version 0.2.0 do not set the
// mark.
func MarkedRunning(dataDir string) bool {
	dir, err := files.Open(dataDir)
	if err != nil {
		return false
	}
	defer filelock.Release(dir)
	return errors.Is(filelock.TryLock(dir), filelock.ErrLocked)
}

// close releases the locks on the data directory.
func (d *dataDir) close() {
	if d.runningLock != nil {
		filelock.Release(d.runningLock)
	}
	if d.lock != nil {
		filelock.Release(d.lock)
	}
}

// InUse reports whether a process is using a data directory. It changes nothing. The result may be out of date
// immediately; only [Open] takes the lock.
func InUse(dataDir string) bool {
	lock, err := files.OpenFile(filepath.Join(dataDir, lockName), os.O_RDWR, 0)
	if err != nil {
		return false
	}
	defer filelock.Release(lock)
	return errors.Is(filelock.TryLock(lock), filelock.ErrLocked)
}
