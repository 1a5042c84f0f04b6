package erasure

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/datadir"
)

// Keys manages the encryption-at-rest keys of a running node. It is safe for concurrent use.
type Keys struct {
	node    Node
	o       Options
	ringsMu sync.Mutex    // held while the rings change
	rotated chan struct{} // has room for one signal, that there are new data keys
	// rootSource is that of the root key in use. ringsMu guards it.
	rootSource string
	// lastOldRoot is what old_root_key named at the last rotation of the root key, at rootRotatedAt. ringsMu guards
	// both.
	lastOldRoot     string
	rootRotatedAt   time.Time
	outdatedSegment atomic.Uint64 // see OutdatedSegment

	mu     sync.Mutex
	status KeyStatus
}

// KeyStatus is the state of a node's encryption-at-rest keys.
type KeyStatus struct {
	Root    string // ID of the root key in use
	OldRoot bool   // the root key in use is old_root_key
	// Rotated is when the active data keys were created. Oldest is when the oldest key in the key rings was created.
	Rotated, Oldest time.Time
	OldKeys         int // number of data keys that are waiting to be retired
	// OldFiles and OldBytes are the number and size of the files that still need the old keys. Obstacle explains why
	// the rotation is not progressing, if the reason is known.
	OldFiles int
	OldBytes int64
	Obstacle string
}

// NewKeys returns the keys of a node. It warns if only the old root key has opened the data directory.
func NewKeys(node Node, o Options) *Keys {
	if o.Dir.OldRoot {
		o.Log.Warn("only old_root_key decrypts the data directory; switch to root_key with: sealmq key rotate --root")
	}
	return &Keys{
		node: node, o: o, rotated: make(chan struct{}, 1), rootSource: o.RootSource,
		status: KeyStatus{Root: o.Dir.Rings.RootIDs()[0], OldRoot: o.Dir.OldRoot},
	}
}

// OutdatedSegment returns the newest journal segment that has an old data key, or 0 if none has. The rotation cannot
// end before the node has given up all segments up to that one.
func (k *Keys) OutdatedSegment() uint64 { return k.outdatedSegment.Load() }

// Status returns the state of the keys.
func (k *Keys) Status() KeyStatus {
	k.mu.Lock()
	s := k.status
	k.mu.Unlock()
	for _, ring := range k.o.Dir.Rings.All() {
		keys := ring.Keys()
		s.OldKeys += len(keys) - 1
		s.Rotated = keys[len(keys)-1].Created
		if s.Oldest.IsZero() || keys[0].Created.Before(s.Oldest) {
			s.Oldest = keys[0].Created
		}
	}
	if s.OldKeys == 0 {
		s.OldFiles, s.OldBytes, s.Obstacle = 0, 0, ""
	}
	return s
}

// updateStatus applies a change to the status under its lock.
func (k *Keys) updateStatus(change func(*KeyStatus)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	change(&k.status)
}

// Rotate adds a new data key to every key ring. The old keys are retired in the background, and that work resumes after
// a restart.
func (k *Keys) Rotate() error {
	k.ringsMu.Lock()
	defer k.ringsMu.Unlock()
	if err := k.o.Dir.Rings.RotateAll(k.o.Dir.WriteRings); err != nil {
		return err
	}
	k.o.Log.Info("created new data keys; re-encrypting all files")
	background.Signal(k.rotated)
	return nil
}

// HistoryFiles returns the files of the history, which are encrypted with these keys.
func (k *Keys) HistoryFiles() datadir.HistoryFiles { return k.o.Dir.History(k.node.DiskFull) }
