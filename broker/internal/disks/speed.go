package disks

import (
	"context"
	"math"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/raftlog/journal"
)

// A leader answers nobody before its own disk has the entry, whereas a majority can do without a slow follower. So
// every node reports how long its latest writes took, and compares that with the reports of the others each second.
// Only the difference counts: if all disks are slow, another leader would be no better.

const (
	// A write is far slower than another if it takes slowFactor times as long, and at least minSlowWrite.
	slowFactor, minSlowWrite = 8, 50 * time.Millisecond
	// A disk is slow when it has been far slower for slowScore more seconds than it has not. It recovers likewise.
	slowScore = 15
	// A wait for a processor explains a write that takes less than waitsPerWrite times as long.
	waitsPerWrite = 4
)

// Speed judges the speed of this node's disk.
type Speed struct {
	node Node
	o    Options

	writeMillis atomic.Uint32 // the mean time of the latest writes, rounded up; 0 before the first write
	slow        atomic.Bool

	// Only run uses these fields.
	counted journal.Writes
	score   int
}

// run compares this node's disk with the others, as long as the node runs.
func (s *Speed) run(ctx context.Context) {
	for background.NextBeat(ctx, reportInterval) == nil {
		wrote := s.measureWrites(s.node.JournalWrites())
		wasSlow := s.slow.Load()
		inDoubt := s.updateScore(s.node.Reports(), measureProcessorWait)
		if inDoubt && !wrote {
			s.node.ProbeJournal()
		}
		switch slow := s.slow.Load(); {
		case slow && !wasSlow:
			s.o.Log.Warn("disk is far slower than those of the other nodes; this node hands over its groups",
				"write_time", s.WriteTime())
		case wasSlow && !slow:
			s.o.Log.Info("disk is no longer far slower than those of the other nodes")
		}
	}
}

// IsSlow reports whether this node's disk has been far slower than those of the other nodes for a while.
func (s *Speed) IsSlow() bool { return s.slow.Load() }

// WriteTime returns the mean duration of the latest journal writes, or 0 before the first.
func (s *Speed) WriteTime() time.Duration {
	return time.Duration(s.writeMillis.Load()) * time.Millisecond
}

// measureWrites notes the mean time of the writes since the last call, and reports whether there were any.
func (s *Speed) measureWrites(now journal.Writes) bool {
	count := now.Count - s.counted.Count
	if count == 0 {
		return false
	}
	mean := (now.Time - s.counted.Time) / time.Duration(count)
	s.writeMillis.Store(uint32(min(mean.Milliseconds()+1, math.MaxUint16)))
	s.counted = now
	return true
}

// updateScore compares this node's disk with the others for one second. The score rises if the disk is far slower than
// most of those whose speed is known, and falls otherwise; at its limits, the disk becomes slow or recovers. inDoubt is
// true while any disk stands out. An idle node must then keep writing, so that no old figure decides.
func (s *Speed) updateScore(reports map[string]Report, processorWait func() time.Duration) (inDoubt bool) {
	own, known, faster := s.WriteTime(), 0, 0
	for _, r := range reports {
		if r.WriteTime > 0 {
			known++
		}
		if r.IsFarFasterThan(own) {
			faster++
		}
		inDoubt = inDoubt || isFarSlower(r.WriteTime, own)
	}
	if 2*faster > known && (s.slow.Load() || own > waitsPerWrite*processorWait()) {
		s.score = min(s.score+1, slowScore)
	} else {
		s.score = max(s.score-1, 0)
	}
	if s.score == 0 || s.score == slowScore {
		s.slow.Store(s.score == slowScore)
	}
	return inDoubt || faster > 0 || s.score > 0
}

// isFarSlower reports whether a write takes at least slowFactor times as long as another, and at least minSlowWrite.
func isFarSlower(write, than time.Duration) bool { return write >= max(minSlowWrite, slowFactor*than) }

// IsFarFasterThan reports whether a node is known to need far less time for a write.
func (r Report) IsFarFasterThan(write time.Duration) bool {
	return r.WriteTime > 0 && !r.Stalled && isFarSlower(write, r.WriteTime)
}

// measureProcessorWait returns how long a goroutine waits after a blocking call, first for the system and then for its
// turn in this process. That wait is part of the time of every write, and is longest on a busy leader.
func measureProcessorWait() time.Duration {
	began := time.Now()
	time.Sleep(time.Millisecond)
	runtime.Gosched()
	return time.Since(began)
}
