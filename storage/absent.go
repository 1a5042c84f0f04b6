package storage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// A node does not have to store every group. A row in state/ marks each group that it lacks. The mark is durable before
// anything of the group is deleted, and it is removed only after all rows of the group are durable. Whatever a crash
// leaves of a marked group is therefore never read.

// ErrAbsent means that this node does not store the group.
var ErrAbsent = errors.New("this node does not store the group")

// maxGroups is the number of groups that the stores can hold, including the control group.
const maxGroups = 64

// absentKey returns the key of the row that marks a group as absent.
func absentKey(group uint16) []byte { return newKey(nil, formatGroup, tableAbsent).u16(group) }

// readAbsent reports whether state/ has the row that marks a group as absent.
func readAbsent(state pebble.Reader, group uint16) (bool, error) {
	err := getRow(state, absentKey(group), func([]byte) error { return nil })
	if errors.Is(err, ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// readAbsences loads from state/ which groups are marked as absent.
func (s *Stores) readAbsences() error {
	for group := range uint16(maxGroups) {
		absent, err := readAbsent(s.dbs[State], group)
		if err != nil {
			return fmt.Errorf("opening store %s: %w", State, err)
		}
		s.absent[group].Store(absent)
	}
	return nil
}

// Absent reports whether the stores lack a group. Every read of such a group fails with [ErrAbsent].
func (s *Stores) Absent(group uint16) bool { return group < maxGroups && s.absent[group].Load() }

// MarkAbsent durably gives up the rows of a group. Its state machine must have stopped.
func (s *Stores) MarkAbsent(group uint16) error {
	if s.absent[group].Swap(true) {
		return nil
	}
	s.keysMu.Lock()
	delete(s.keysBehind, group)
	s.keysMu.Unlock()
	if err := s.dbs[State].Set(absentKey(group), []byte{rowVersion}, pebble.NoSync); err != nil {
		return err
	}
	return s.FlushOne(State)
}

// Clear durably deletes the rows, secrets and bodies of an absent group, and compacts them out of the files.
func (s *Stores) Clear(ctx context.Context, group uint16) error {
	if !s.Absent(group) {
		return fmt.Errorf("clearing group %d, which is in use", group)
	}
	for _, k := range Kinds() {
		had, err := s.deleteGroup(k, group)
		if had && err == nil {
			from, to := groupBounds(group)
			if err = s.FlushOne(k); err == nil {
				s.awaitDroppedTables(ctx, k, from, to)
				err = s.dbs[k].Compact(ctx, from, to, false)
			}
		}
		if err != nil {
			return fmt.Errorf("deleting group %d from store %s: %w", group, k, err)
		}
	}
	return s.SetMissing(group, Missing{})
}

// awaitDroppedTables gives Pebble a moment to drop the tables that lie wholly in a deleted range. It does so without
// reading them, whereas a manual compaction would read and decrypt the whole group.
func (s *Stores) awaitDroppedTables(ctx context.Context, k Kind, from, to []byte) {
	const looks, pause = 40, 25 * time.Millisecond
	for range looks {
		if used, err := s.dbs[k].EstimateDiskUsage(from, to); err != nil || used <= bodyFileBytes || ctx.Err() != nil {
			return
		}
		time.Sleep(pause)
	}
}

// Remains reports whether any store has a row, secret or body of a group, even if the group is absent.
func (s *Stores) Remains(group uint16) (bool, error) {
	for _, k := range Kinds() {
		if has, err := s.hasRows(k, group); has || err != nil {
			return has, err
		}
	}
	return false, nil
}

// groupBounds returns the range [from, to) that contains all keys of a group.
func groupBounds(group uint16) (from, to []byte) {
	from = newKey(nil, group, 0)[:2]
	return from, prefixEnd(from)
}

// hasRows reports whether a store has any row of a group, even if the group is absent.
func (s *Stores) hasRows(k Kind, group uint16) (bool, error) {
	from, to := groupBounds(group)
	iter, err := s.dbs[k].NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: to})
	if err != nil {
		return false, err
	}
	return iter.First(), iter.Close()
}

// deleteGroup deletes a group's rows from one store, and reports whether there were any.
func (s *Stores) deleteGroup(k Kind, group uint16) (had bool, err error) {
	had, err = s.hasRows(k, group)
	if had && err == nil {
		from, to := groupBounds(group)
		err = s.dbs[k].DeleteRange(from, to, pebble.NoSync)
	}
	return had, err
}

// absenceGuard is a store whose reads fail while a group is absent. It checks after each read, so a read that races
// with [Stores.MarkAbsent] either fails or sees no deletion. An iterator keeps the rows that it was created with.
type absenceGuard struct {
	*pebble.DB
	absent *atomic.Bool
}

func (p *absenceGuard) Get(key []byte) ([]byte, io.Closer, error) {
	row, closer, err := p.DB.Get(key)
	if !p.absent.Load() {
		return row, closer, err
	}
	if err == nil {
		closer.Close()
	}
	return nil, nil, ErrAbsent
}

func (p *absenceGuard) NewIter(o *pebble.IterOptions) (*pebble.Iterator, error) {
	return p.NewIterWithContext(context.Background(), o)
}

func (p *absenceGuard) NewIterWithContext(ctx context.Context, o *pebble.IterOptions) (*pebble.Iterator, error) {
	iter, err := p.DB.NewIterWithContext(ctx, o)
	if err == nil && p.absent.Load() {
		iter.Close()
		return nil, ErrAbsent
	}
	return iter, err
}
