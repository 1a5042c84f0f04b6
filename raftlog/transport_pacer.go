package raftlog

import (
	"sync/atomic"
	"time"
)

const (
	// spareInterval is how far apart a spare follower gets the entries of a steady stream. Its larger batches save
	// about a sixth of the nodes' CPU time at a moderate load.
	spareInterval = 10 * time.Millisecond
	// overdueAfter is how long an entry may stay uncommitted before spare followers get it too. If commits always
	// take longer, every pause ends after about this time.
	overdueAfter = 2 * time.Millisecond
	// When heavyBytes have left at once, batching stops for heavyTime. Such requests gain nothing by growing, and a
	// follower that is catching up must not be slowed.
	heavyBytes = 128 << 10
	heavyTime  = time.Second
)

// pacer batches the entries for a spare follower, which is one whose last answer came after the entries were committed.
// A request costs a follower a write, an fsync and several wake-ups, whatever its size.
//
// The followers that committed the newest entry answered before that commit, so they are not spare and get the next
// entry at once. If one of them stalls or fails, that entry becomes overdue, a spare follower answers first, and the
// two change roles. A pacer only delays requests, as a network may, so Raft's guarantees do not depend on it.
type pacer struct {
	transport *transport
	spare     atomic.Bool

	// These belong to the goroutine that sends.
	resumed time.Time // when delayIfSpare last returned
	heavy   time.Time // when heavyBytes last left at once
}

// recordAck notes that the follower has acknowledged the entries up to last, and marks it as spare if they were already
// committed. Call it before Raft counts that reply.
func (p *pacer) recordAck(last uint64) { p.spare.Store(p.isCommitted(last)) }

func (p *pacer) isCommitted(index uint64) bool { return index <= p.transport.logs.commitIndex() }

// delayIfSpare is called after the entries up to last were sent, and blocks briefly so that the next ones form a larger
// batch. It does so only for a spare follower under a steady stream of small requests.
func (p *pacer) delayIfSpare(last uint64, sentBytes int) {
	now := time.Now()
	if sentBytes >= heavyBytes {
		p.heavy = now
	}
	if p.spare.Load() && now.Sub(p.resumed) < spareInterval && now.Sub(p.heavy) >= heavyTime {
		p.waitUntilNeeded(last)
	}
	p.resumed = time.Now()
}

// waitUntilNeeded returns after spareInterval, or earlier if the follower is needed for a commit or a leadership
// transfer. It times the commit of one entry after the other, beginning with watched. If entries overlap, it can
// therefore take twice overdueAfter to notice a stall.
func (p *pacer) waitUntilNeeded(watched uint64) {
	over, overdue := time.NewTimer(spareInterval), time.NewTimer(overdueAfter)
	defer over.Stop()
	defer overdue.Stop()
	for {
		last, grown := p.transport.logs.growth.watch()
		if !p.spare.Load() || p.transport.transfers.Load() > 0 {
			return
		}
		if last > watched && p.isCommitted(watched) {
			watched = last
			overdue.Reset(overdueAfter)
		}
		select {
		case <-grown:
		case <-overdue.C:
			if !p.isCommitted(watched) {
				p.spare.Store(false)
				return
			}
		case <-over.C:
			return
		}
	}
}
