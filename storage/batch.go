package storage

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"
)

// Batch collects the changes that consecutive entries of a group make to state/ and keys/. It can be reused after each
// Commit. It is not safe for concurrent use.
type Batch struct {
	stores      *Stores
	group       uint16
	state, keys *pebble.Batch
	k           [maxKey]byte
	v           []byte
	keyed       keyedOrder
	err         error
}

// NewBatch returns an empty batch for the rows of a group.
func (s *Stores) NewBatch(group uint16) *Batch {
	return &Batch{stores: s, group: group, state: s.dbs[State].NewBatch(), keys: s.dbs[Keys].NewBatch()}
}

// Len returns how many rows the batch writes to state/ so far.
func (b *Batch) Len() int { return int(b.state.Count()) }

// Marks records how far a store has applied the group. It is written in the same batch as the rows.
type Marks struct {
	Applied
	TimeMillis    int64
	ConfigChanged bool // write the configuration as well
}

// Commit writes the batch and resets it. It writes keys/ first and then state/, each with its own marks. If the marks
// of a store are nil, the rows for that store are discarded. If the batch has no rows for keys/, the marks of keys/
// stay in memory until [Stores.Flush] writes them.
func (b *Batch) Commit(state, keys *Marks) error {
	if b.err != nil {
		return b.err
	}
	if keys != nil {
		if err := b.commitKeys(keys); err != nil {
			return fmt.Errorf("committing to the keys store: %w", err)
		}
	}
	if state != nil {
		if err := b.commit(b.state, state, state.ConfigChanged); err != nil {
			return fmt.Errorf("committing to the state store: %w", err)
		}
	}
	b.state.Reset()
	b.keys.Reset()
	return nil
}

// commitKeys commits the batch's rows for keys/ with their applied position. If there are no such rows, it only
// remembers the position for the next flush.
func (b *Batch) commitKeys(m *Marks) error {
	s := b.stores
	s.keysMu.Lock()
	defer s.keysMu.Unlock()
	if b.keys.Empty() {
		s.keysBehind[b.group] = m.Applied
		return nil
	}
	delete(s.keysBehind, b.group)
	return b.commit(b.keys, m, true)
}

// commit adds the group's applied row to a Pebble batch, and the configuration row if config is set, and commits the
// batch without a sync.
func (b *Batch) commit(batch *pebble.Batch, m *Marks, config bool) error {
	if err := putApplied(batch, b.group, m.Applied, m.TimeMillis, config); err != nil {
		return err
	}
	return batch.Commit(pebble.NoSync)
}

// Close frees the batch's memory.
func (b *Batch) Close() error {
	if err := b.state.Close(); err != nil {
		return err
	}
	return b.keys.Close()
}

// key starts a key in a table of the batch's group. The key is valid until the next call.
func (b *Batch) key(table byte) key { return newKey(b.k[:], b.group, table) }

// set writes b.v as the row of a key. The first error of a batch is kept, and Commit returns it.
func (b *Batch) set(k key) { b.keepError(b.state.Set(k, b.v, nil)) }

// delete adds the deletion of a row of state/ to the batch.
func (b *Batch) delete(k key) { b.keepError(b.state.Delete(k, nil)) }

// deleteRange deletes the rows with keys in [from, to). Every such range slows down all later reads from the memtable,
// so only whole windows, whole mailboxes and long fronts of indexes are deleted this way.
func (b *Batch) deleteRange(from, to key) { b.keepError(b.state.DeleteRange(from, to, nil)) }

// keepError remembers the batch's first error, which Commit returns.
func (b *Batch) keepError(err error) {
	if b.err == nil {
		b.err = err
	}
}
