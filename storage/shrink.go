package storage

import "context"

// A store is worth compacting if at least 1/shrinkShare of it, and shrinkBytes, may be deleted or outdated rows.
const shrinkShare, shrinkBytes = 4, 4 << 20

// Shrink compacts state/ if that may free a good part of it, and takes no more than roomBytes meanwhile. By itself,
// Pebble hardly compacts a store that nobody writes to.
func (s *Stores) Shrink(ctx context.Context, roomBytes int64) error {
	m := s.dbs[State].Metrics()
	size := m.Total().TablesSize
	loose := size - m.Levels[len(m.Levels)-1].TablesSize +
		int64(m.Table.Garbage.PointDeletionsBytesEstimate+m.Table.Garbage.RangeDeletionsBytesEstimate)
	if loose < max(size/shrinkShare, shrinkBytes) || size > roomBytes {
		return nil
	}
	return s.dbs[State].Compact(ctx, []byte{0}, []byte{0xff}, false)
}
