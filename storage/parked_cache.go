package storage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"maps"

	"github.com/cockroachdb/pebble/v2"
)

// ParkedCache reads parked messages with the same results as a [Reader]. Where many lookups are close to each other,
// it reads a whole run of sequence numbers with one scan, which costs about as much as ten lookups.
//
// Clear it whenever the group's rows change. It is not safe for concurrent use. A message that it passes on is valid
// until its next call, and callbacks must not call it.
type ParkedCache struct {
	reader       Reader
	runs         map[runID]*parkedRun
	bytes, limit int
	counted      int // how many runs were added since the lookups were last forgotten
	message      Parked

	// iterators find single rows that lie anywhere in a table. Every file of L0 may have such a row, and an iterator
	// keeps the table's files open from one lookup to the next. Each is nil until needed.
	iterators [3]*pebble.Iterator
	singles   int // how many messages were looked up one by one since the last release
	key       [maxKey]byte
}

// These are the indexes of ParkedCache.iterators.
const (
	inHashed   = iota // the rows whose keys are hashes
	inMessages        // the rows of parked messages
	inQueues          // the index ParkedByKey
)

const (
	runSeqs = 512
	// loadAfter is the number of lookups in a run, or in the one before it, after which the run is read.
	loadAfter = 8
	// iterateAfter is the number of single messages after which an iterator costs less than further lookups.
	iterateAfter = 4
	// maxRuns limits the runs whose lookups are counted, so that scattered lookups never reach loadAfter.
	maxRuns = 128
	// runIndexBytes is the memory of a loaded run without its rows.
	runIndexBytes = runSeqs * (4 + 8)
)

type runID struct{ mailbox, first uint64 }

// runOf returns the ID of the cached run that contains a mailbox's sequence number.
func runOf(number, seq uint64) runID { return runID{number, seq - seq%runSeqs} }

// parkedRun contains the encoded rows of runSeqs sequence numbers.
type parkedRun struct {
	lookups int
	rows    []byte
	starts  []uint32  // where each row starts, and where the last one ends; nil until the run is loaded
	keys    [][8]byte // the ordering key of each row; nil until needed
}

// row returns the row of a sequence number, which is empty if that message is not parked.
func (r *parkedRun) row(seq uint64) []byte {
	return r.rows[r.starts[seq%runSeqs]:r.starts[seq%runSeqs+1]]
}

// NewParkedCache returns a cache that exceeds limitBytes by at most one run. With a limit of 0, it loads none.
func NewParkedCache(r Reader, limitBytes int) *ParkedCache {
	return &ParkedCache{reader: r, runs: map[runID]*parkedRun{}, limit: limitBytes}
}

// Release lets go of the store's files and memtables, and keeps the runs. Call it after each series of lookups.
func (c *ParkedCache) Release() {
	c.singles = 0
	for i, iter := range c.iterators {
		if iter != nil {
			_ = iter.Close() // The lookup that met an error has returned it.
			c.iterators[i] = nil
		}
	}
}

// openIterator returns one of the iterators, and opens it on first use.
func (c *ParkedCache) openIterator(which int) (iter *pebble.Iterator, err error) {
	if c.iterators[which] == nil {
		c.iterators[which], err = c.reader.state.NewIter(mostlyAbsent)
	}
	return c.iterators[which], err
}

// getRow looks up a row through one of the iterators, and passes it to decode.
func (c *ParkedCache) getRow(which int, k key, decode func(row []byte) error) error {
	iter, err := c.openIterator(which)
	if err != nil {
		return err
	}
	return seekRow(iter, k, decode)
}

// Clear releases and empties the cache.
func (c *ParkedCache) Clear() {
	c.Release()
	c.dropRuns()
}

func (c *ParkedCache) dropRuns() {
	clear(c.runs)
	c.bytes = 0
	c.counted = 0
}

// forgetLookups drops the runs that are not loaded.
func (c *ParkedCache) forgetLookups() {
	maps.DeleteFunc(c.runs, func(_ runID, run *parkedRun) bool { return run.starts == nil })
	c.counted = 0
}

