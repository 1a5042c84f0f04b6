package storage

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sealmq/sealmq/internal/codec"
)

// A snapshot holds the rows of all groups of a node at one moment, for a node that lacks them: first all of state/,
// then all of keys/, in the order of their keys. It comes in pages of
//
//	uvarint length, key, uvarint length, row
//
// one after the other. Rows that are about a store, and not about a group, are not part of a snapshot, except the hash
// of keyed ids, which decides in which rows the ids are. Nor are bodies: the rows say where they are, and the node that
// takes the snapshot may still have most of them.

// NodeSnapshot is a point-in-time snapshot of a node's rows, which is the source of a snapshot transfer. It holds back
// compactions until it is closed.
type NodeSnapshot struct {
	from      [kinds]*pebble.Snapshot
	diskBytes int64
}

// errSnapshotOrder means that bytes are not a page of a snapshot, or not the next page.
var errSnapshotOrder = errors.New("rows out of order")

// SnapshotNode returns a snapshot of the current rows. The state machines must first write everything that they have
// applied.
func (s *Stores) SnapshotNode() *NodeSnapshot {
	d := &NodeSnapshot{}
	for _, k := range [...]Kind{State, Keys} {
		d.from[k] = s.dbs[k].NewSnapshot()
		d.diskBytes += int64(s.dbs[k].Metrics().DiskSpaceUsage())
	}
	return d
}

// DiskBytes returns the approximate size of the snapshot.
func (d *NodeSnapshot) DiskBytes() int64 { return d.diskBytes }

// Applied returns how far a group is applied in the snapshot. It returns zero if the group is absent.
func (d *NodeSnapshot) Applied(group uint16) (Applied, error) {
	if absent, err := readAbsent(d.from[State], group); absent || err != nil {
		return Applied{}, err
	}
	return lowerApplied(d.from[State], d.from[Keys], group)
}

// lowerApplied returns the applied position of a group in state/ or in keys/, whichever is lower.
func lowerApplied(state, keys pebble.Reader, group uint16) (Applied, error) {
	inState, err := readApplied(state, group)
	if err != nil {
		return Applied{}, err
	}
	inKeys, err := readApplied(keys, group)
	if inKeys.Index < inState.Index {
		return inKeys, err
	}
	return inState, err
}

// Page appends to dst the rows of state/ or keys/ whose keys are greater than behind. It appends up to limitBytes, but
// at least one row. last reports whether this is the final page.
func (d *NodeSnapshot) Page(dst []byte, k Kind, behind []byte, limitBytes int) (page []byte, last bool, err error) {
	if d.from[k] == nil {
		return dst, false, fmt.Errorf("reading a snapshot page of store %s: %w", k, ErrNotFound)
	}
	lower := append(bytes.Clone(behind), 0)
	if len(behind) == 0 {
		lower = nil
	}
	iter, err := d.from[k].NewIter(&pebble.IterOptions{LowerBound: lower})
	if err != nil {
		return dst, false, err
	}
	defer func() { err = closeAfter(iter, err) }()
	begin := len(dst)
	for ok := iter.First(); ok; ok = iter.Next() {
		if isStoreRow(iter.Key()) {
			continue
		}
		row, err := iter.ValueAndErr()
		if err != nil {
			return dst, false, err
		}
		if n := len(dst) - begin; n > 0 && n+len(iter.Key())+len(row) > limitBytes {
			return dst, false, nil
		}
		dst = codec.AppendBytes(codec.AppendBytes(dst, iter.Key()), row)
	}
	return dst, true, iter.Error()
}

// isStoreRow reports whether a row is about the store that it is in, and so not part of a snapshot.
func isStoreRow(k []byte) bool {
	return len(k) < 3 || k[0] == 0xff && k[1] == 0xff && k[2] != tableKeyedHash
}

// Close releases the snapshot.
func (d *NodeSnapshot) Close() error {
	return errors.Join(d.from[State].Close(), d.from[Keys].Close())
}

// Staging builds new stores in a separate directory. [Staging.Stores] gives access to them for a [Graft] of each
// group.
type Staging struct {
	stores Stores // without bodies/
}

