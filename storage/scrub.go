package storage

import (
	"bytes"
	"context"
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
)

// Scrub removes from the files on disk the secrets and keyrings that were deleted or replaced before the call. It
// returns only after it has read the tables and verified that none remain. A compaction cannot guarantee that, because
// it keeps the data that a snapshot can see, and a table is not deleted while it has readers. Scrub calls wait whenever
// such a reader blocks it. If wait returns an error, Scrub stops and returns that error.
func (s *Stores) Scrub(ctx context.Context, groups int, wait func() error) error {
	if err := s.Flush(ctx); err != nil {
		return err
	}
	for k, table := range map[Kind]byte{Keys: tableSecret, State: tableKeyring} {
		for group := range uint16(groups) {
			if err := s.scrubPrefix(ctx, k, newKey(nil, group+1, table), wait); err != nil {
				return err
			}
		}
		if err := s.awaitRemoval(k, wait); err != nil {
			return err
		}
	}
	return nil
}

// scrubPrefix compacts the rows with a prefix until no table has their deleted or replaced values. It calls wait
// between attempts. Rows that are deleted meanwhile do not count, or it might never end.
func (s *Stores) scrubPrefix(ctx context.Context, k Kind, prefix []byte, wait func() error) error {
	db := s.dbs[k]
	left, err := s.findRemnants(ctx, k, prefix, nil)
	for err == nil && len(left) > 0 {
		// Pebble rewrites a table of its last level only if something lies above it. All rows here have keys of one
		// length, so these two delete nothing.
		for row := range left {
			err = errors.Join(err, db.Delete([]byte(row[:len(row)-1]), pebble.NoSync),
				db.Delete([]byte(row+"\x00"), pebble.NoSync))
		}
		if err == nil {
			err = flushStore(db, s.shared.log) // Compact would hold up writes while it flushes
		}
		if err == nil {
			err = db.Compact(ctx, prefix, prefixEnd(prefix), false)
		}
		if err == nil {
			left, err = s.findRemnants(ctx, k, prefix, left)
		}
		if err == nil && len(left) > 0 {
			err = wait()
		}
	}
	return err
}

// findRemnants returns the keys of rows with a prefix that have a deleted or replaced value in one of the store's
// present tables. If among is not nil, it looks for those alone.
func (s *Stores) findRemnants(ctx context.Context, k Kind, prefix []byte,
	among map[string]bool) (map[string]bool, error) {
	found := map[string]bool{}
	look := func(row, value []byte) error {
		if among != nil && !among[string(row)] {
			return nil
		}
		replaced := false
		err := getRow(s.dbs[k], row, func(current []byte) error {
			replaced = !bytes.Equal(current, value)
			return nil
		})
		if replaced || errors.Is(err, ErrNotFound) {
			found[string(row)], err = true, nil
		}
		return errors.Join(err, ctx.Err())
	}
	// A compaction may take a table away before it is read. Then its rows are in tables that were not listed yet.
	for read := map[string]bool{}; ; {
		names, err := s.listTableFiles(k, pebble.WithKeyRangeFilter(prefix, prefixEnd(prefix)))
		if err != nil {
			return nil, err
		}
		all := true
		for _, name := range names {
			done, tried := read[name]
			if done {
				continue
			}
			err := s.eachValueInTable(ctx, k, name, prefix, look)
			if err != nil && (tried || !errors.Is(err, os.ErrNotExist)) {
				return nil, err
			}
			read[name], all = err == nil, all && err == nil
		}
		if all {
			return found, nil
		}
	}
}

// listTableFiles returns the names of the files that a store consists of now.
func (s *Stores) listTableFiles(k Kind, options ...pebble.SSTablesOption) (names []string, err error) {
	levels, err := s.dbs[k].SSTables(options...)
	for _, table := range slices.Concat(levels...) {
		names = append(names, table.BackingSSTNum.String()+".sst")
	}
	return names, err
}

// eachValueInTable reads a table file directly, and calls look with every value whose key has the prefix, even if the
// value has since been deleted or replaced.
func (s *Stores) eachValueInTable(
	ctx context.Context, k Kind, name string, prefix []byte, look func(key, value []byte) error,
) error {
	disk := s.disks[k]
	f, err := disk.Open(disk.PathJoin(disk.dir, name))
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	table, err := sstable.NewReader(ctx, readable, disk.tables)
	if err != nil {
		return errors.Join(err, readable.Close())
	}
	defer table.Close()
	rows, err := table.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return err
	}
	for kv := rows.SeekGE(prefix, 0); kv != nil && err == nil; kv = rows.Next() {
		if !bytes.HasPrefix(kv.K.UserKey, prefix) {
			break
		}
		if kv.Kind() == pebble.InternalKeyKindSet || kv.Kind() == pebble.InternalKeyKindSetWithDelete {
			var value []byte
			if value, _, err = kv.Value(nil); err == nil {
				err = look(kv.K.UserKey, value)
			}
		}
	}
	return errors.Join(err, rows.Error(), rows.Close())
}

// awaitRemoval waits until every table in a store's directory has either become a part of the store or been removed.
func (s *Stores) awaitRemoval(k Kind, wait func() error) error {
	disk := s.disks[k]
	left, err := disk.List(disk.dir)
	for err == nil {
		s.shared.removeLeftovers()
		var present []string
		if present, err = s.listTableFiles(k); err != nil {
			break
		}
		left = slices.DeleteFunc(left, func(name string) bool {
			if !strings.HasSuffix(name, ".sst") || slices.Contains(present, name) {
				return true
			}
			_, err := disk.Stat(disk.PathJoin(disk.dir, name))
			return errors.Is(err, os.ErrNotExist)
		})
		if len(left) == 0 {
			return syncDir(disk, disk.dir)
		}
		err = wait()
	}
	return err
}
