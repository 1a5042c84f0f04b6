package atrest

import (
	"fmt"
	"slices"
	"time"
)

// KeyInfo is what may be shown of a data key.
type KeyInfo struct {
	ID      KeyID
	Created time.Time
}

// Keys returns the ring's data keys, oldest first. The last one is the active one.
func (r *Ring) Keys() (all []KeyInfo) {
	for _, k := range *r.keys.Load() {
		all = append(all, KeyInfo{k.id, time.Unix(k.created, 0)})
	}
	return all
}

// Outdated reports whether a file that begins with these bytes needs a key of this ring other than the active one.
func (r *Ring) Outdated(front []byte) bool {
	h, err := ParseHeader(front)
	if err != nil {
		return false
	}
	_, known := r.find(h.Key)
	return known && h.Key != r.active().id
}

// All returns every ring.
func (r *Rings) All() []*Ring { return slices.Clone(r.rings) }

// Rotate gives a ring a new data key for new files; existing files stay readable. It calls persist with the new ring
// file, and uses the new key only after persist has returned nil: a crash that lost the key would lose every file
// sealed under it.
func (r *Rings) Rotate(kind RingKind, persist func(file []byte) error) error {
	if r.Ring(kind) == nil {
		return fmt.Errorf("rotating a data key: no %s", kind)
	}
	return r.rotate(persist, kind)
}

// RotateAll is Rotate for all rings in one step.
func (r *Rings) RotateAll(persist func(file []byte) error) error {
	return r.rotate(persist, ringKinds...)
}

func (r *Rings) rotate(persist func(file []byte) error, kinds ...RingKind) error {
	next := map[RingKind][]dataKey{}
	for _, kind := range kinds {
		old := *r.Ring(kind).keys.Load()
		if len(old) == maxKeysPerRing {
			return fmt.Errorf("rotating a data key: the %s ring has %d keys already", kind, len(old))
		}
		next[kind] = append(slices.Clone(old), newDataKey(kind))
	}
	if err := r.setKeys(next, persist); err != nil {
		return fmt.Errorf("rotating a data key: %w", err)
	}
	return nil
}

// Retire gives up the keys of a ring that are older than keep. Files that are still sealed under them are lost.
func (r *Rings) Retire(keep KeyID, persist func(file []byte) error) error {
	for _, ring := range r.rings {
		keys := *ring.keys.Load()
		if i := slices.IndexFunc(keys, func(k dataKey) bool { return k.id == keep }); i >= 0 {
			return r.setKeys(map[RingKind][]dataKey{ring.kind: slices.Clone(keys[i:])}, persist)
		}
	}
	return fmt.Errorf("data key %s is in no ring", keep)
}

// setKeys replaces the keys of some rings, first in the file and then in memory.
func (r *Rings) setKeys(next map[RingKind][]dataKey, persist func(file []byte) error) error {
	staged := *r
	staged.generation++
	staged.rings = slices.Clone(r.rings)
	for kind, keys := range next {
		staged.rings[slices.Index(ringKinds, kind)] = newRing(kind, keys)
	}
	file, err := staged.Marshal()
	if err == nil {
		err = persist(file)
	}
	if err != nil {
		return err
	}
	r.generation = staged.generation
	for kind, keys := range next {
		r.Ring(kind).keys.Store(&keys)
	}
	return nil
}

// RotateRoot seals the rings for root alone. It calls persist only after root has opened the new file: a key service
// may well let a node wrap and not unwrap.
func (r *Rings) RotateRoot(root Root, persist func(file []byte) error) error {
	staged := *r
	if err := staged.SetRoots(root); err != nil {
		return err
	}
	file, err := staged.Marshal()
	if err == nil {
		_, err = openRings(file, root)
	}
	if err == nil {
		err = persist(file)
	}
	if err == nil {
		r.kek, r.wraps, r.generation = staged.kek, staged.wraps, staged.generation
	}
	return err
}

// SealedFor reports whether root opens the rings.
func (r *Rings) SealedFor(root Root) bool {
	probe := *r
	return probe.unwrapWith(root) == nil
}
