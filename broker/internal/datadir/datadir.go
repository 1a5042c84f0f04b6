// Package datadir creates, locks and opens the data directory of a node. It reads and writes the small files there,
// and has the options with which the journal and the stores are opened. It also turns an error from any of these files
// into one that tells the operator what to do.
//
// # Flow
//
// [Format] creates a directory, and [OpenForRestore] creates one that a restore fills. [Open] decrypts the data keys
// with the root key, checks that the directory belongs to the configured node, and locks it. [Rehearse] makes the
// checks of a start without a write.
//
// # Locks
//
// One process at a time has LOCK. Within that process, Dir.writing is held while RINGS, LAYOUT, ERASED or a file of the
// history is replaced, and PeerKeys.mu while PEERS is. [Dir.ResealRecords] takes both, PeerKeys.mu first, so that no
// file gets an old key or old content while it runs.
//
// # Invariants
//
//   - NODE is written last, so a directory that has it is complete.
//   - A small file is replaced atomically, and is durable when the call returns.
//   - No file is encrypted with a data key before RINGS durably has that key.
//
// # Files
//
//	NODE      encrypted identity of the node; written last when the directory is created
//	RESTORING takes the place of NODE until a restore is complete
//	LOCK      locked by the process that uses the directory
//	RINGS     the data keys, encrypted with the root key, which is stored elsewhere
//	PEERS     encrypted list of the keys that the other nodes have presented
//	LAYOUT    encrypted copy of the list of the cluster's nodes
//	REMOVED   takes the place of RINGS when the node has left the cluster
//	ERASED    encrypted position in the ledger up to which erased mailboxes are gone from this disk
//	reserve   disk space that is released when the disk is full
//	seed/     exists during a snapshot transfer; renamed to seed.done/ for cleanup
//	history/  encrypted records of the last day, one file for each hour
//	journal/  the Raft logs
//	state/ bodies/ keys/   the stores
package datadir

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// The files of a data directory.
const (
	nodeFile    = "NODE"
	lockName    = "LOCK"
	ringsFile   = "RINGS"
	removedFile = "REMOVED"
	journalDir  = "journal"
	nodeVersion = 3
)

// Config says whose data directory is expected where, and how its journal and stores are opened.
type Config struct {
	Node        string // name of this node; must be in Members
	DataDir     string
	Cluster     [16]byte
	Incarnation uint64 // default 1
	Members     []membership.Member
	Groups      int // number of mail groups

	RootKey    string // see [atrest.OpenRoot]
	OldRootKey string // is tried if RootKey does not decrypt the data keys

	JournalSegmentBytes int64
	JournalFS           func(journal.FS) journal.FS // if set, wraps the journal's file system
	RowCacheBytes       int64                       // block cache of the stores
	OpenTables          int                         // limits the table files that the stores keep open; 0 is a default
	Logger              *slog.Logger
}

// Dir is an open data directory. It is safe for concurrent use. Callers must not change its fields.
type Dir struct {
	Path    string
	Rings   *atrest.Rings   // the data keys
	Layout  *storage.Layout // when the directory was opened
	OldRoot bool            // only Config.OldRootKey has decrypted the data keys

	config      Config
	lock        files.File
	runningLock files.File // the directory itself: see MarkRunning
	node        *nodeRecord
	ringsRead   []byte       // the file that Rings came from
	recovered   atomic.Int64 // see RecoveredAt
	peers       PeerKeys

	writing sync.Mutex // held while a small file is replaced
	closed  bool       // see StopWrites
}

// newDir returns the directory that a configuration names, of which nothing has been read yet.
func newDir(o *Config) *Dir { return &Dir{Path: o.DataDir, config: *o} }

