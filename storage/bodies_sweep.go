package storage

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sort"

	"github.com/cockroachdb/pebble/v2"
)

// Sweep deletes a group's relocated bodies whose messages are not live, and returns the size in bytes of the remaining
// bodies. A relocation without live bodies is deleted as a range, which frees entire files. If at least half of a
// relocation's bytes are obsolete, those bodies are deleted individually. Other relocations are left unchanged.
// Everything that the group has applied must be written to state/ before the call.
func (s *Stores) Sweep(ctx context.Context, group uint16) (left int64, err error) {
	return s.SweepExcept(ctx, group, func() *Hold { return nil })
}

// SweepExcept is like [Stores.Sweep], but also keeps the bodies that are live in earlier rows. It calls held for those
// after it has taken its snapshot of the present rows. held may return nil.
func (s *Stores) SweepExcept(ctx context.Context, group uint16, held func() *Hold) (left int64, err error) {
	err = s.withSweep(group, held, func(w *sweep, iter *pebble.Iterator, rows Reader) (err error) {
		defer func() {
			left = w.remainingBytes
			s.swept.Add(w.deleted)
		}()
		for there := iter.First(); there; {
			if ctx.Err() != nil {
				return nil
			}
			there, err = w.readRelocation(iter)
			if err != nil {
				return err
			}
			var next []byte
			if there {
				next = iter.Key()
			}
			if err := w.sweepRelocation(next); err != nil {
				return err
			}
		}
		return errors.Join(iter.Error(), w.dropDeadRelocations(rows))
	})
	if err != nil {
		return 0, fmt.Errorf("sweeping the bodies store: %w", err)
	}
	return left, nil
}

// withSweep calls run with a new sweep, an iterator over a group's relocations, and the rows that the sweep goes by.
func (s *Stores) withSweep(group uint16, held func() *Hold, run func(*sweep, *pebble.Iterator, Reader) error) (
	err error) {
	lower, upper := newKey(nil, group, tableRelocation), newKey(nil, group, tableRelocation+1)
	// This iterator must be older than the snapshot of state/. Otherwise a body that is relocated in between would be
	// looked up in a snapshot that may not have its message yet.
	iter, err := s.dbs[Bodies].NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, iter.Close()) }()
	rows, closer := s.Snapshot(group)
	defer func() { err = errors.Join(err, closer.Close()) }()
	w := sweep{db: s.dbs[Bodies], group: group, liveness: newLiveness(rows)}
	hold := held()
	if earlier, done, ok := hold.Use(); ok {
		defer done()
		w.held = newLiveness(earlier)
		w.heldBelow = hold.Index + 1
	}
	return run(&w, iter, rows)
}

// sweep is the state of a Sweep.
type sweep struct {
	db             *pebble.DB
	group          uint16
	liveness       *liveness
	remainingBytes int64
	deleted        int64

	held      *liveness // of earlier rows, which know the entries below heldBelow
	heldBelow uint64

	// at has the keys of the current relocation: several if relocations overlap, which they do only in older stores.
	at    []key
	list  relocated // messages of the current relocation
	other relocated
	dead  []bool // which messages of list are done

	deadRanges []keyRange // each covers consecutive relocations without live bodies
	rangeEnded bool       // a relocation with live bodies followed the last range
}

// keyRange covers consecutive relocations: from the key of the first up to that of the next one that it does not cover.
type keyRange struct{ from, to key }

// readRelocation reads the relocation at iter and all that overlap it. there reports whether another relocation follows
// them.
func (w *sweep) readRelocation(iter *pebble.Iterator) (there bool, err error) {
	w.at, w.list = w.at[:0], w.list[:0]
	for there = true; there; there = iter.Next() {
		if n := len(w.list); n > 0 {
			last := bodyKey(nil, w.group, tableRelocation, &w.list[n-1].Address)
			if bytes.Compare(last, iter.Key()) < 0 {
				return true, nil
			}
		}
		row, err := iter.ValueAndErr()
		if err == nil {
			err = w.other.decode(row)
		}
		if err != nil {
			return false, err
		}
		w.at = append(w.at, bytes.Clone(iter.Key()))
		w.list = w.list.mergedWith(w.other)
	}
	return false, iter.Error()
}

// markDeadBodies records in w.dead which bodies of the current relocation no message needs.
func (w *sweep) markDeadBodies() error {
	w.dead = w.dead[:0]
	for i := range w.list {
		m := &w.list[i]
		live, err := w.liveness.isBodyLive(m)
		if err == nil && !live && m.Index < w.heldBelow {
			live, err = w.held.isBodyLive(m)
		}
		if err != nil {
			return err
		}
		w.dead = append(w.dead, !live)
	}
	return nil
}

