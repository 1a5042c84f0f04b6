package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sealmq/sealmq/internal/codec"
)

// Applied identifies the last entry of a group's log that a store has applied, and the membership configuration that
// was current at that entry. Config is opaque.
type Applied struct {
	Index, Term uint64
	ConfigIndex uint64
	Config      []byte
}

// appendApplied appends the row with the applied index, its term and the replicated time. They share a row because all
// change with every entry.
func appendApplied(dst []byte, a Applied, timeMillis int64) []byte {
	dst = append(dst, rowVersion)
	dst = codec.AppendU64(dst, a.Index)
	dst = codec.AppendU64(dst, a.Term)
	return codec.AppendU64(dst, uint64(timeMillis))
}

// decodeApplied decodes an applied row into a's index and term, and returns the replicated time.
func decodeApplied(row []byte, a *Applied) (timeMillis int64, err error) {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	a.Index, a.Term, timeMillis = r.U64(), r.U64(), int64(r.U64())
	return timeMillis, wrapDamaged("applied", r.Done())
}

// appendConfig appends the row with a's membership configuration and its index.
func appendConfig(dst []byte, a Applied) []byte {
	dst = append(dst, rowVersion)
	dst = codec.AppendU64(dst, a.ConfigIndex)
	return append(dst, a.Config...)
}

// decodeConfig decodes a configuration row into a.
func decodeConfig(row []byte, a *Applied) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	a.ConfigIndex = r.U64()
	a.Config = append([]byte(nil), r.Rest()...)
	return wrapDamaged("configuration", r.Done())
}

// putApplied writes a group's applied row, and its configuration row if that changed.
func putApplied(b *pebble.Batch, group uint16, a Applied, timeMillis int64, config bool) error {
	var k, v [maxKey]byte
	if err := b.Set(newKey(k[:], group, tableApplied), appendApplied(v[:0], a, timeMillis), nil); err != nil {
		return err
	}
	if !config {
		return nil
	}
	return b.Set(newKey(k[:], group, tableConfig), appendConfig(nil, a), nil)
}

// readApplied returns how far a store has applied a group, zero if it has applied nothing.
func readApplied(from pebble.Reader, group uint16) (Applied, error) {
	a, _, err := readAppliedTime(from, group)
	return a, err
}

// readAppliedTime returns how far a store has applied a group, and the replicated time at that entry. Both are zero if
// it has applied nothing.
func readAppliedTime(from pebble.Reader, group uint16) (a Applied, timeMillis int64, err error) {
	err = getRow(from, newKey(nil, group, tableApplied), func(row []byte) error {
		timeMillis, err = decodeApplied(row, &a)
		return err
	})
	if err == nil {
		err = getRow(from, newKey(nil, group, tableConfig), func(row []byte) error { return decodeConfig(row, &a) })
	}
	if errors.Is(err, ErrNotFound) {
		err = nil
	}
	return a, timeMillis, err
}

// Applied returns how far state/ and keys/ have applied a group, durable or not, and the replicated time.
func (s *Stores) Applied(group uint16) (state, keys Applied, timeMillis int64, err error) {
	if state, timeMillis, err = readAppliedTime(s.dbs[State], group); err != nil {
		return state, keys, 0, err
	}
	s.keysMu.Lock()
	keys, noted := s.keysBehind[group]
	s.keysMu.Unlock()
	if !noted {
		keys, err = readApplied(s.dbs[Keys], group)
	}
	return state, keys, timeMillis, err
}

// DurableApplied returns how far a group would be applied after a crash at this moment, which is the lower durable
// position of state/ and keys/. Raft replays the entries above that position.
func (s *Stores) DurableApplied(group uint16) (Applied, error) {
	state, err := durableApplied(s.dbs[State], group)
	if err != nil {
		return Applied{}, fmt.Errorf("reading the durable index of the state store: %w", err)
	}
	keys, err := durableApplied(s.dbs[Keys], group)
	if err != nil {
		return Applied{}, fmt.Errorf("reading the durable index of the keys store: %w", err)
	}
	if keys.Index < state.Index {
		return keys, nil
	}
	return state, nil
}

// durableApplied returns how far a store has applied a group according to its flushed data alone. It reads the applied
// row and the configuration row through one iterator, so that both are of the same moment.
func durableApplied(db *pebble.DB, group uint16) (a Applied, err error) {
	lower := newKey(nil, group, tableApplied)
	upper := newKey(nil, group, tableConfig+1)
	iter, err := db.NewIter(&pebble.IterOptions{
		LowerBound: lower, UpperBound: upper, OnlyReadGuaranteedDurable: true,
	})
	if err != nil {
		return a, err
	}
	defer func() { err = errors.Join(err, iter.Close()) }()
	for ok := iter.First(); ok; ok = iter.Next() {
		switch iter.Key()[2] {
		case tableApplied:
			_, err = decodeApplied(iter.Value(), &a)
		case tableConfig:
			err = decodeConfig(iter.Value(), &a)
		}
		if err != nil {
			return a, err
		}
	}
	return a, iter.Error()
}

// getRow reads the row with key k and passes it to decode, which must not keep it. It returns [ErrNotFound] if there is
// no such row.
func getRow(from pebble.Reader, k []byte, decode func(row []byte) error) error {
	row, closer, err := from.Get(k)
	if errors.Is(err, pebble.ErrNotFound) {
		return ErrNotFound
	}
	if err != nil {
		return err
	}
	return closeAfter(closer, decode(row))
}

// mostlyAbsent makes SeekPrefixGE consult the filters of the last level too. Pebble otherwise assumes that a row exists
// if no level above has it, and reads a block for it.
var mostlyAbsent = &pebble.IterOptions{UseL6Filters: true}

// getMostlyAbsent is like getRow, but consults the Bloom filters of all levels, which is faster for a row that often
// does not exist.
func getMostlyAbsent(from pebble.Reader, k []byte, decode func(row []byte) error) error {
	iter, err := from.NewIter(mostlyAbsent)
	if err != nil {
		return err
	}
	return closeAfter(iter, seekRow(iter, k, decode))
}

// seekRow looks up the row with key k through an iterator and passes it to decode. It returns [ErrNotFound] if there is
// no such row.
func seekRow(iter *pebble.Iterator, k []byte, decode func(row []byte) error) error {
	if !iter.SeekPrefixGE(k) {
		return cmp.Or(iter.Error(), ErrNotFound)
	}
	row, err := iter.ValueAndErr()
	if err == nil {
		err = decode(row)
	}
	return err
}

// closeAfter closes c. It returns err or, if that is nil, the error from closing.
func closeAfter(c io.Closer, err error) error {
	if closed := c.Close(); err == nil {
		err = closed
	}
	return err
}
