package journal

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sealmq/sealmq/internal/atrest"
)

// Options configures a journal. Dir, Ring and Store are required.
type Options struct {
	Dir   string
	FS    FS // nil means the operating system's file system
	Ring  *atrest.Ring
	Store atrest.StoreID

	// SegmentBytes is the target size of a segment. The default is 32 MiB. A larger flush creates a larger segment.
	SegmentBytes int64
	// SpareSegments is the number of segments to preallocate. The default is 4, and a negative value means none.
	SpareSegments int
	// VerifyBytes is how many bytes of closed segments Open verifies in full, newest first. The default is 256 MiB, the
	// amount that a restart replays. A negative value means none. Other corruption is detected when the data is read.
	VerifyBytes int64

	// Applied is the index up to which the stores have durably applied each group's log. Open reports damage if a log
	// ends before that index, or if it has later entries but lacks the next one.
	Applied map[uint16]uint64

	// Fatal is called once, with the first failed write or sync, before any waiting call returns. It must not call the
	// journal. The process should exit, because the journal accepts no more writes.
	Fatal  func(error)
	Logger *slog.Logger
}

// DefaultSpareSegments is how many segments a journal preallocates, unless its options say otherwise.
const DefaultSpareSegments = 4

const (
	defaultSegmentBytes = 32 << 20 // 8 MiB and 128 MiB are just as fast
	minSegmentBytes     = 64 << 10
	maxSegmentBytes     = 1 << 30
	defaultVerifyBytes  = 256 << 20
)

// applyDefaults fills in the defaults, and returns an error if a required option is missing or the segment size is out
// of range.
func (o *Options) applyDefaults() error {
	if o.Dir == "" || o.Ring == nil {
		return errors.New("journal: a directory and a key ring are required")
	}
	if o.FS == nil {
		o.FS = OSFS()
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	o.SegmentBytes = cmp.Or(o.SegmentBytes, defaultSegmentBytes)
	o.SpareSegments = max(cmp.Or(o.SpareSegments, DefaultSpareSegments), 0)
	o.VerifyBytes = cmp.Or(o.VerifyBytes, defaultVerifyBytes)
	if o.SegmentBytes < minSegmentBytes || o.SegmentBytes > maxSegmentBytes {
		return fmt.Errorf("journal: segment size %d must be from %d to %d bytes", o.SegmentBytes, minSegmentBytes,
			maxSegmentBytes)
	}
	return nil
}

// Journal is the log of all groups of a node. It is safe for concurrent use.
type Journal struct {
	o       Options
	queue   queue
	writer  *writer
	spares  *spares
	handles handles
	stats   stats
	failure failure
	unpin   atomic.Bool // set by Unpin for the writer
	roll    atomic.Bool // set by Roll for the writer
	probe   atomic.Bool // set by Probe for the writer
	// began and reached are places: see Reach.
	began   uint64
	reached atomic.Uint64

	// mu guards what readers look up. Only the writer changes that, and only after the change is durable.
	mu     sync.RWMutex
	state  *logState
	closed []closedSegment // rising
	active uint64          // the open segment's number

	groupsMu sync.Mutex
	groups   map[uint16]*Group
}

func newJournal(o Options) *Journal {
	return &Journal{
		o:       o,
		queue:   queue{wake: make(chan struct{}, 1)},
		handles: handles{open: make(map[uint64]*handle)},
		groups:  make(map[uint16]*Group),
	}
}

// Reach returns the journal's durable position at the time it was opened, and its current one. A position combines a
// segment number and an offset into one number that never decreases. A journal that ends before a position that it
// reported earlier has lost data.
func (j *Journal) Reach() (began, now uint64) { return j.began, j.reached.Load() }

// encodePosition combines a segment number and an offset into one number that grows with the journal.
func encodePosition(segment uint64, end uint32) uint64 { return segment<<32 | uint64(end) }

// start starts the goroutines that write and reserve segments.
func (j *Journal) start() {
	go j.writer.run()
	go j.spares.run(j)
}

// Group returns one group's part of the journal.
func (j *Journal) Group(id uint16) *Group {
	j.groupsMu.Lock()
	defer j.groupsMu.Unlock()
	g := j.groups[id]
	if g == nil {
		g = &Group{j: j, id: id}
		j.groups[id] = g
	}
	return g
}

// spareForBegin is how many spare segments Begin needs: the flush under way may take one and the next flush another,
// and a third cannot be taken while it is filled with zeros.
const spareForBegin = 3

// enqueueIfSpace queues a request for the writer and returns true if it is certain to find disk space: there are enough
// spare segments, and all unanswered requests together fill at most half a segment.
func (j *Journal) enqueueIfSpace(r *request) bool {
	if !j.spares.enoughForBegin() {
		return false
	}
	return j.queue.addWithin(j.o.SegmentBytes/2, r)
}

// Close writes the queued records, closes the open segment cleanly and closes the files. Later calls fail with
// ErrClosed. Close returns ErrFailed if the journal has failed.
func (j *Journal) Close() error {
	if !j.queue.close() {
		<-j.writer.done
		return nil
	}
	j.spares.stop()
	<-j.writer.done
	<-j.spares.done
	j.handles.closeAll()
	return j.failure.err()
}

// failure holds the first failure. Once it is set, nothing is acknowledged any more.
type failure struct {
	once sync.Once
	mu   sync.Mutex
	set  error
}

func (f *failure) err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.set
}

// fail disables the journal after a failed write or sync, and calls Options.Fatal. Only the first call has an effect.
func (j *Journal) fail(cause error) {
	j.failure.once.Do(func() {
		j.failure.mu.Lock()
		j.failure.set = fmt.Errorf("%w: %w", ErrFailed, cause)
		j.failure.mu.Unlock()
		j.o.Logger.Error("journal has failed; this node must be restarted", "error", cause)
		if j.o.Fatal != nil {
			j.o.Fatal(cause)
		}
	})
}

func sortedKeys[V any](m map[uint16]V) []uint16 { return slices.Sorted(maps.Keys(m)) }

func parentDir(dir string) string { return filepath.Dir(filepath.Clean(dir)) }
