package raftlog

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sealmq/sealmq/internal/sys/beat"
)

// idleAfterRepeats is how many requests in a row must be repeats before a pipeline counts as idle.
const idleAfterRepeats = 8

// commitNotice is the last index and the commit index that a request without entries has told a follower, and the
// connection that carried it.
type commitNotice struct {
	conn         *conn
	last, commit uint64
}

// isRepeat reports whether a request has no entries and would tell the follower the same as the previous one on the
// same connection, so that it can be skipped. It remembers the request for the next call. In an idle group Raft makes
// several such requests a second, besides its heartbeats.
func (f *appendPipeline) isRepeat(args *raft.AppendEntriesRequest) bool {
	before := f.lastNotice
	f.lastNotice = commitNotice{}
	if len(args.Entries) > 0 {
		return false
	}
	select {
	case <-f.ended:
		return false
	default:
	}
	if p := f.transport.host.findPeer(nodeOf(f.id)); p != nil {
		c, _ := p.bulk.currentConn()
		f.lastNotice = commitNotice{
			c, args.PrevLogEntry, min(args.LeaderCommitIndex, f.transport.logs.unsynced.durableIndex()),
		}
	}
	// While answers are due, a leader that hands over asks without a pause, and only the full window makes it wait.
	return f.lastNotice == before && before.conn != nil && len(f.window) == 0
}

// sleepWhileIdle counts a skipped request. After several in a row, if everything is committed, it blocks until the log
// grows, the connection dies or at most half the Raft timeout has passed. That keeps Raft's timer from waking an idle
// leader.
func (f *appendPipeline) sleepWhileIdle() {
	f.repeated++
	if f.repeated < idleAfterRepeats || f.lastNotice.commit < f.lastNotice.last {
		return
	}
	last, grown := f.transport.logs.growth.watch()
	if last != f.lastNotice.last {
		f.repeated = 0
		return
	}
	select {
	case <-grown:
		f.repeated = 0
	case <-f.lastNotice.conn.dead:
	case <-f.transport.stop:
	case <-time.After(beat.Until(f.transport.host.o.Timeout / 2)): // Raft may have no more use for it
	}
}

// growth tells when a log gets more entries.
type growth struct {
	mu    sync.Mutex
	last  uint64
	grown chan struct{} // nil if nobody waits
}

// recordLastIndex stores the new end of the log and wakes the waiters.
func (g *growth) recordLastIndex(last uint64) {
	g.mu.Lock()
	g.last = last
	g.mu.Unlock()
	g.wake()
}

// wake ends all waits.
func (g *growth) wake() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.grown != nil {
		close(g.grown)
		g.grown = nil
	}
}

// watch returns the end of the log, and a channel that is closed at the latest when that changes.
func (g *growth) watch() (last uint64, grown <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.grown == nil {
		g.grown = make(chan struct{})
	}
	return g.last, g.grown
}
