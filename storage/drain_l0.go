package storage

import (
	"bytes"
	"context"
	"fmt"
	"slices"
)

// l0Files is the number of files in L0 at which Pebble compacts, however few of them overlap.
const l0Files = 500

// A store with crowdedFiles files that have at most crowdedBytes together is cheap to merge into one.
const crowdedFiles, crowdedBytes = 64, 4 << 20

// DrainL0 moves the files of state/ that overlap no other file out of L0, once L0 has half of l0Files. A file is
// rewritten only if it has newer rows above it by then. DrainL0 returns how many files it has moved. Call it every few
// seconds while rows are written.
//
// Rows that are appended in key order, such as the key records of new mailboxes, make such files. Pebble prefers files
// that overlap, so it would leave these in L0 until there are l0Files of them. From then on it would compact after
// every flush, and each time rewrite the indexes of all mailboxes.
func (s *Stores) DrainL0(ctx context.Context) (moved int, err error) {
	if err := s.mergeTinyFiles(ctx); err != nil {
		return 0, err
	}
	db := s.dbs[State]
	if db.Metrics().Levels[0].TablesCount < l0Files/2 {
		return 0, nil
	}
	levels, err := db.SSTables()
	if err != nil {
		return 0, fmt.Errorf("store %s: %w", State, err)
	}
	var files []fileSpan
	for level, tables := range levels {
		for _, t := range tables {
			files = append(files, fileSpan{level, t.Smallest.UserKey, t.Largest.UserKey})
		}
	}
	for _, f := range findIsolatedFiles(files) {
		if f.level > 0 {
			continue
		}
		// Compact needs an end that is above the start, even for a file with one row.
		if err := db.Compact(ctx, f.first, slices.Concat(f.last, []byte{0}), false); err != nil {
			return moved, fmt.Errorf("store %s: %w", State, err)
		}
		moved++
	}
	return moved, nil
}

// mergeTinyFiles compacts each small store that has many files in L0. On a quiet node every flush leaves a tiny file,
// and Pebble never merges files whose keys do not overlap. So its disk use would keep growing.
func (s *Stores) mergeTinyFiles(ctx context.Context) error {
	for _, k := range Kinds() {
		m := s.dbs[k].Metrics()
		if m.Levels[0].TablesCount < crowdedFiles || m.Total().TablesSize > crowdedBytes {
			continue
		}
		if err := s.dbs[k].Compact(ctx, []byte{0}, []byte{0xff}, false); err != nil {
			return fmt.Errorf("store %s: %w", k, err)
		}
	}
	return nil
}

// fileSpan is a file's place in a store. Both keys are inclusive.
type fileSpan struct {
	level       int
	first, last []byte
}

// findIsolatedFiles sorts files, and returns those that overlap no other.
func findIsolatedFiles(files []fileSpan) (found []fileSpan) {
	slices.SortFunc(files, func(a, b fileSpan) int { return bytes.Compare(a.first, b.first) })
	var reached []byte // the highest key of the files so far
	for i, f := range files {
		if bytes.Compare(reached, f.first) < 0 && (i == len(files)-1 || bytes.Compare(f.last, files[i+1].first) < 0) {
			found = append(found, f)
		}
		if bytes.Compare(reached, f.last) < 0 {
			reached = f.last
		}
	}
	return found
}
