package node

import (
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/internal/durable"
)

// Keys are the keys at rest of a running node. Any goroutine may use them.
type Keys struct {
	node    *Node
	turn    sync.Mutex    // held while the rings change
	rotated chan struct{} // has room for one signal, that there are new data keys
	// left is what old_root_key named at the last rotation of the root key, at leftAt. turn guards both.
	left   string
	leftAt time.Time
	// outdated is the newest segment that has an old data key, 0 if none has. The relocator gives such segments up.
	outdated atomic.Uint64

	writing sync.Mutex // held while a small file of the data directory is replaced
	closed  bool

	mu     sync.Mutex
	status KeyStatus
}

// KeyStatus says how a node's keys at rest stand.
type KeyStatus struct {
	Root    string // the id of the root key
	OldRoot bool   // that is the one of Options.OldRootKey
	// Rotated is when the active data keys were made, and Oldest when the oldest one in the rings was.
	Rotated, Oldest time.Time
	OldKeys         int // data keys that are waiting to be retired
	// OldFiles need them still, and have OldBytes. Obstacle says why there is no progress, if that is known.
	OldFiles int
	OldBytes int64
	Obstacle string
}

// Keys returns the node's keys at rest.
func (n *Node) Keys() *Keys { return &n.keys }

func (k *Keys) prepare(n *Node) {
	k.node, k.rotated = n, make(chan struct{}, 1)
	k.status = KeyStatus{Root: n.dir.rings.RootIDs()[0], OldRoot: n.dir.oldRoot}
	if n.dir.oldRoot {
		n.log.Warn("only old_root_key opens the data directory; go over to root_key with: sealmq key rotate --root")
	}
}

// Status returns how the keys stand.
func (k *Keys) Status() KeyStatus {
	k.mu.Lock()
	s := k.status
	k.mu.Unlock()
	for _, ring := range k.node.dir.rings.All() {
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

func (k *Keys) note(change func(*KeyStatus)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	change(&k.status)
}

// Rotate gives every ring a new data key. The old ones are retired in the background, also after a restart.
func (k *Keys) Rotate() error {
	k.turn.Lock()
	defer k.turn.Unlock()
	if err := k.node.dir.rings.RotateAll(k.writeRings); err != nil {
		return err
	}
	k.node.log.Info("there are new data keys; all files are sealed again")
	signal(k.rotated)
	return nil
}

// writeRings replaces RINGS. What a crash left of an earlier attempt goes too: it may have keys that are retired now.
func (k *Keys) writeRings(file []byte) error {
	k.writing.Lock()
	defer k.writing.Unlock()
	if k.closed {
		return ErrStopping
	}
	return durable.ReplaceAlone(filepath.Join(k.node.dir.path, ringsFile), file)
}

// close keeps a late answer of a key service from changing a directory that is no longer this node's.
func (k *Keys) close() {
	k.writing.Lock()
	defer k.writing.Unlock()
	k.closed = true
}