// sweepRelocation deletes the bodies of the current relocation whose messages are done, if these are at least half of
// its bytes or if it has several lists to merge. If no live body is left, it only adds the relocation to w.deadRanges.
// next is the key of the relocation that follows, or nil if there is none.
func (w *sweep) sweepRelocation(next []byte) error {
	if err := w.markDeadBodies(); err != nil {
		return err
	}
	var all, dead int64
	for i := range w.list {
		all += int64(w.list[i].Length)
		if w.dead[i] {
			dead += int64(w.list[i].Length)
		}
	}
	if dead == all {
		w.deleted += dead
		if next == nil {
			end := w.list[len(w.list)-1].Address
			end.Offset++
			next = bodyKey(nil, w.group, tableRelocation, &end)
		}
		if n := len(w.deadRanges); n == 0 || w.rangeEnded {
			w.deadRanges = append(w.deadRanges, keyRange{from: w.at[0]})
		}
		w.deadRanges[len(w.deadRanges)-1].to = bytes.Clone(next)
		w.rangeEnded = false
		return nil
	}
	w.remainingBytes += all
	w.rangeEnded = true
	if 2*dead < all && len(w.at) == 1 {
		return nil
	}
	w.remainingBytes -= dead
	w.deleted += dead
	return w.deleteDeadBodies()
}

// dropDeadRelocations deletes the relocations in w.deadRanges. Older stores may have live bodies that no relocation
// lists. Where such bodies lie among the relocations to delete, it keeps them and writes a list of them.
func (w *sweep) dropDeadRelocations(rows Reader) error {
	if len(w.deadRanges) == 0 {
		return nil
	}
	stray := make([]relocated, len(w.deadRanges))
	from := binary.BigEndian.Uint64(w.deadRanges[0].from[3:])
	to := binary.BigEndian.Uint64(w.deadRanges[len(w.deadRanges)-1].to[3:])
	var failed error
	err := rows.EachLive(from, to+1, func(m *Placed) {
		at := bodyKey(nil, w.group, tableRelocation, &m.Address)
		i := sort.Search(len(w.deadRanges), func(i int) bool { return bytes.Compare(at, w.deadRanges[i].to) < 0 })
		if i == len(w.deadRanges) || bytes.Compare(at, w.deadRanges[i].from) < 0 {
			return
		}
		at[2] = tableBody
		switch _, closer, err := w.db.Get(at); {
		case err == nil:
			stray[i] = append(stray[i], *m)
			w.remainingBytes += int64(m.Length)
			failed = errors.Join(failed, closer.Close())
		case !errors.Is(err, pebble.ErrNotFound):
			failed = errors.Join(failed, err)
		}
	})
	for i := 0; i < len(w.deadRanges) && err == nil && failed == nil; i++ {
		err = w.dropRange(&w.deadRanges[i], stray[i].mergedWith(nil))
	}
	return errors.Join(err, failed)
}

// dropRange deletes all bodies and lists in a range except the stray bodies, for which it writes a list.
func (w *sweep) dropRange(s *keyRange, stray relocated) error {
	batch := w.db.NewBatch()
	defer batch.Close()
	from := s.from
	for i := range stray {
		at := bodyKey(nil, w.group, tableBody, &stray[i].Address)
		if err := w.deleteRange(batch, tableBody, from, at); err != nil {
			return err
		}
		from = append(at, 0)
	}
	err := w.deleteRange(batch, tableBody, from, s.to)
	if err == nil {
		err = w.deleteRange(batch, tableRelocation, s.from, s.to)
	}
	if err == nil && len(stray) > 0 {
		err = batch.Set(bodyKey(nil, w.group, tableRelocation, &stray[0].Address), stray.append(nil), nil)
	}
	if err != nil {
		return err
	}
	return batch.Commit(pebble.NoSync)
}

// deleteRange adds to a batch the deletion of the addresses in [from, to) from the given table, whichever table the two
// keys name.
func (w *sweep) deleteRange(batch *pebble.Batch, table byte, from, to key) error {
	from, to = bytes.Clone(from), bytes.Clone(to)
	from[2], to[2] = table, table
	return batch.DeleteRange(from, to, nil)
}

// deleteDeadBodies deletes the bodies of the current relocation whose messages are done, and rewrites the list of the
// others.
func (w *sweep) deleteDeadBodies() error {
	var k [maxKey]byte
	batch := w.db.NewBatch()
	defer batch.Close()
	left := w.list[:0]
	for i := range w.list {
		m := w.list[i]
		if !w.dead[i] {
			left = append(left, m)
			continue
		}
		at := bodyKey(k[:], w.group, tableBody, &m.Address)
		if err := batch.DeleteSized(at, m.Length+bodyHeadBytes, nil); err != nil {
			return err
		}
	}
	for _, at := range w.at {
		if err := batch.Delete(at, nil); err != nil {
			return err
		}
	}
	if len(left) > 0 {
		at := bodyKey(k[:], w.group, tableRelocation, &left[0].Address)
		if err := batch.Set(at, left.append(nil), nil); err != nil {
			return err
		}
	}
	return batch.Commit(pebble.NoSync)
}
