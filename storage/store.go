package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/internal/codec"
)

var (
	// ErrNotFound means that there is no such row.
	ErrNotFound = errors.New("no such row")
	// ErrDamaged means that a row cannot be parsed.
	ErrDamaged = errors.New("a row does not parse")
	// ErrMissing means that a store's directory does not contain a store.
	ErrMissing = errors.New("store not found")
	// ErrFormat means that a store is not a SealMQ store, is of the wrong kind, or has a format that this build does
	// not support.
	ErrFormat = errors.New("store has an unknown format")
)

// Format is the combined version of the keyspace and all rows. A store with a different version is rejected.
const Format = 6

// Stores are the open stores of a node.
type Stores struct {
	dbs       [kinds]*pebble.DB
	disks     [kinds]storeDisk
	shared    shared
	keyedHash *keyedHash
	absent    [maxGroups]atomic.Bool

	// keysBehind says how far keys/ has applied each group whose applied row in keys/ is out of date. That row is not
	// written while nothing else in keys/ changes.
	keysMu     sync.Mutex
	keysBehind map[uint16]Applied

	// swept counts the bytes of bodies that sweeps have deleted, and shrunk is what it was when bodies/ was last
	// compacted.
	swept, shrunk atomic.Int64
}

// Create creates the three stores, empty. It fails if any of them already exists in o.Dir.
func Create(o Options) error {
	ended := make(chan error, 2)
	o.Fatal = func(err error) { ended <- err } // when Pebble cannot go on, create may not return
	go func() {
		ended <- runGuarded(func() error {
			for _, k := range Kinds() {
				if err := createStore(o, k); err != nil {
					return fmt.Errorf("creating store %s: %w", k, err)
				}
			}
			return nil
		})
	}()
	return <-ended
}

// errGaveUp means that Pebble could not go on, and has told Options.Fatal why.
var errGaveUp = errors.New("the store cannot be used")

// runGuarded runs do and returns its error. It also returns an error if Pebble ends the goroutine, or panics because it
// cannot make a file name durable.
func runGuarded(do func() error) error {
	ended := make(chan error, 1)
	go func() {
		err := errGaveUp
		defer func() {
			switch r := recover().(type) {
			case nil:
			case error:
				err = r
			default:
				panic(r)
			}
			ended <- err
		}()
		err = do()
	}()
	return <-ended
}

// createStore creates one empty store with its format row, flushes it and closes it. It fails if the store exists.
func createStore(o Options, k Kind) (err error) {
	fs := o.FS(k)
	if err := fs.MkdirAll(o.path(k), 0o700); err != nil {
		return err
	}
	if err := errors.Join(syncDir(fs, o.Dir), syncDir(fs, fs.PathDir(o.Dir))); err != nil {
		return err
	}
	log := newLogger(o)
	p := o.pebbleOptions(k, shared{log: log})
	p.ErrorIfExists = true
	db, err := pebble.Open(o.path(k), p)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	if err := db.Set(formatKey(), []byte{Format, byte(k)}, pebble.NoSync); err != nil {
		return err
	}
	if k == State {
		if err := db.Set(keyedHashKey(), newKeyedHash(), pebble.NoSync); err != nil {
			return err
		}
	}
	return flushStore(db, log)
}

