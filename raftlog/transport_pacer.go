package raftlog

import (
	"sync/atomic"
	"time"
)

const (
	// spareInterval is how far apart a spare follower gets the entries of a steady stream. It is also the longest that
	// a commit waits for that follower to be asked, if another one stalls.
	spareInterval = 10 * time.Millisecond
	// After heavyBytes have left at once, entries are not held back for heavyTime. Such batches gain nothing by
	// growing, and a follower that is catching up must not be slowed.
	heavyBytes = 128 << 10
	heavyTime  = time.Second
)

// pacer batches the entries for a spare follower, which is one whose last answer came after the entries were committed.
// A request costs a follower a write, an fsync and several wake-ups, whatever its size, and no client waits for a spare
// follower.
//
// The followers that committed the newest entry answered before that commit, so they are not spare. The leader thus
// always has a majority that gets entries at once. If one of them stalls, a spare follower's next answer comes first,
// and the two change roles. A pacer only delays requests, as a network may, so Raft's guarantees do not depend on it.
type pacer struct {
	spare  atomic.Bool
	needed chan struct{} // gets a token when the follower stops being spare

	// These belong to the goroutine that sends.
	resumed time.Time // when pause last returned
	heavy   time.Time // when heavyBytes last left at once
}

func newPacer() *pacer { return &pacer{needed: make(chan struct{}, 1)} }

// answered notes whether the entries that the follower has just acknowledged were committed without it.
func (p *pacer) answered(committed bool) {
	if p.spare.Swap(committed) && !committed {
		select {
		case p.needed <- struct{}{}:
		default:
		}
	}
}

// pause is called when entries have been sent, and waits until the next ones may follow, or stop is closed.
func (p *pacer) pause(sentBytes int, stop <-chan struct{}) {
	now := time.Now()
	if sentBytes >= heavyBytes {
		p.heavy = now
	}
	select {
	case <-p.needed: // it is older than the state that is read next
	default:
	}
	if p.spare.Load() && now.Sub(p.resumed) < spareInterval && now.Sub(p.heavy) >= heavyTime {
		select {
		case <-time.After(spareInterval):
		case <-p.needed:
		case <-stop:
		}
	}
	p.resumed = time.Now()
}
