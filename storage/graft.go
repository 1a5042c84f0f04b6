package storage

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sealmq/sealmq/internal/codec"
)

// Graft writes the rows of one group from the pages of a [NodeSnapshot]. The stores may have other groups, and these
// may be in use. The group is absent until [Graft.Finish] succeeds.
type Graft struct {
	stores *Stores
	group  uint16
	behind [kinds][]byte // the last key that was added to each store
	ids    []KeyedRow
}

// Graft marks a group as absent, deletes its rows and secrets, and returns a writer for new ones. It keeps the group's
// relocated bodies. The group's state machine must have stopped.
func (s *Stores) Graft(group uint16) (*Graft, error) {
	if err := s.MarkAbsent(group); err != nil {
		return nil, err
	}
	g := &Graft{stores: s, group: group}
	for _, k := range [...]Kind{State, Keys} {
		if _, err := s.deleteGroup(k, group); err != nil {
			return nil, err
		}
		g.behind[k], _ = groupBounds(group)
	}
	return g, nil
}

// Behind returns the key after which the next page of a store must begin.
func (g *Graft) Behind(k Kind) []byte { return g.behind[k] }

// Add writes the group's rows from the next page of a store. past is true if the page goes on with another group. If
// the page is invalid, Add writes nothing and returns [ErrDamaged].
//
// Each store partitions keyed IDs with a hash of its own, so Add does not copy their rows but stores the IDs again.
func (g *Graft) Add(k Kind, page []byte) (past bool, err error) {
	if err := g.stores.shared.log.failure(); err != nil {
		return false, err
	}
	b := g.stores.NewBatch(g.group)
	defer b.Close()
	batch, behind := b.state, g.behind[k]
	if k == Keys {
		batch = b.keys
	}
	g.ids = g.ids[:0]
	for r := codec.NewReader(page); r.Len() > 0 && b.err == nil; {
		key := r.Bytes(r.Len())
		row := r.Bytes(r.Len())
		if bytes.Compare(key, behind) <= 0 || len(key) < 3 {
			r.Fail(errSnapshotOrder)
		}
		if err := r.Err(); err != nil {
			return false, fmt.Errorf("%w: snapshot page for store %s: %w", ErrDamaged, k, err)
		}
		past = binary.BigEndian.Uint16(key) != g.group
		if past {
			break
		}
		behind = key
		if k == State && key[2] == tableKeyed {
			b.keepError(eachKeyed(key, row, g.collectKeyedID))
		} else {
			b.keepError(batch.Set(key, row, nil))
		}
	}
	b.PutKeyed(g.ids)
	if b.err != nil {
		return false, b.err
	}
	if err := batch.Commit(pebble.NoSync); err != nil {
		return false, err
	}
	g.behind[k] = bytes.Clone(behind)
	return past, nil
}

// collectKeyedID adds a keyed ID to those that the current page writes.
func (g *Graft) collectKeyedID(id *KeyedRow) error {
	g.ids = append(g.ids, *id)
	return nil
}

// Check returns [ErrDamaged] unless the rows end at the promised entry.
func (g *Graft) Check(promised Applied) error {
	a, err := lowerApplied(g.stores.dbs[State], g.stores.dbs[Keys], g.group)
	if err == nil && (a.Index != promised.Index || a.Term != promised.Term) {
		err = fmt.Errorf("%w: the snapshot ends at entry %d of group %d, expected %d",
			ErrDamaged, a.Index, g.group, promised.Index)
	}
	return err
}

// Finish makes the rows durable and the group present. It marks all bodies of the group as possibly missing.
func (g *Graft) Finish() error {
	s := g.stores
	a, err := readApplied(s.dbs[State], g.group)
	if err == nil {
		err = s.SetMissing(g.group, Missing{To: a.Index + 1})
	}
	if err == nil {
		err = s.FlushOne(Keys) // state/ persists its changes in order, so only keys/ could fall behind the mark
	}
	if err == nil {
		err = s.dbs[State].Delete(absentKey(g.group), pebble.NoSync)
	}
	if err == nil {
		err = s.FlushOne(State)
	}
	if err == nil {
		s.absent[g.group].Store(false)
	}
	return err
}
