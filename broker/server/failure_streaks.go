package server

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/wire"
)

// A worker that fails every message is always idle, so it would get every retry and turn good messages into dead
// letters. Only the leader can compare workers. It keeps a streak for each receiver that has rejected messages of a
// mailbox since its last ack there, and restrains that receiver while a healthier worker subscribes to the mailbox. A
// lone worker, or a fleet that fails alike, is therefore never restrained. No restraint keeps a worker from messages
// for longer than maxWorkerPause, and its first ack ends them all.

// health grades a worker by its streak. A lower value is healthier.
type health uint8

const (
	healthy health = iota
	failing        // Its rejects of late tries do not count; see late_tries.go.
	broken         // It also gets only one new message for each handler between two pauses.
)

const (
	// A worker is failing after failingFrom failures and a time of failingAfter. Without that time, the order in which
	// a fast worker sends its batches of acks and nacks would decide.
	failingFrom  = 2
	failingAfter = 200 * time.Millisecond
	// brokenFrom is the number of new messages that a broken worker has failed. Retries do not count, because a few bad
	// messages can make up most deliveries of a healthy worker.
	brokenFrom = 16
	// The pause of a broken worker doubles from minWorkerPause to maxWorkerPause.
	minWorkerPause, maxWorkerPause = time.Second, 8 * time.Second
	// compareEvery limits how often a worker is compared with the others.
	compareEvery = 100 * time.Millisecond
	// streakReported is how long after its last failure a streak appears in connection lists.
	streakReported = 10 * time.Minute
	// streaksKept limits the streaks of a connection.
	streaksKept = 1024
)

// streaks has the streaks of a connection. A sidecar's connection has many workers.
type streaks struct {
	nonEmpty atomic.Bool // byWorker is not empty

	mu       sync.Mutex // also guards each streak; no other lock is taken while it is held
	byWorker map[workerKey]*streak
}

// workerKey is a receiver of one mailbox.
type workerKey struct{ mailbox, receiver [16]byte }

type streak struct {
	failures    uint64
	first, last time.Time // of the failures
	fresh       int       // first deliveries since the first failure, less the nacks that ask for no retry of a failure
	handlers    int       // So many of the deliveries may still be running.
	abandoned   bool      // its subscription has ended

	compared  time.Time
	healthier []epochRange // the key epochs that healthier workers could open then
	paused    bool
	pause     time.Duration // the last one
}

// grade returns the health that follows from a streak of failures. A nil streak is healthy.
func (s *streak) grade() health {
	switch {
	case s == nil || s.failures < failingFrom || time.Since(s.first) < failingAfter:
		return healthy
	case s.failures < brokenFrom || s.fresh-s.handlers < brokenFrom:
		return failing
	}
	return broken
}

// isPaced reports whether the worker must pause between deliveries, because it is broken and a healthier worker exists.
func (s *streak) isPaced() bool { return len(s.healthier) > 0 && s.grade() == broken }

// withStreak calls f under the lock if the receiver has a streak.
func (all *streaks) withStreak(key workerKey, f func(*streak)) {
	if !all.nonEmpty.Load() {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if s := all.byWorker[key]; s != nil {
		f(s)
	}
}

// forEach calls f with each streak, under the lock.
func (all *streaks) forEach(f func(workerKey, *streak)) {
	if !all.nonEmpty.Load() {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for key, s := range all.byWorker {
		f(key, s)
	}
}

// noteFailures adds n failed messages to the streak of a receiver, and begins a streak if there is none.
func (all *streaks) noteFailures(key workerKey, n uint32) {
	all.mu.Lock()
	defer all.mu.Unlock()
	s, now := all.byWorker[key], time.Now()
	if s == nil {
		all.makeRoom()
		s = &streak{first: now}
		all.byWorker[key] = s
		all.nonEmpty.Store(true)
	}
	s.failures += uint64(n)
	s.last = now
}

// makeRoom forgets an arbitrary streak if there are too many. The caller holds the lock.
func (all *streaks) makeRoom() {
	if all.byWorker == nil {
		all.byWorker = map[workerKey]*streak{}
	}
	for key := range all.byWorker {
		if len(all.byWorker) < streaksKept {
			return
		}
		delete(all.byWorker, key)
	}
}

// noteReturned records messages that the receiver has postponed, released or rejected for good.
func (all *streaks) noteReturned(key workerKey, n uint32) {
	all.withStreak(key, func(s *streak) { s.fresh = max(s.fresh-int(n), 0) })
}

// noteAck ends the streak of a receiver, because it has acknowledged a message.
func (all *streaks) noteAck(key workerKey) {
	all.withStreak(key, func(*streak) {
		delete(all.byWorker, key)
		all.nonEmpty.Store(len(all.byWorker) > 0)
	})
}

// grade returns the health of a receiver.
func (all *streaks) grade(key workerKey) (h health) {
	all.withStreak(key, func(s *streak) { h = s.grade() })
	return h
}

// abandon notes that a receiver's subscription has ended, for the mailboxes that it has covered.
func (all *streaks) abandon(receiver [16]byte, covers func(mailbox [16]byte) bool) {
	var own []workerKey
	all.forEach(func(key workerKey, _ *streak) {
		if key.receiver == receiver {
			own = append(own, key)
		}
	})
	for _, key := range own {
		if covers(key.mailbox) { // It may take other locks.
			all.withStreak(key, func(s *streak) { s.abandoned = true })
		}
	}
}

// inherit gives a new subscription one abandoned streak of each mailbox that it covers, preferably its own. A worker
// may have another receiver id each time that it subscribes, and that must not make it healthy.
func (all *streaks) inherit(receiver [16]byte, covers func(mailbox [16]byte) bool) {
	chosen := map[[16]byte]workerKey{}
	all.forEach(func(key workerKey, s *streak) {
		if key.receiver == receiver || s.abandoned && chosen[key.mailbox].receiver != receiver {
			chosen[key.mailbox] = key
		}
	})
	for mailbox, key := range chosen {
		if covers(mailbox) { // It may take other locks.
			all.withStreak(key, func(s *streak) {
				s.abandoned = false
				s.paused = s.paused && key.receiver == receiver // The timer of a pause knows only the former id.
				delete(all.byWorker, key)
				all.byWorker[workerKey{mailbox, receiver}] = s
			})
		}
	}
}

// describe adds the recent streaks in a mailbox to the state of a listed connection.
func (all *streaks) describe(mailbox [16]byte, state *wire.ReceiverState) {
	all.forEach(func(key workerKey, s *streak) {
		if key.mailbox == mailbox && !s.abandoned && time.Since(s.last) < streakReported {
			state.Failures = max(state.Failures, s.failures)
			state.Spared = state.Spared || len(s.healthier) > 0
		}
	})
}