// create makes the data directory of a replica and locks it. The journal, the stores and NODE are not made yet.
func create(o *Config, replica string) (d *Dir, err error) {
	if entries, err := durable.ReadDir(o.DataDir); err == nil && len(entries) > 0 {
		return nil, &nodeerr.DataError{Path: o.DataDir,
			Reason: "is not empty; a node can only be created in an empty directory"}
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, UnusableError(o.DataDir, err, false)
	}
	root, err := atrest.OpenRoot(o.RootKey)
	if err != nil {
		return nil, &nodeerr.KeyError{Path: o.RootKey, Err: err}
	}
	d = newDir(o)
	d.node = &nodeRecord{
		cluster: o.Cluster, node: o.Node, incarnation: max(o.Incarnation, 1), groups: uint16(o.Groups),
		journal: newStoreID(1), state: newStoreID(2), bodies: newStoreID(3), keys: newStoreID(4),
		members: membership.Names(o.Members), replica: replica,
	}
	d.Rings, err = atrest.NewRings(root)
	if err != nil {
		return nil, &nodeerr.KeyError{Path: o.RootKey, Err: err}
	}
	sealed, err := d.Rings.Marshal()
	if err != nil {
		return nil, err
	}
	if _, err := atrest.OpenRings(sealed, root); err != nil { // a key service may let a node wrap and not unwrap
		return nil, &nodeerr.KeyError{Path: o.RootKey, Err: err}
	}
	if err := durable.MkdirAll(o.DataDir, 0o700); err != nil {
		return nil, &nodeerr.SystemError{Path: o.DataDir, Err: err,
			Advice: "create this directory, leave it empty, and make the user that runs the node its owner"}
	}
	if err := durable.SyncDir(filepath.Dir(filepath.Clean(o.DataDir))); err != nil {
		return nil, fmt.Errorf("syncing the parent of the data directory: %w", err)
	}
	// If two processes make a node here, the one that makes the lock file wins.
	if err := d.takeLock(os.O_EXCL); err != nil {
		return nil, err
	}
	if err := durable.Replace(filepath.Join(d.Path, ringsFile), sealed); err != nil {
		d.discard()
		return nil, fmt.Errorf("writing the key rings: %w", err)
	}
	return d, nil
}

// discard deletes everything in a directory that did not become complete. The directory was empty before.
func (d *Dir) discard() {
	d.Close()
	entries, _ := durable.ReadDir(d.Path)
	for _, e := range entries {
		files.RemoveAll(filepath.Join(d.Path, e.Name()))
	}
}

// read decrypts the keys and the identity of a data directory, and checks that it belongs to the configured node. It
// does not lock the directory.
func read(o *Config) (*Dir, error) {
	path := filepath.Join(o.DataDir, nodeFile)
	sealed, err := files.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, missingNodeError(o.DataDir)
	case err != nil:
		return nil, UnusableError(path, err, false)
	}
	d := newDir(o)
	if _, err := files.Lstat(filepath.Join(d.Path, removedFile)); err == nil {
		return nil, ExplainFatal(d.Path, raftlog.ErrRemoved)
	}
	return d, d.loadAndVerify(path, sealed)
}

// Open checks that a directory is this node's, and locks it. It changes nothing, except that it makes a lock
// file that was deleted again, and finishes the destruction of a removed node's keys.
func Open(o *Config) (*Dir, error) {
	d, err := read(o)
	if errors.Is(err, raftlog.ErrRemoved) { // a crash may have come between the two steps of DestroyKeys
		err = cmp.Or(newDir(o).removeRings(), err)
	}
	if err != nil {
		return nil, err
	}
	if err := d.takeLock(0); err != nil {
		return nil, err
	}
	// The process that had the lock until now may have rotated a key since the rings were read.
	if now, err := files.ReadFile(filepath.Join(d.Path, ringsFile)); err == nil && !bytes.Equal(now, d.ringsRead) {
		d.Close()
		return Open(o)
	}
	// Or it was killed before the new ring file's name was durable. Nothing may be sealed under its keys until then.
	if err := durable.SyncDir(d.Path); err != nil {
		d.Close()
		return nil, UnusableError(d.Path, err, false)
	}
	return d, nil
}

// missingNodeError returns the error for a directory without NODE. If the directory has other files, it has lost the
// one that says whose it is. Otherwise it never was a node's.
func missingNodeError(dir string) error {
	entries, err := durable.ReadDir(dir)
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return UnusableError(dir, err, false)
	case Restoring(dir):
		return &nodeerr.DataError{Path: dir,
			Reason: "contains an unfinished restore; run the same sealmq backup restore again"}
	case len(entries) > 0:
		return &nodeerr.DataError{Path: filepath.Join(dir, nodeFile), Cure: nodeerr.CureReplace,
			Reason: "is missing, and the other files cannot be read without it"}
	}
	return &nodeerr.DataError{Path: dir,
		Reason: "contains no node; create one with: sealmq init. To replace the lost data of a node with a copy from " +
			"the others, run: sealmq reseed --config FILE"}
}

// replaceRecord encrypts a record with the active data key, and durably replaces the file of that name with it.
func (d *Dir) replaceRecord(store atrest.StoreID, name string, record []byte) error {
	sealed, err := d.Rings.Ring(atrest.RingMessages).SealRecord(store, name, record)
	if err != nil {
		return err
	}
	return durable.ReplaceAlone(filepath.Join(d.Path, name), sealed)
}
