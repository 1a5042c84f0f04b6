package storage

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// A sweep only marks bodies as deleted, and the compactions that follow it may need as much space as the whole store. A
// disk that is nearly full gets its space back one file at a time instead.

// bodyRowBytes is about the most that the key, the head and the list of a relocated body add to it.
const bodyRowBytes = 48

// RelocatedSize returns about the most disk space that a body record of a given length takes in bodies/.
func RelocatedSize(length uint32) int64 { return int64(length) + int64(length)/128 + bodyRowBytes }

// BodyRange is a range of a group's addresses in bodies/. It reaches from the start of one file to that of the next.
type BodyRange struct {
	Group       uint16
	First, Last Address // only Index and Offset are set
	// Bytes is the disk space that the range takes, and LiveBytes the space that its live bodies need.
	Bytes, LiveBytes int64

	deadBodies int64
}

// bounds returns the first and the last key of the range.
func (r *BodyRange) bounds() (first, last key) {
	return bodyKey(nil, r.Group, tableBody, &r.First), bodyKey(nil, r.Group, tableBody, &r.Last)
}

// compareTo returns -1 if the range ends before a body, 1 if it begins after the body, and otherwise 0.
func (r *BodyRange) compareTo(m *Placed) int {
	switch {
	case compareAddresses(&Placed{Address: r.Last}, m) < 0:
		return -1
	case compareAddresses(&Placed{Address: r.First}, m) > 0:
		return 1
	}
	return 0
}

// WeighBodies divides a group's relocated bodies into ranges, and measures how much of each is live. Everything that
// the group has applied must be written to state/ before the call.
func (s *Stores) WeighBodies(ctx context.Context, group uint16) ([]BodyRange, error) {
	ranges, err := s.listBodyRanges(group)
	if err != nil || len(ranges) == 0 {
		return nil, err
	}
	at := 0
	all := BodyRange{Group: group, Last: ranges[len(ranges)-1].Last}
	err = s.eachRelocation(ctx, &all, func() *Hold { return nil }, func(w *sweep) error {
		for i := range w.list {
			m := &w.list[i]
			for ranges[at].compareTo(m) < 0 {
				at++
			}
			if w.dead[i] {
				ranges[at].deadBodies++
			} else {
				ranges[at].LiveBytes += RelocatedSize(m.Length)
			}
		}
		return nil
	})
	return ranges, err
}

// listBodyRanges returns consecutive ranges that cover all addresses of a group, with their sizes. It returns none if
// no file has bodies of the group.
func (s *Stores) listBodyRanges(group uint16) (ranges []BodyRange, err error) {
	lower, upper := newKey(nil, group, tableBody), newKey(nil, group, tableRelocation)
	levels, err := s.dbs[Bodies].SSTables(pebble.WithKeyRangeFilter(lower, upper))
	if err != nil {
		return nil, fmt.Errorf("store %s: %w", Bodies, err)
	}
	var starts relocated
	for _, t := range slices.Concat(levels...) {
		var start Placed
		if rest, ok := bytes.CutPrefix(t.Smallest.UserKey, lower); ok && len(rest) >= 12 {
			start.Index, start.Offset = binary.BigEndian.Uint64(rest), binary.BigEndian.Uint32(rest[8:])
		}
		starts = append(starts, start)
	}
	starts = starts.mergedWith(nil)
	for i := range starts {
		r := BodyRange{Group: group, Last: Address{Index: math.MaxUint64, Offset: math.MaxUint32}}
		if i > 0 {
			r.First = starts[i].Address
		}
		if i+1 < len(starts) {
			r.Last = addressBefore(starts[i+1].Address)
		}
		size, err := s.dbs[Bodies].EstimateDiskUsage(r.bounds())
		if err != nil {
			return nil, fmt.Errorf("store %s: %w", Bodies, err)
		}
		r.Bytes = int64(size)
		ranges = append(ranges, r)
	}
	return ranges, nil
}

// addressBefore returns the highest address that is lower than a.
func addressBefore(a Address) Address {
	if a.Offset == 0 {
		a.Index--
	}
	a.Offset--
	return a
}

// eachRelocation calls visit with each relocation that may have bodies in a range, after it has marked the dead ones in
// sweep.dead. held is as for [Stores.SweepExcept].
func (s *Stores) eachRelocation(ctx context.Context, r *BodyRange, held func() *Hold, visit func(*sweep) error) error {
	return s.withSweep(r.Group, held, func(w *sweep, iter *pebble.Iterator, _ Reader) (err error) {
		first, last := bodyKey(nil, r.Group, tableRelocation, &r.First), bodyKey(nil, r.Group, tableRelocation, &r.Last)
		there := iter.SeekLT(first) || iter.Error() == nil && iter.First()
		for there && bytes.Compare(iter.Key(), last) <= 0 && err == nil {
			there, err = w.readRelocation(iter)
			if err == nil {
				err = w.markDeadBodies()
			}
			if err == nil {
				err = errors.Join(visit(w), ctx.Err())
			}
		}
		return errors.Join(err, iter.Error())
	})
}

// RewriteBytes returns how much disk space [Stores.RewriteBodies] may need for a range. That includes all files which
// Pebble has to merge with those of the range.
func (s *Stores) RewriteBytes(r *BodyRange) (int64, error) {
	levels, err := s.dbs[Bodies].SSTables()
	if err != nil {
		return 0, fmt.Errorf("store %s: %w", Bodies, err)
	}
	first, last := r.bounds()
	merged := int64(0)
	for _, tables := range levels {
		// Files of L0 overlap each other, so one that is added may draw in another.
		for added := true; added; {
			added = false
			tables = slices.DeleteFunc(tables, func(t pebble.SSTableInfo) bool {
				if bytes.Compare(t.Largest.UserKey, first) < 0 || bytes.Compare(t.Smallest.UserKey, last) > 0 {
					return false
				}
				first = slices.MinFunc([][]byte{first, t.Smallest.UserKey}, bytes.Compare)
				last = slices.MaxFunc([][]byte{last, t.Largest.UserKey}, bytes.Compare)
				merged += int64(t.Size)
				added = true
				return true
			})
		}
	}
	return max(merged-r.Bytes, 0) + r.LiveBytes + r.deadBodies*bodyRowBytes, nil
}

// RewriteBodies deletes all bodies in a range that neither a live message nor the rows of held need, and compacts the
// range. It returns the size of the deleted bodies. The conditions of [Stores.SweepExcept] apply.
func (s *Stores) RewriteBodies(ctx context.Context, r *BodyRange, held func() *Hold) (deleted int64, err error) {
	err = s.eachRelocation(ctx, r, held, func(w *sweep) error {
		before := deleted
		for i := range w.list {
			// A deletion outside the range would make the compaction take in the neighbouring file.
			w.dead[i] = w.dead[i] && r.compareTo(&w.list[i]) == 0
			if w.dead[i] {
				deleted += int64(w.list[i].Length)
			}
		}
		if deleted == before {
			return nil
		}
		return w.deleteDeadBodies()
	})
	if err == nil {
		err = s.FlushOne(Bodies)
	}
	if first, last := r.bounds(); err == nil {
		err = s.dbs[Bodies].Compact(ctx, first, append(last, 0), false)
	}
	if err != nil {
		return 0, fmt.Errorf("rewriting a part of store %s: %w", Bodies, err)
	}
	return deleted, nil
}