// syncDir makes the names in a directory durable.
func syncDir(fs vfs.FS, path string) error {
	dir, err := fs.OpenDir(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

func formatKey() []byte    { return newKey(nil, formatGroup, tableFormat) }
func keyedHashKey() []byte { return newKey(nil, formatGroup, tableKeyedHash) }

// Open opens the three stores. It never creates one: if a store is missing, Open fails before it has touched any of
// them.
func Open(o Options) (_ *Stores, err error) {
	for _, k := range Kinds() {
		if err := checkStoreExists(o, k); err != nil {
			return nil, fmt.Errorf("opening store %s: %w", k, err)
		}
	}
	s := &Stores{shared: newShared(o), keysBehind: map[uint16]Applied{}}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	for _, k := range Kinds() {
		p := o.pebbleOptions(k, s.shared)
		p.ErrorIfNotExists = true
		if k.sizes().compactions == 1 {
			// Pebble's usual scheduler wakes ten times a second, only to see whether more may run at once by now.
			p.Experimental.CompactionScheduler = pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest()
		}
		s.disks[k] = newStoreDisk(o.path(k), p)
		s.dbs[k], err = pebble.Open(o.path(k), p)
		if err != nil {
			return nil, fmt.Errorf("opening store %s: %w", k, err)
		}
		if err := checkFormat(s.dbs[k], k); err != nil {
			return nil, fmt.Errorf("opening store %s: %w", k, err)
		}
	}
	if err := errors.Join(s.readKeyedHash(), s.readAbsences()); err != nil {
		return nil, err
	}
	return s, nil
}

// readKeyedHash loads the multipliers of the hash that partitions keyed IDs from state/.
func (s *Stores) readKeyedHash() error {
	s.keyedHash = new(keyedHash)
	err := getRow(s.dbs[State], keyedHashKey(), s.keyedHash.decode)
	if errors.Is(err, ErrNotFound) {
		err = wrapDamaged("hash of keyed ids", err)
	}
	if err != nil {
		return fmt.Errorf("opening store %s: %w", State, err)
	}
	return nil
}

// Inspect checks that all three stores can be opened. For each of the groups 0 to groups-1, it returns the lower
// applied position of state/ and keys/, which is zero for an absent group. It never modifies the files.
func Inspect(o Options, groups int) ([]Applied, error) {
	return InspectRows(o, groups, func(Reader) error { return nil })
}

// InspectRows is like [Inspect], but also calls check with a reader for each group that is present.
func InspectRows(o Options, groups int, check func(Reader) error) (applied []Applied, err error) {
	o.Fatal = func(error) {} // failures are returned
	s := &Stores{shared: newShared(o)}
	defer func() { err = errors.Join(err, s.Close()) }()
	for _, k := range Kinds() {
		if err := checkStoreExists(o, k); err != nil {
			return nil, fmt.Errorf("opening store %s: %w", k, err)
		}
		p := o.pebbleOptions(k, s.shared)
		p.ErrorIfNotExists, p.ReadOnly = true, true
		s.dbs[k], err = pebble.Open(o.path(k), p)
		if err != nil {
			return nil, fmt.Errorf("opening store %s: %w", k, err)
		}
		if err := checkFormat(s.dbs[k], k); err != nil {
			return nil, fmt.Errorf("opening store %s: %w", k, err)
		}
	}
	if err := errors.Join(s.readKeyedHash(), s.readAbsences()); err != nil {
		return nil, err
	}
	for group := range groups {
		if s.Absent(uint16(group)) {
			applied = append(applied, Applied{})
			continue
		}
		a, err := s.DurableApplied(uint16(group))
		if err == nil {
			err = check(s.Reader(uint16(group)))
		}
		if err != nil {
			return nil, err
		}
		applied = append(applied, a)
	}
	return applied, nil
}

// checkStoreExists checks that there is a store. It reads little and changes nothing.
func checkStoreExists(o Options, k Kind) error {
	found, err := pebble.Peek(o.path(k), o.FS(k))
	if err != nil && strings.Contains(err.Error(), "unknown format major version") { // Pebble has no error for this
		return fmt.Errorf("%w: %w", ErrFormat, err)
	}
	if err != nil {
		return err
	}
	if !found.Exists {
		return ErrMissing
	}
	return nil
}

// checkFormat returns [ErrFormat] unless a store's format row has this build's version and the expected kind.
func checkFormat(db *pebble.DB, k Kind) error {
	row, closer, err := db.Get(formatKey())
	if errors.Is(err, pebble.ErrNotFound) {
		return ErrFormat
	}
	if err != nil {
		return err
	}
	err = formatError(row, k)
	return errors.Join(err, closer.Close())
}

// formatError returns what is wrong with a format row, or nil if nothing is.
func formatError(row []byte, k Kind) error {
	switch {
	case len(row) == 2 && row[0] == Format && row[1] == byte(k):
		return nil
	case len(row) > 0 && row[0] != Format:
		return fmt.Errorf("%w: found version %d, but this build reads version %d", ErrFormat, row[0], Format)
	default:
		return ErrFormat
	}
}

// Close closes the stores. Changes that were not flushed remain in the journal.
func (s *Stores) Close() error {
	var errs []error
	for i, db := range s.dbs {
		if db != nil {
			errs = append(errs, db.Close())
			s.dbs[i] = nil
		}
	}
	s.shared.close()
	return errors.Join(errs...)
}

// Flush makes everything that was committed before the call durable, in all stores at once. Once a store has failed,
// Flush returns that failure, even if the rows did reach the disk.
func (s *Stores) Flush(ctx context.Context) error {
	s.shared.removeLeftovers()
	if err := s.catchUpKeys(); err != nil {
		return err
	}
	var done [kinds]<-chan struct{}
	for i, db := range s.dbs {
		c, err := db.AsyncFlush()
		if err != nil {
			return fmt.Errorf("flushing store %s: %w", Kind(i), err)
		}
		done[i] = c
	}
	for _, c := range done {
		select {
		case <-c:
		case <-s.shared.log.failed:
			return s.shared.log.err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return s.shared.log.failure()
}

// FlushOne makes the committed changes of one store durable. A store also flushes automatically when its memtables are
// full.
func (s *Stores) FlushOne(k Kind) error { return flushStore(s.dbs[k], s.shared.log) }

// Tables returns how many tables the stores have on the disk.
func (s *Stores) Tables() (n int) {
	for _, db := range s.dbs {
		n += int(db.Metrics().Total().TablesCount)
	}
	return n
}

// ForgetBlocks empties the block cache, so that flushed rows are read from the disk again.
func (s *Stores) ForgetBlocks() { s.shared.cache.Reserve(int(s.shared.cache.MaxSize()))() }

// flushStore makes everything that was committed to a store durable. It returns when the store fails: Pebble would go
// on trying for ever.
func flushStore(db *pebble.DB, log *logger) error {
	done, err := db.AsyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-done:
	case <-log.failed:
	}
	return log.failure()
}

// catchUpKeys writes the applied rows of keys/ that are out of date. It must not copy them from state/: after a crash
// state/ may be ahead, and keys/ then still needs the entries in between.
func (s *Stores) catchUpKeys() error {
	s.keysMu.Lock()
	defer s.keysMu.Unlock()
	for group, a := range s.keysBehind {
		batch := s.dbs[Keys].NewBatch()
		err := putApplied(batch, group, a, 0, true)
		if err == nil {
			err = batch.Commit(pebble.NoSync)
		}
		if err := errors.Join(err, batch.Close()); err != nil {
			return fmt.Errorf("writing the applied index of the keys store: %w", err)
		}
	}
	clear(s.keysBehind)
	return nil
}

// Metrics contains the statistics of one store.
type Metrics struct {
	Kind                Kind
	DiskBytes           uint64
	MemTableBytes       uint64
	L0Files             int64
	CompactionDebtBytes uint64
	FlushedBytes        uint64
	CompactedBytes      uint64
}

// Metrics returns the statistics of each store.
func (s *Stores) Metrics() []Metrics {
	out := make([]Metrics, 0, kinds)
	for i, db := range s.dbs {
		m := db.Metrics()
		total := m.Total()
		out = append(out, Metrics{
			Kind:                Kind(i),
			DiskBytes:           m.DiskSpaceUsage(),
			MemTableBytes:       m.MemTable.Size,
			L0Files:             m.Levels[0].TablesCount,
			CompactionDebtBytes: m.Compact.EstimatedDebt,
			FlushedBytes:        total.TableBytesFlushed,
			CompactedBytes:      total.TableBytesCompacted,
		})
	}
	return out
}

// wrapDamaged wraps a decoder's error in [ErrDamaged] with the name of the row. It returns nil if err is nil.
func wrapDamaged(row string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %s: %w", ErrDamaged, row, err)
}

// expectRowVersion reads a row's version byte, and fails r unless it is rowVersion.
func expectRowVersion(r *codec.Reader) { expectVersion(r, rowVersion) }

// expectVersion reads a row's version byte, and fails r unless it is want.
func expectVersion(r *codec.Reader, want uint8) { readVersion(r, want, want) }

// readVersion reads and returns a row's version byte, and fails r unless it is one of the known ones.
func readVersion(r *codec.Reader, known ...uint8) uint8 {
	v := r.U8()
	if !slices.Contains(known, v) {
		r.Fail(errRowVersion)
	}
	return v
}

const (
	// These are the first bytes of rows: addressVersion if the row has addresses in it, groupVersion for a group's
	// state, and rowVersion for the others. Bundles of keyed ids begin with keyedVersion.
	addressVersion = 2
	groupVersion   = 2
	rowVersion     = 1
	// A row is written in the oldest version that can say what it has to say. So what is new costs nothing where it is
	// not used, and older programs can read all else. These are the versions of a mailbox with settings, and of a
	// mailbox state and a group that count messages that ended.
	settingsVersion = 2
	endedVersion    = 3
	// importedVersion is that of a mailbox that was imported. A row of an older version follows its own fields.
	importedVersion = 3
	// identityVersion goes before the row of a mailbox whose owner has had another identity key.
	identityVersion = 4
	// consentVersion goes before the row of a mailbox whose owner has agreed to sign receipts.
	consentVersion = 5
	// expiryVersion goes before the row of a mailbox that says when its keys expire.
	expiryVersion = 6
)

var errRowVersion = errors.New("unknown row version")
