package storage

import (
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sealmq/sealmq/internal/codec"
)

// What a backup reads from the stores, and a restore beyond a [Staging].

// BackupRows calls fn, in key order, with the rows of a group that belong in a backup. It omits the Raft configuration,
// the [Layout] and the [Backups] row, which a restored cluster must not inherit, and the keyrings, which are backed up
// with the secrets. Use it on a snapshot.
func (r Reader) BackupRows(fn func(k, row []byte) error) error {
	lower := r.key(nil, tableApplied)
	return r.scan(lower, prefixEnd(lower[:2]), func(k, row []byte) error {
		switch k[2] {
		case tableConfig, tableLayout, tableBackups, tableKeyring:
			return nil
		}
		return fn(k, row)
	})
}

// StoreRows returns the store-wide rows that the rows of the groups depend on, as the last page of a [NodeSnapshot].
func (r Reader) StoreRows() (page []byte, err error) {
	err = getRow(r.state, keyedHashKey(), func(row []byte) error {
		page = codec.AppendBytes(codec.AppendBytes(nil, keyedHashKey()), row)
		return nil
	})
	return page, err
}

// Applied returns the last entry that was applied to the group's rows in state/, and the replicated time after it.
func (r Reader) Applied() (a Applied, timeMillis int64, err error) {
	return readAppliedTime(r.state, r.group)
}

// Mailboxes calls fn with every mailbox of the group.
func (r Reader) Mailboxes(fn func(*Mailbox) error) error {
	return r.scan(r.key(nil, tableMailbox), r.key(nil, tableMailbox+1), func(k, row []byte) error {
		m := Mailbox{Number: binary.BigEndian.Uint64(k[3:])}
		if err := m.decode(row); err != nil {
			return err
		}
		return fn(&m)
	})
}

// Relocated returns, in address order, the messages of the entries in [from, to) whose bodies are in bodies/. The
// result may also include messages just outside that range. Relocated does not read the bodies.
func (s *Stores) Relocated(group uint16, from, to uint64) (all []Placed, err error) {
	iter, err := s.dbs[Bodies].NewIter(&pebble.IterOptions{
		LowerBound: newKey(nil, group, tableRelocation), UpperBound: newKey(nil, group, tableRelocation).u64(to),
	})
	if err != nil {
		return nil, err
	}
	defer func() { err = closeAfter(iter, err) }()
	var list relocated
	for ok := iter.SeekLT(newKey(nil, group, tableRelocation).u64(from)) || iter.First(); ok; ok = iter.Next() {
		row, err := iter.ValueAndErr()
		if err == nil {
			err = list.decode(row)
		}
		if err != nil {
			return nil, err
		}
		all = append(all, list...)
	}
	return all, iter.Error()
}

// IsLive reports whether a body belongs to a live message. Use it on a snapshot.
func (r Reader) IsLive(m *Placed) (bool, error) { return newLiveness(r).isBodyLive(m) }

// PlantRows writes restored rows directly, without a log entry. Call it before opening the group's state machine.
func (s *Stores) PlantRows(group uint16, put func(*Batch)) error {
	b := s.NewBatch(group)
	defer b.Close()
	put(b)
	if b.err != nil {
		return b.err
	}
	return errors.Join(b.keys.Commit(pebble.NoSync), b.state.Commit(pebble.NoSync))
}
