package storage

import (
	"errors"
	"io"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// Reader reads the committed rows of a group. It is safe for concurrent use. A method that reads one row returns its
// current value, and a method that reads several rows may observe concurrent changes. A Reader from [Stores.Snapshot]
// always sees the rows as of the snapshot.
type Reader struct {
	state, keys pebble.Reader
	group       uint16
	keyedHash   *keyedHash
}

// Reader returns a reader that always sees a group's latest committed rows.
func (s *Stores) Reader(group uint16) Reader {
	state, keys := &absenceGuard{s.dbs[State], &s.absent[group]}, &absenceGuard{s.dbs[Keys], &s.absent[group]}
	return Reader{state: state, keys: keys, group: group, keyedHash: s.keyedHash}
}

// Snapshot returns a point-in-time reader of a group's rows. Close it promptly, because it holds back compactions.
func (s *Stores) Snapshot(group uint16) (Reader, io.Closer) {
	state := s.dbs[State].NewSnapshot()
	keys := s.dbs[Keys].NewSnapshot()
	if s.Absent(group) {
		gone := &absenceGuard{s.dbs[State], new(atomic.Bool)}
		gone.absent.Store(true)
		return Reader{state: gone, keys: gone, group: group, keyedHash: s.keyedHash}, closers{state, keys}
	}
	return Reader{state: state, keys: keys, group: group, keyedHash: s.keyedHash}, closers{state, keys}
}

type closers []io.Closer

func (c closers) Close() error {
	var errs []error
	for _, one := range c {
		errs = append(errs, one.Close())
	}
	return errors.Join(errs...)
}

// key starts a key in a table of the reader's group, in the memory of buf.
func (r Reader) key(buf []byte, table byte) key { return newKey(buf, r.group, table) }

// GroupID returns the number of the group.
func (r Reader) GroupID() uint16 { return r.group }

// ErrStop can be returned by a callback to stop a scan early. The scan then returns nil.
var ErrStop = errors.New("stop")

// scan calls fn with the rows of state/ between two keys. Neither slice may be kept.
func (r Reader) scan(lower, upper []byte, fn func(k, row []byte) error) error {
	return scan(r.state, lower, upper, fn)
}

// scan calls fn with each row whose key is in [lower, upper), in key order. fn must not keep either slice, and may
// return [ErrStop] to end the scan without an error.
func scan(from pebble.Reader, lower, upper []byte, fn func(k, row []byte) error) (err error) {
	iter, err := from.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return err
	}
	defer func() { err = closeAfter(iter, err) }()
	for ok := iter.First(); ok; ok = iter.Next() {
		row, err := iter.ValueAndErr()
		if err == nil {
			err = fn(iter.Key(), row)
		}
		if errors.Is(err, ErrStop) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return iter.Error()
}
