package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/internal/atrest"
)

// ReadRings opens the ring file of a data directory with the root key or, failing that, with the old one. It changes
// nothing, and the node may run.
func ReadRings(o *Options) (*atrest.Rings, error) {
	d := &dataDir{path: o.DataDir}
	err := d.openRings(o)
	return d.rings, err
}

func (d *dataDir) openRings(o *Options) error {
	err := d.openRingsWith(o.RootKey)
	if errors.As(err, new(*KeyError)) && o.OldRootKey != "" && d.openRingsWith(o.OldRootKey) == nil {
		d.oldRoot, err = true, nil
	}
	return err
}

func (d *dataDir) openRingsWith(source string) error {
	root, err := atrest.OpenRoot(source)
	if err != nil {
		return &KeyError{Path: source, Err: err}
	}
	path := filepath.Join(d.path, ringsFile)
	if d.ringsRead, err = os.ReadFile(path); errors.Is(err, fs.ErrNotExist) {
		return &DataError{Path: path, Reason: "is missing", Err: err, Cure: CureReplace}
	} else if err != nil {
		return unusable(path, err, false)
	}
	switch d.rings, err = atrest.OpenRings(d.ringsRead, root); {
	case errors.Is(err, atrest.ErrWrongKey), errors.Is(err, atrest.ErrProvider):
		return &KeyError{Path: source, Err: fmt.Errorf("does not open %s: %w", d.path, err)}
	case err != nil:
		return &DataError{Path: path, Reason: "is damaged", Err: err, Cure: CureReplace}
	}
	return nil
}

// repeatedWithin is how long a node takes a rotation of the root key for the one that it has done, as when another node
// has failed. Later it is more likely that the operator has forgotten to configure a new key.
const repeatedWithin = 24 * time.Hour

// RotateRoot seals the data keys for the root key that the node's configuration names now, and for no other. It may
// have to wait for a key service.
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
	k.turn.Lock()
	defer k.turn.Unlock()
	// Success would tell the operator to destroy this very key. A key service may have a new key behind the same name.
	if prefix, _ := atrest.SplitSource(source); prefix != atrest.FromProgram && n.dir.rings.SealedFor(root) {
		if old != "" && old != source && old == k.left && passed(k.leftAt) < repeatedWithin {
			return nil
		}
		return errors.New("root_key is the key that the node has already; see: sealmq help key rotate")
	}
	if err := n.dir.rings.RotateRoot(root, k.writeRings); err != nil {
		return err
	}
	k.left, k.leftAt = old, time.Now()
	k.note(func(s *KeyStatus) { s.Root, s.OldRoot = root.ID(), false })
	n.log.Info("the data keys are sealed for this root key alone", "root", root.ID())
	return nil
}
