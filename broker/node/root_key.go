package node

import (
	"errors"
	"time"

	"github.com/sealmq/sealmq/internal/atrest"
)

// repeatedWithin is how long a node takes a rotation of the root key for the one that it has done, as when another node
// has failed. Later it is more likely that the operator has forgotten to configure a new key.
const repeatedWithin = 24 * time.Hour

// RotateRoot re-encrypts the data keys so that only the currently configured root key decrypts them. It may block on an
// external key service.
func (k *Keys) RotateRoot() (err error) {
	n := k.node
	source, old := n.o.RootKey, n.o.OldRootKey
	if n.o.NextRootKey != nil {
		if source, old, err = n.o.NextRootKey(); err != nil {
			return err
		}
	}
	root, err := atrest.OpenRoot(source)
	if err != nil {
		return err
	}
	k.ringsMu.Lock()
	defer k.ringsMu.Unlock()
	// Success would tell the operator to destroy this very key. A key service may have a new key behind the same name.
	if prefix, _ := atrest.SplitSource(source); prefix != atrest.FromProgram && n.dir.Rings.SealedFor(root) {
		if old != "" && old != source && old == k.lastOldRoot && elapsedSince(k.rootRotatedAt) < repeatedWithin {
			return nil
		}
		return errors.New("the node already uses the key in root_key; see: sealmq help key rotate")
	}
	if err := n.dir.Rings.RotateRoot(root, k.node.dir.WriteRings); err != nil {
		return err
	}
	k.lastOldRoot, k.rootRotatedAt = old, time.Now()
	k.updateStatus(func(s *KeyStatus) { s.Root, s.OldRoot = root.ID(), false })
	n.log.Info("rotated the root key; only the new key decrypts the data keys", "root", root.ID())
	return nil
}
