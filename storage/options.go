package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Kind identifies one of a node's three stores.
type Kind uint8

const (
	State Kind = iota
	Bodies
	Keys
	kinds
)

// String returns the name of the store's directory.
func (k Kind) String() string { return [...]string{"state", "bodies", "keys"}[k] }

// Kinds returns every kind of store.
func Kinds() []Kind { return []Kind{State, Bodies, Keys} }

// Options configures the location of a node's stores and how they are opened.
type Options struct {
	// Dir is the directory that holds a directory for each store.
	Dir string
	// FS returns the file system of a store.
	FS func(Kind) vfs.FS
	// CacheBytes is the size of the block cache that all stores share, excluding memtables. The default is 32 MiB.
	CacheBytes int64
	// OpenTables is the maximum number of open tables in all stores. The default is the constant [OpenTables].
	OpenTables int
	Logger     *slog.Logger
	// Fatal is called once, with the first background error of any store. The stores are unreliable afterwards, and the
	// process must exit. If Fatal is nil, the error causes a panic.
	Fatal func(error)
}

// OpenTables is the default for [Options.OpenTables].
const OpenTables = 1_000

const (
	// formatMajorVersion is the newest format that Pebble 2.1.7 knows. Raise it only together with Format, the version
	// of our own rows.
	formatMajorVersion = pebble.FormatMajorVersion(24)

	defaultCacheBytes = 32 << 20
	memTablesInUse    = 2 // one being filled and one being flushed
	bloomBitsPerKey   = 10

	// bodyFileBytes is the size of the files of bodies/. It is the same on every level, so that deleting a range of
	// addresses frees whole files.
	bodyFileBytes = 16 << 20
	// bodyBlockBytes is the size of their blocks. Pebble's 4 KiB would hold three bodies of a usual size, and each
	// block costs a hand-over between goroutines when it is written, and a place in the cache when it is read.
	bodyBlockBytes = 32 << 10
)

// sizes holds the settings in which the stores differ.
type sizes struct {
	memTable    uint64
	memTables   int
	base        int64 // size of the first level below L0
	compactions int
	// l0 and l0Stop count files of L0 that overlap: compaction starts at half of l0, and writes stop at l0Stop.
	l0, l0Stop int
}

// sizes returns the memtable and compaction settings for this kind of store.
func (k Kind) sizes() sizes {
	switch k {
	case State:
		// Rows of different mailboxes come in random order, and to find the place of one in a memtable costs a cache
		// miss for each level of its skip list. So memtables are small. Small memtables make many files in L0, and the
		// rows of a busy mailbox are in many of them: the more files one compaction takes, the less there is to write.
		// Many files hardly slow down reads, because nearly all reads end in a memtable, a cache or a filter.
		return sizes{memTable: 8 << 20, memTables: 8, base: 64 << 20, compactions: 2, l0: 48, l0Stop: 144}
	case Bodies:
		return sizes{memTable: 16 << 20, memTables: 4, base: 256 << 20, compactions: 1, l0: 4, l0Stop: 20}
	default:
		return sizes{memTable: 2 << 20, memTables: 4, base: 16 << 20, compactions: 1, l0: 4, l0Stop: 20}
	}
}

// shared is what the stores of a node have in common.
type shared struct {
	cache *pebble.Cache
	files *pebble.FileCache
	log   *logger
	// leftovers maps the path of each file that Pebble has failed to remove to its vfs.FS. Pebble tries only once.
	leftovers *sync.Map
}

func newShared(o Options) shared {
	return shared{pebble.NewCache(o.cacheBytes()), pebble.NewFileCache(1, o.openTables()), newLogger(o), new(sync.Map)}
}

// recordFailedRemoval remembers a file that Pebble has failed to remove.
func (s shared) recordFailedRemoval(fs vfs.FS, path string, err error) {
	if err != nil && s.leftovers != nil {
		s.log.out.Warn("cannot remove a file that is no longer needed; retrying later", "path", path, "err", err)
		s.leftovers.Store(path, fs)
	}
}

// removeLeftovers retries the removal of the files that Pebble has failed to remove. They take space, and may hold
// erased secrets.
func (s shared) removeLeftovers() {
	s.leftovers.Range(func(path, fs any) bool {
		if err := fs.(vfs.FS).Remove(path.(string)); err == nil || errors.Is(err, os.ErrNotExist) {
			s.leftovers.Delete(path)
		}
		return true
	})
}

// close releases the caches. Further calls do nothing.
func (s *shared) close() {
	if s.files != nil {
		s.files.Unref()
		s.cache.Unref()
		s.files = nil
	}
}

