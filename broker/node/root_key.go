package node

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// ReadRings decrypts the key rings of a data directory with the root key, or else with the old root key. It changes
// nothing and works while the node is running.
func ReadRings(o *Options) (*atrest.Rings, error) {
	d := &dataDir{path: o.DataDir}
	err := d.openRings(o)
	return d.rings, err
}

// openRings decrypts the key rings with the root key, or else with the old root key.
func (d *dataDir) openRings(o *Options) error {
	err := d.openRingsWith(o.RootKey)
	if errors.As(err, new(*KeyError)) && o.OldRootKey != "" && d.openRingsWith(o.OldRootKey) == nil {
		d.oldRoot, err = true, nil
	}
	return err
}

// openRingsWith reads RINGS, and decrypts it with the root key that source names.
func (d *dataDir) openRingsWith(source string) error {
	root, err := atrest.OpenRoot(source)
	if err != nil {
		return &KeyError{Path: source, Err: err}
	}
	path := filepath.Join(d.path, ringsFile)
	d.ringsRead, err = files.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return &DataError{Path: path, Reason: "is missing", Err: err, Cure: CureReplace}
	} else if err != nil {
		return unusableError(path, err, false)
	}
	d.rings, err = atrest.OpenRings(d.ringsRead, root)
	switch {
	case errors.Is(err, atrest.ErrWrongKey), errors.Is(err, atrest.ErrProvider):
		return &KeyError{Path: source, Err: fmt.Errorf("does not decrypt %s: %w", d.path, err)}
	case err != nil:
		return &DataError{Path: path, Reason: "is damaged", Err: err, Cure: CureReplace}
	}
	return nil
}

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
	if prefix, _ := atrest.SplitSource(source); prefix != atrest.FromProgram && n.dir.rings.SealedFor(root) {
		if old != "" && old != source && old == k.lastOldRoot && elapsedSince(k.rootRotatedAt) < repeatedWithin {
			return nil
		}
		return errors.New("the node already uses the key in root_key; see: sealmq help key rotate")
	}
	if err := n.dir.rings.RotateRoot(root, k.writeRings); err != nil {
		return err
	}
	k.lastOldRoot, k.rootRotatedAt = old, time.Now()
	k.updateStatus(func(s *KeyStatus) { s.Root, s.OldRoot = root.ID(), false })
	n.log.Info("rotated the root key; only the new key decrypts the data keys", "root", root.ID())
	return nil
}
