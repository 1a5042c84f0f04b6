package raftlog

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sealmq/sealmq/internal/sys/beat"
)

// dozeAfter is how many requests in a row must be repeats before a flow counts as idle.
const dozeAfter = 8

// told is what a request without entries has told a follower, and over which connection.
type told struct {
	conn         *conn
	last, commit uint64
}

// repeats reports whether a request says just what the one before it did, to the same process. In an idle group Raft
// makes several such requests a second, beside its heartbeats.
func (f *flow) repeats(args *raft.AppendEntriesRequest) bool {
	before := f.told
	if f.told = (told{}); len(args.Entries) > 0 {
		return false
	}
	select {
	case <-f.over:
		return false
	default:
	}
	if p := f.transport.host.known(nodeOf(f.id)); p != nil {
		c, _ := p.bulk.current()
		f.told = told{c, args.PrevLogEntry, min(args.LeaderCommitIndex, f.transport.logs.unsynced.below())}
	}
	// While answers are due, a leader that hands over asks without a pause, and only the lack of room makes it wait.
	return f.told == before && before.conn != nil && len(f.room) == 0
}

// doze keeps Raft's timer from waking an idle leader, by not returning to Raft before there may be something to send.
func (f *flow) doze() {
	if f.repeated++; f.repeated < dozeAfter || f.told.commit < f.told.last {
		return
	}
	last, grown := f.transport.logs.growth.next()
	if last != f.told.last {
		f.repeated = 0
		return
	}
	select {
	case <-grown:
		f.repeated = 0
	case <-f.told.conn.dead:
	case <-f.transport.stop:
	case <-time.After(beat.Until(f.transport.host.o.Timeout / 2)): // Raft may have no more use for the flow
	}
}

// growth tells when a log gets more entries.
type growth struct {
	mu    sync.Mutex
	last  uint64
	grown chan struct{} // nil if nobody waits
}

func (g *growth) note(last uint64) {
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

// next returns the end of the log, and a channel that is closed at the latest when that changes.
func (g *growth) next() (last uint64, grown <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.grown == nil {
		g.grown = make(chan struct{})
	}
	return g.last, g.grown
}