// pebbleOptions returns Pebble's options for one kind of store, with the shared caches and without a write-ahead log.
func (o Options) pebbleOptions(k Kind, s shared) *pebble.Options {
	size, fs := k.sizes(), o.FS(k)
	p := &pebble.Options{
		FS:                          fs,
		Cache:                       s.cache,
		FileCache:                   s.files,
		FormatMajorVersion:          formatMajorVersion,
		DisableWAL:                  true,
		Merger:                      bundles,
		MemTableSize:                size.memTable,
		MemTableStopWritesThreshold: size.memTables,
		L0CompactionThreshold:       size.l0,
		L0CompactionFileThreshold:   l0Files,
		L0StopWritesThreshold:       size.l0Stop,
		LBaseMaxBytes:               size.base,
		CompactionConcurrencyRange:  func() (int, int) { return 1, size.compactions },
		FlushDelayDeleteRange:       10 * time.Second,
		FreeSpaceThresholdBytes:     1 << 30,
		MaxOpenFiles:                o.openTables(),
		Logger:                      s.log,
		EventListener: &pebble.EventListener{
			BackgroundError: func(err error) { s.log.fail(fmt.Errorf("store %s: %w", k, err)) },
			TableDeleted:    func(info pebble.TableDeleteInfo) { s.recordFailedRemoval(fs, info.Path, info.Err) },
			ManifestDeleted: func(info pebble.ManifestDeleteInfo) { s.recordFailedRemoval(fs, info.Path, info.Err) },
			DataCorruption: func(info pebble.DataCorruptionInfo) {
				if k == Bodies {
					return // the reader gets the error, and takes the body from another node
				}
				s.log.fail(fmt.Errorf("store %s: %s is damaged: %w", k, info.Path, info.Details))
			},
		},
	}
	// Pebble may queue an ingested file as if it were a memtable. Without a write-ahead log, a power cut would lose it.
	p.Experimental.DisableIngestAsFlushable = func() bool { return true }
	p.Experimental.ValueSeparationPolicy = func() pebble.ValueSeparationPolicy { return pebble.ValueSeparationPolicy{} }
	p.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionNone })
	for i := range p.Levels {
		p.Levels[i].FilterPolicy = bloom.FilterPolicy(bloomBitsPerKey)
	}
	if k == State {
		// While a backlog drains, each flush makes a file of tombstones that overlaps all of it. Compacting such files
		// at once would rewrite the backlog after every flush. ParkedWriter keeps tombstones out of searches instead.
		p.Experimental.TombstoneDenseCompactionThreshold = -1
		p.Experimental.SpanPolicyFunc = stateSpanPolicy
	}
	if k == Bodies {
		p.Experimental.SpanPolicyFunc = bodySpanPolicy
		for i := range p.TargetFileSizes {
			p.TargetFileSizes[i], p.Levels[i].BlockSize = bodyFileBytes, bodyBlockBytes
		}
	}
	return p
}

// cacheBytes returns the size of the shared block cache. Pebble counts memtables against it, so their size is added: a
// cache that memtables fill has no room for blocks, and every lookup would read its filter again.
func (o Options) cacheBytes() int64 {
	total := o.CacheBytes
	if total == 0 {
		total = defaultCacheBytes
	}
	for _, k := range Kinds() {
		total += memTablesInUse * int64(k.sizes().memTable)
	}
	return total
}

// openTables returns the configured limit on open table files, or the default if none is set.
func (o Options) openTables() int { return cmp.Or(o.OpenTables, OpenTables) }

func (o Options) path(k Kind) string { return filepath.Join(o.Dir, k.String()) }

// logger passes Pebble's log on. That log names files and sizes, never keys. Pebble also calls it when a store cannot
// go on, and it keeps the first failure of any store.
type logger struct {
	out   *slog.Logger
	fatal func(error)

	once   sync.Once
	failed chan struct{} // closed with the first failure
	err    error         // the first failure
}

// IsDamage reports whether an error indicates corrupt store contents, as opposed to a disk or system failure.
func IsDamage(err error) bool { return errors.Is(err, ErrDamaged) || pebble.IsCorruptionError(err) }

func newLogger(o Options) *logger {
	l := &logger{out: o.Logger, fatal: o.Fatal, failed: make(chan struct{})}
	if l.out == nil {
		l.out = slog.New(slog.DiscardHandler)
	}
	if l.fatal == nil {
		l.fatal = func(err error) { panic(err) }
	}
	return l
}

func (l *logger) Infof(format string, args ...any) {
	if l.out.Enabled(context.Background(), slog.LevelDebug) {
		l.out.Debug(fmt.Sprintf(format, args...))
	}
}

func (l *logger) Errorf(format string, args ...any) { l.out.Error(fmt.Sprintf(format, args...)) }

// Fatalf is called when Pebble cannot continue, and must not return. It terminates only the calling goroutine, whose
// deferred calls release its resources. Options.Fatal terminates the process.
func (l *logger) Fatalf(format string, args ...any) {
	err := fmt.Errorf(format, args...)
	for _, arg := range args {
		var errno syscall.Errno
		if cause, ok := arg.(error); ok && errors.As(cause, &errno) {
			err = &systemFailure{err, errno}
		}
	}
	l.fail(err)
	runtime.Goexit()
}

// systemFailure keeps the system's error behind a message of Pebble, which formats it into text.
type systemFailure struct {
	error
	errno syscall.Errno
}

func (f *systemFailure) Unwrap() error { return f.errno }

// failure returns the first failure, or nil if there was none.
func (l *logger) failure() error {
	select {
	case <-l.failed:
		return l.err
	default:
		return nil
	}
}

// fail records the first failure of any store and passes it to Options.Fatal. Later calls do nothing.
func (l *logger) fail(err error) {
	l.once.Do(func() {
		l.err = err
		close(l.failed)
		l.fatal(err)
	})
}