// findRun counts a lookup, and returns its run. It returns nil if the run is not worth loading yet.
func (c *ParkedCache) findRun(id runID) (*parkedRun, error) {
	if c.limit == 0 {
		return nil, nil
	}
	run := c.runs[id]
	if run == nil {
		if c.counted == maxRuns {
			c.forgetLookups()
		}
		c.counted++
		run = new(parkedRun)
		c.runs[id] = run
	}
	run.lookups++
	if run.starts != nil {
		return run, nil
	}
	before := c.runs[runID{id.mailbox, id.first - runSeqs}]
	if run.lookups <= loadAfter && (before == nil || before.lookups <= loadAfter) {
		return nil, nil
	}
	if c.bytes > c.limit {
		c.dropRuns()
		c.runs[id] = run
	}
	if before != nil {
		run.rows = make([]byte, 0, len(before.rows)+len(before.rows)/16)
	}
	return run, c.loadRun(id, run)
}

// loadRun reads the encoded rows of all parked messages in a run with one scan, and stores them in run.
func (c *ParkedCache) loadRun(id runID, run *parkedRun) error {
	rows, starts := run.rows, make([]uint32, 0, runSeqs+1)
	lower := c.reader.key(nil, tableParked).u64(id.mailbox).u64(id.first)
	last := c.reader.key(nil, tableParked).u64(id.mailbox).u64(id.first + runSeqs - 1)
	err := c.reader.scan(lower, prefixEnd(last), func(k, row []byte) error {
		if len(row) == 0 {
			return wrapDamaged("parked message", errValue)
		}
		for at := int(binary.BigEndian.Uint64(k[11:]) - id.first); len(starts) <= at; {
			starts = append(starts, uint32(len(rows)))
		}
		rows = append(rows, row...)
		return nil
	})
	if err != nil {
		return err
	}
	for len(starts) <= runSeqs {
		starts = append(starts, uint32(len(rows)))
	}
	run.rows = rows
	run.starts = starts
	c.bytes += cap(rows) + runIndexBytes
	return nil
}

// decodeRow returns a message of a loaded run, or [ErrNotFound].
func (c *ParkedCache) decodeRow(run *parkedRun, seq uint64) (*Parked, error) {
	row := run.row(seq)
	if len(row) == 0 {
		return nil, ErrNotFound
	}
	c.message.Seq = seq
	return &c.message, c.message.decode(row)
}

// Parked is like [Reader.Parked].
func (c *ParkedCache) Parked(number, seq uint64) (*Parked, error) {
	run, err := c.findRun(runOf(number, seq))
	if err != nil {
		return nil, err
	}
	if run != nil {
		return c.decodeRow(run, seq)
	}
	c.singles++
	if c.singles <= iterateAfter {
		c.message, err = c.reader.Parked(number, seq)
		return &c.message, err
	}
	c.message.Seq = seq
	k := c.reader.key(c.key[:], tableParked).u64(number).u64(seq)
	return &c.message, c.getRow(inMessages, k, c.message.decode)
}

// OrderKey is like [Reader.OrderKey].
func (c *ParkedCache) OrderKey(number uint64, key [8]byte) (row OrderKey, err error) {
	err = c.getHashed(tableOrderKey, number, key[:], row.decode)
	return row, err
}

// QueueStart returns the row of an ordering key, and fills seqs with the start of its queue. It is fastest for keys in
// ascending order.
func (c *ParkedCache) QueueStart(number uint64, key [8]byte, seqs []uint64) (OrderKey, []uint64, error) {
	row, err := c.OrderKey(number, key)
	if err != nil {
		return row, nil, err
	}
	seqs = seqs[:min(uint64(len(seqs)), row.Count)]
	seqs[0] = row.First
	if len(seqs) == 1 {
		return row, seqs, nil
	}
	queued, err := c.openIterator(inQueues)
	if err != nil {
		return row, nil, err
	}
	from := c.reader.key(c.key[:], tableParkedOrder).parked(number, KeyIndex(key, row.First+1))
	prefix := from[:len(from)-8]
	for i := 1; i < len(seqs); i++ {
		var ok bool
		if i == 1 {
			ok = queued.SeekGE(from)
		} else {
			ok = queued.Next()
		}
		if !ok || len(queued.Key()) != len(from) || !bytes.HasPrefix(queued.Key(), prefix) {
			return row, nil, cmp.Or(queued.Error(), wrapDamaged("queue of an ordering key", errValue))
		}
		seqs[i] = binary.BigEndian.Uint64(queued.Key()[len(prefix):])
	}
	return row, seqs, nil
}

