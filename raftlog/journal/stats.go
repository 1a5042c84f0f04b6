package journal

import (
	"sync"
	"time"
)

// Stats contains the journal's current size, and its counters since it was opened.
type Stats struct {
	Segments      int
	SpareSegments int
	Bytes         int64     // used bytes of all segments, excluding spares
	ClosedBytes   int64     // used bytes of the closed segments
	Oldest        time.Time // creation time of the oldest closed segment, zero if there is none

	Flushes      uint64 // writes with one fdatasync each
	FlushedBytes uint64 // bytes written, after encryption
	Records      uint64
	Marks        uint64    // writes of the mark
	Rolls        uint64    // segments closed
	Fsync        Histogram // fdatasync latency of the flushes
	Writes       Writes    // of the flushes and the mark

	NoSpace bool // the last attempt to reserve a segment found the disk full
	Failed  bool
}

// Writes adds up durable writes. Their time includes both the write and its fdatasync.
type Writes struct {
	Count uint64
	Time  time.Duration
}

// Histogram counts durations in fixed, non-cumulative buckets. FsyncBounds()[i] is the inclusive upper bound of
// Counts[i]. The last bucket has no upper bound.
type Histogram struct {
	Counts [len(fsyncBounds) + 1]uint64
	Sum    time.Duration
}

var fsyncBounds = [...]time.Duration{
	50 * time.Microsecond, 100 * time.Microsecond, 200 * time.Microsecond, 400 * time.Microsecond,
	800 * time.Microsecond, 1600 * time.Microsecond, 3200 * time.Microsecond, 6400 * time.Microsecond,
	12800 * time.Microsecond, 25600 * time.Microsecond, 51200 * time.Microsecond, 102400 * time.Microsecond,
	204800 * time.Microsecond, 409600 * time.Microsecond, 819200 * time.Microsecond, 1638400 * time.Microsecond,
}

// FsyncBounds returns the upper bounds of a Histogram's buckets.
func FsyncBounds() []time.Duration { return append([]time.Duration(nil), fsyncBounds[:]...) }

type stats struct {
	mu sync.Mutex
	s  Stats
	// end is where the open segment ends.
	end int64
}

// countFlush adds a flush with its size and its fsync time to the statistics. end is the new end of the open segment.
func (s *stats) countFlush(bytes, records int, end uint32, took time.Duration) {
	bucket := len(fsyncBounds)
	for i, bound := range fsyncBounds {
		if took <= bound {
			bucket = i
			break
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.s.Flushes++
	s.s.FlushedBytes += uint64(bytes)
	s.s.Records += uint64(records)
	s.s.Fsync.Counts[bucket]++
	s.s.Fsync.Sum += took
	s.end = int64(end)
}

func (s *stats) countWrite(took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.s.Writes.Count++
	s.s.Writes.Time += took
}

func (s *stats) countMarkWrite() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.s.Marks++
}

// countNewSegment records the end of a newly opened segment, and counts a roll if another segment was closed for it.
func (s *stats) countNewSegment(end uint32, rolled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.end = int64(end)
	if rolled {
		s.s.Rolls++
	}
}

// Probe asks the journal to write its mark again, without waiting. [Stats.Writes] then shows the speed of an idle disk.
func (j *Journal) Probe() {
	j.probe.Store(true)
	j.queue.signal()
}

// Stats returns the journal's counters.
func (j *Journal) Stats() Stats {
	j.stats.mu.Lock()
	s := j.stats.s
	s.Bytes = j.stats.end
	j.stats.mu.Unlock()

	j.mu.RLock()
	s.Segments = len(j.closed) + 1
	if len(j.closed) > 0 {
		s.Oldest = j.closed[0].createdAt()
	}
	for _, c := range j.closed {
		s.ClosedBytes += int64(c.end)
	}
	s.Bytes += s.ClosedBytes
	j.mu.RUnlock()

	s.SpareSegments, s.NoSpace = j.spares.state()
	s.Failed = j.failure.err() != nil
	return s
}