// Stage creates empty stores in o.Dir: state/, keys/, and bodies/ if bodies is true. It removes any existing stores
// there.
func Stage(o Options, bodies bool) (_ *Staging, err error) {
	p := &Staging{stores: Stores{shared: newShared(o)}}
	defer func() {
		if err != nil {
			err = errors.Join(err, p.Close())
		}
	}()
	for _, k := range Kinds() {
		if err = o.FS(k).RemoveAll(o.path(k)); err == nil && (k != Bodies || bodies) {
			err = createStore(o, k)
		}
		if err == nil && k != Bodies {
			p.stores.dbs[k], err = pebble.Open(o.path(k), o.pebbleOptions(k, p.stores.shared))
		}
		if err != nil {
			return nil, fmt.Errorf("creating store %s to receive a snapshot: %w", k, err)
		}
	}
	return p, p.stores.readKeyedHash()
}

// Stores returns the new stores, whose bodies/ is not open. They belong to the Staging.
func (p *Staging) Stores() *Stores { return &p.stores }

// Finish makes the stores durable and closes them.
func (p *Staging) Finish() error {
	for _, k := range [...]Kind{State, Keys} {
		if err := flushStore(p.stores.dbs[k], p.stores.shared.log); err != nil {
			return err
		}
	}
	return p.Close()
}

// Close closes the stores.
func (p *Staging) Close() error { return p.stores.Close() }

// InstallStaged replaces the stores in o.Dir with those in directory from. It keeps a store that has no replacement in
// from. InstallStaged is safe to run again after a crash.
func InstallStaged(o Options, from string) error {
	for _, k := range Kinds() {
		fs := o.FS(k)
		there := Options{Dir: from}.path(k)
		if _, err := fs.Stat(there); errors.Is(err, os.ErrNotExist) {
			continue
		} else if err != nil {
			return err
		}
		if err := fs.RemoveAll(o.path(k)); err != nil {
			return err
		}
		if err := fs.Rename(there, o.path(k)); err != nil {
			return err
		}
		if err := errors.Join(syncDir(fs, o.Dir), syncDir(fs, from)); err != nil {
			return err
		}
	}
	return nil
}

// Missing is the range of a group's entries, [From, To), whose bodies this node may lack.
type Missing struct{ From, To uint64 }

// Around returns the smallest range that includes both m and other.
func (m Missing) Around(other Missing) Missing {
	if m.From >= m.To {
		return other
	}
	return Missing{min(m.From, other.From), max(m.To, other.To)}
}

// missingKey returns the key of the row with the range of a group's entries whose bodies this node may lack.
func missingKey(group uint16) []byte { return newKey(nil, formatGroup, tableMissing).u16(group) }

// Missing returns the entries of a group whose bodies this node may lack, an empty range if it has all bodies.
func (s *Stores) Missing(group uint16) (Missing, error) { return readMissing(s.dbs[State], group) }

// Missing is like [Stores.Missing] for the reader's group.
func (r Reader) Missing() (Missing, error) { return readMissing(r.state, r.group) }

// readMissing returns the range of a group's entries whose bodies this node may lack. It is empty if there is no such
// row.
func readMissing(state pebble.Reader, group uint16) (m Missing, err error) {
	err = getRow(state, missingKey(group), func(row []byte) error {
		r := codec.NewReader(row)
		expectRowVersion(&r)
		m.From = r.U64()
		m.To = r.U64()
		return wrapDamaged("missing bodies", r.Done())
	})
	if errors.Is(err, ErrNotFound) {
		err = nil
	}
	return m, err
}

// SetMissing records the entries of a group whose bodies this node may lack. The record is durable after the next flush
// of state/.
func (s *Stores) SetMissing(group uint16, m Missing) error { return putMissing(s.dbs[State], group, m) }

// putMissing writes the range of a group's entries whose bodies this node may lack, or deletes the row if the range is
// empty.
func putMissing(db *pebble.DB, group uint16, m Missing) error {
	if m.From >= m.To {
		return db.Delete(missingKey(group), pebble.NoSync)
	}
	row := codec.AppendU64(codec.AppendU64([]byte{rowVersion}, m.From), m.To)
	return db.Set(missingKey(group), row, pebble.NoSync)
}