// KeysFrom calls fn with the ordering key of each message in [first, last] that is in a key's queue.
func (c *ParkedCache) KeysFrom(number, first, last uint64, fn func(key [8]byte)) error {
	lower := c.reader.key(nil, tableParked).u64(number).u64(first)
	upper := c.reader.key(nil, tableParked).u64(number).u64(last)
	return c.reader.scan(lower, prefixEnd(upper), func(_, row []byte) error {
		err := c.message.decode(row)
		if err == nil && c.message.isQueued() {
			fn(c.message.Rules.Key)
		}
		return err
	})
}

// ParkedByID is like [Reader.ParkedByID].
func (c *ParkedCache) ParkedByID(number uint64, id [16]byte) (seq uint64, err error) {
	err = c.getHashed(tableParkedID, number, id[:], func(row []byte) (err error) {
		seq, err = decodeNumber(row)
		return err
	})
	return seq, err
}

// getHashed looks up a mailbox's row whose key ends in a hash, and passes it to decode.
func (c *ParkedCache) getHashed(table byte, number uint64, hash []byte, decode func(row []byte) error) error {
	return c.getRow(inHashed, c.reader.key(c.key[:], table).u64(number).bytes(hash), decode)
}

// ParkedFrom is like [Reader.ParkedFrom].
func (c *ParkedCache) ParkedFrom(number, first, last uint64, fn func(a *Parked) error) (err error) {
	var run *parkedRun
	if id := runOf(number, first); first <= last && id == runOf(number, last) {
		if run, err = c.findRun(id); err != nil {
			return err
		}
	}
	if run == nil {
		return c.reader.ParkedFrom(number, first, last, fn)
	}
	return ignoreStop(c.eachInRun(run, first, last-first+1, fn))
}

// eachInRun calls fn with each parked message among count sequence numbers of a loaded run, starting at first.
func (c *ParkedCache) eachInRun(run *parkedRun, first, count uint64, fn func(a *Parked) error) error {
	for i := range count {
		if len(run.row(first+i)) == 0 {
			continue
		}
		a, err := c.decodeRow(run, first+i)
		if err == nil {
			err = fn(a)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Queued is like [Reader.Queued]. The index has the keys in random order, so each search of it is slow. Queued turns
// to it only where the loaded runs end.
func (c *ParkedCache) Queued(number uint64, key [8]byte, from uint64, fn func(seq uint64) error) error {
	report := func(a *Parked) error {
		if !a.isQueued() {
			return nil
		}
		return fn(a.Seq)
	}
	for {
		id := runOf(number, from)
		run := c.runs[id]
		if run == nil || run.starts == nil {
			return c.reader.Queued(number, key, from, fn)
		}
		err := c.listKeys(id, run)
		for ; from-id.first < runSeqs && err == nil; from++ {
			if run.keys[from-id.first] == key {
				err = c.eachInRun(run, from, 1, report)
			}
		}
		if err != nil {
			return ignoreStop(err)
		}
	}
}

// listKeys decodes the ordering key of each message in a loaded run into run.keys, unless that was done before.
func (c *ParkedCache) listKeys(id runID, run *parkedRun) error {
	if run.keys != nil {
		return nil
	}
	keys := make([][8]byte, runSeqs)
	err := c.eachInRun(run, id.first, runSeqs, func(a *Parked) error {
		keys[a.Seq-id.first] = a.Rules.Key
		return nil
	})
	if err == nil {
		run.keys = keys
	}
	return err
}

// ignoreStop returns nil for [ErrStop], and any other error unchanged.
func ignoreStop(err error) error {
	if errors.Is(err, ErrStop) {
		return nil
	}
	return err
}
