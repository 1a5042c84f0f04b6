package node

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/datadir"
)

// Keys manages the encryption-at-rest keys of a running node. It is safe for concurrent use.
type Keys struct {
	node    *Node
	ringsMu sync.Mutex    // held while the rings change
	rotated chan struct{} // has room for one signal, that there are new data keys
	// lastOldRoot is what old_root_key named at the last rotation of the root key, at rootRotatedAt. ringsMu guards
	// both.
	lastOldRoot   string
	rootRotatedAt time.Time
	// outdatedSegment is the newest segment that has an old data key, 0 if none has. The relocator gives such segments
	// up.
	outdatedSegment atomic.Uint64

	mu     sync.Mutex
	status KeyStatus
}

// KeyStatus is the state of a node's encryption-at-rest keys.
type KeyStatus struct {
	Root    string // ID of the root key in use
	OldRoot bool   // the root key in use is Options.OldRootKey
	// Rotated is when the active data keys were created. Oldest is when the oldest key in the key rings was created.
	Rotated, Oldest time.Time
	OldKeys         int // number of data keys that are waiting to be retired
	// OldFiles and OldBytes are the number and size of the files that still need the old keys. Obstacle explains why
	// the rotation is not progressing, if the reason is known.
	OldFiles int
	OldBytes int64
	Obstacle string
}

// Keys returns the node's encryption-at-rest keys.
func (n *Node) Keys() *Keys { return &n.keys }

// init connects the keys to their node, and warns if only the old root key has opened the data directory.
func (k *Keys) init(n *Node) {
	k.node, k.rotated = n, make(chan struct{}, 1)
	k.status = KeyStatus{Root: n.dir.Rings.RootIDs()[0], OldRoot: n.dir.OldRoot}
	if n.dir.OldRoot {
		n.log.Warn("only old_root_key decrypts the data directory; switch to root_key with: sealmq key rotate --root")
	}
}

// Status returns the state of the keys.
func (k *Keys) Status() KeyStatus {
	k.mu.Lock()
	s := k.status
	k.mu.Unlock()
	for _, ring := range k.node.dir.Rings.All() {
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
	if err := k.node.dir.Rings.RotateAll(k.node.dir.WriteRings); err != nil {
		return err
	}
	k.node.log.Info("created new data keys; re-encrypting all files")
	background.Signal(k.rotated)
	return nil
}

// HistoryFiles returns the files of the history, which are encrypted with these keys.
func (k *Keys) HistoryFiles() datadir.HistoryFiles {
	n := k.node
	return n.dir.History(func() bool { return n.space.isFull(n.o.Node) })
}
