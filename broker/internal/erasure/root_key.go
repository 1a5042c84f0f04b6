package erasure

import (
	"context"
	"errors"
	"time"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/sys/beat"
)

// rootRetryWindow is how long a node accepts a repeated rotation to the root key that it already uses, as happens when
// another node has failed the first time. Later it is more likely that the operator has forgotten to configure a new
// key.
const rootRetryWindow = 24 * time.Hour

// RotateRoot re-encrypts the data keys so that only the currently configured root key decrypts them. It may block on an
// external key service.
func (k *Keys) RotateRoot() (err error) {
	source, old, err := k.o.RootKeys()
	if err != nil {
		return err
	}
	root, err := atrest.OpenRoot(source)
	if err != nil {
		return err
	}
	k.ringsMu.Lock()
	defer k.ringsMu.Unlock()
	// Success would tell the operator to destroy this very key. A key service may have a new key behind the same name.
	if prefix, _ := atrest.SplitSource(source); prefix != atrest.FromProgram && k.o.Dir.Rings.SealedFor(root) {
		isRetry := old != "" && old != source && old == k.lastOldRoot
		if isRetry && k.node.ElapsedSince(k.rootRotatedAt) < rootRetryWindow {
			return nil
		}
		return errors.New("the node already uses the key in root_key; see: sealmq help key rotate")
	}
	if err := k.o.Dir.Rings.RotateRoot(root, k.o.Dir.WriteRings); err != nil {
		return err
	}
	k.lastOldRoot, k.rootRotatedAt = old, time.Now()
	k.rootSource = source
	k.updateStatus(func(s *KeyStatus) { s.Root, s.OldRoot = root.ID(), false })
	k.o.Log.Info("rotated the root key; only the new key decrypts the data keys", "root", root.ID())
	return nil
}

// rewrapEvery is how often a node has a key service wrap its key again. Such a service rotates its own key, and may
// later refuse or destroy the earlier versions.
const rewrapEvery = time.Hour

// rewrapRegularly keeps the ring file under the newest key of a key service, until ctx ends.
func (k *Keys) rewrapRegularly(ctx context.Context) {
	for beat.Sleep(ctx, rewrapEvery) == nil {
		if err := k.rewrap(); err != nil {
			k.o.Log.Warn("the key service cannot wrap the root key again, so the next start may fail", "err", err)
		}
	}
}

// rewrap rotates the root key in use to itself, if that is a program. The ring file changes only if it then opens.
func (k *Keys) rewrap() error {
	k.ringsMu.Lock()
	defer k.ringsMu.Unlock()
	if prefix, _ := atrest.SplitSource(k.rootSource); prefix != atrest.FromProgram {
		return nil
	}
	root, err := atrest.OpenRoot(k.rootSource)
	if err != nil {
		return err
	}
	return k.o.Dir.Rings.RotateRoot(root, k.o.Dir.WriteRings)
}
