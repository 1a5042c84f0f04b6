package server

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
)

// A worker that fails every message is always idle, so it would get every retry and turn good messages into dead
// letters. Only the leader can compare workers. It keeps a streak for each connection that has rejected messages of a
// mailbox since its last ack there, and restrains that connection's subscriptions while a healthier worker subscribes
// to the mailbox. A lone worker, or a fleet that fails alike, is therefore never restrained.

// health grades a worker by its streak. A lower value is healthier.
type health uint8

const (
	healthy health = iota
	failing        // It gets no late tries; see isLateTry.
	broken         // It also gets only one message for each handler between two pauses.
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
	// probeEvery limits how often a failing worker gets a late try; see mayProbe.
	probeEvery = 8 * time.Second
	// compareEvery limits how often a worker is compared with the others.
	compareEvery = 100 * time.Millisecond
	// streakReported is how long after its last failure a streak appears in connection lists.
	streakReported = 10 * time.Minute
	// streaksKept limits the streaks of a connection.
	streaksKept = 1024
)

// streaks has the streaks of a connection.
type streaks struct {
	nonEmpty atomic.Bool // byMailbox is not empty

	mu        sync.Mutex // also guards each streak; no other lock is taken while it is held
	byMailbox map[[16]byte]*streak
}

type streak struct {
	failures    uint64
	first, last time.Time // of the failures
	fresh       int       // first deliveries since the first failure, less the nacks that ask for no retry of a failure
	handlers    int       // So many of the deliveries may still be running.

	compared  time.Time
	healthier []epochRange // the key epochs that healthier workers could open then
	withheld  int          // the late tries in the last lease
	probed    time.Time    // when it last got a late try all the same
	paused    bool
	pause     time.Duration // the last one after a delivery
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

// mayProbe reports whether the worker gets one late try. A whole fleet may have failed for a cause that has passed, and
// left nothing but late tries. The first worker to recover would then handle them alone. Only an ack of another worker
// since the last failure suggests that, so messages keep their tries while they wait for workers that are busy.
func (s *streak) mayProbe(lastAck time.Time) bool {
	return lastAck.After(s.last) && time.Since(s.probed) >= probeEvery
}

// withStreak calls f under the lock if the mailbox has a streak.
func (all *streaks) withStreak(mailbox [16]byte, f func(*streak)) {
	if !all.nonEmpty.Load() {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if s := all.byMailbox[mailbox]; s != nil {
		f(s)
	}
}

// noteFailures adds n failed messages to the streak of a mailbox, and begins a streak if there is none.
func (all *streaks) noteFailures(mailbox [16]byte, n uint32) {
	all.mu.Lock()
	defer all.mu.Unlock()
	s, now := all.byMailbox[mailbox], time.Now()
	if s == nil {
		all.makeRoom()
		s = &streak{first: now}
		all.byMailbox[mailbox] = s
		all.nonEmpty.Store(true)
	}
	s.failures += uint64(n)
	s.last = now
}

// makeRoom forgets an arbitrary streak if there are too many. The caller holds the lock.
func (all *streaks) makeRoom() {
	if all.byMailbox == nil {
		all.byMailbox = map[[16]byte]*streak{}
	}
	for mailbox := range all.byMailbox {
		if len(all.byMailbox) < streaksKept {
			return
		}
		delete(all.byMailbox, mailbox)
	}
}

// noteReturned records messages that the worker has postponed, released or rejected for good.
func (all *streaks) noteReturned(mailbox [16]byte, n uint32) {
	all.withStreak(mailbox, func(s *streak) { s.fresh = max(s.fresh-int(n), 0) })
}

// noteAck ends the failure streak of a mailbox, because the worker has acknowledged a message.
func (all *streaks) noteAck(mailbox [16]byte) {
	all.withStreak(mailbox, func(*streak) {
		delete(all.byMailbox, mailbox)
		all.nonEmpty.Store(len(all.byMailbox) > 0)
	})
}

// grade returns the health of the connection as a worker of a mailbox.
func (all *streaks) grade(mailbox [16]byte) (h health) {
	all.withStreak(mailbox, func(s *streak) { h = s.grade() })
	return h
}

// countRecent returns the failures of a streak, unless the last one was long ago.
func (all *streaks) countRecent(mailbox [16]byte) (failures uint64) {
	all.withStreak(mailbox, func(s *streak) {
		if time.Since(s.last) < streakReported {
			failures = s.failures
		}
	})
	return failures
}

// limitLease returns how many of the wanted messages a worker may get now. Its lease command should ask for extra ones,
// so that it reaches the messages behind the late tries.
func (all *streaks) limitLease(mailbox [16]byte, wanted uint32) (allowed, extra uint32) {
	allowed = wanted
	all.withStreak(mailbox, func(s *streak) {
		if s.paused {
			allowed = 0
		} else if s.isPaced() {
			allowed = min(wanted, uint32(max(s.handlers, 1)))
		}
		extra = uint32(min(2*s.withheld, leaseMessages))
	})
	return allowed, extra
}

// worker is a connection as the subscriber of one mailbox.
type worker struct {
	conn     *conn
	group    *mailGroup
	mailbox  [16]byte
	handlers uint16
}

// screenLease divides leased messages into at most allowed ones to deliver, and the rest to release. That keeps the
// order of each key, because a retry is the only message of its key in a lease. The caller holds no lock.
func (w worker) screenLease(leased []machine.Delivery, allowed uint32) (deliver, release []machine.Delivery) {
	n := min(len(leased), int(allowed))
	deliver, release = leased[:n], leased[n:]
	if !w.conn.streaks.nonEmpty.Load() {
		return deliver, release
	}
	limit, lastAck := w.inspectMailbox()
	w.compareHealth()
	w.conn.streaks.withStreak(w.mailbox, func(s *streak) {
		s.handlers = int(w.handlers)
		paced, before := s.isPaced(), s.withheld
		if paced {
			n = min(n, s.handlers)
		}
		deliver, release = s.withholdLateTries(leased, n, limit, lastAck)
		switch {
		case s.paused:
		case len(deliver) > 0 && paced:
			s.paused = true
			s.pause = min(max(2*s.pause, minWorkerPause), maxWorkerPause)
			w.pauseUntil(time.Now().Add(s.pause))
		case len(deliver) == 0 && s.withheld <= before: // A longer lease has found nothing behind the late tries.
			s.paused = true
			w.pauseUntil(time.Now().Add(minWorkerPause))
		}
	})
	return deliver, release
}

// inspectMailbox returns the number of failures at which a message of the mailbox dies, and the time of its last ack,
// which is zero if the leader has seen none.
func (w worker) inspectMailbox() (limit uint64, lastAck time.Time) {
	mb, err := w.group.Lookup(w.mailbox)
	if err != nil {
		return machine.MaxFailureLimit, lastAck
	}
	now := w.group.NowMillis()
	if ack := w.group.lastAcks.find(mb, now); ack.Seen {
		lastAck = time.Now().Add(time.Duration(ack.Millis-now) * time.Millisecond)
	}
	return machine.SettingsOf(mb)[machine.SettingFailures], lastAck
}

// isLateTry reports whether a retry is the last try of its message, or follows half of the failures that it may have.
// A streak ends with its connection or its leader, and a broken worker then fails all waiting messages once more. They
// need tries to spare for that.
func isLateTry(d *machine.Delivery, limit uint64) bool {
	return d.LastTry && d.Failures > 0 || uint64(d.Failures) >= max(limit/2, failingFrom)
}

// withholdLateTries selects up to n messages, but no late try that a healthier worker can open. The exception is a
// probe, which is never the last try of its message.
func (s *streak) withholdLateTries(leased []machine.Delivery, n int, limit uint64, lastAck time.Time) (
	deliver, release []machine.Delivery) {
	s.withheld = 0
	deliver = make([]machine.Delivery, 0, n)
	for _, d := range leased {
		late := isLateTry(&d, limit) && containsEpoch(s.healthier, d.Epoch)
		switch {
		case late && !d.LastTry && len(deliver) < n && s.mayProbe(lastAck):
			s.probed = time.Now()
			deliver = append(deliver, d)
		case late:
			s.withheld++
			release = append(release, d)
		case len(deliver) == n:
			release = append(release, d)
		default:
			deliver = append(deliver, d)
			if d.Attempts == 1 {
				s.fresh++
			}
		}
	}
	return deliver, release
}

// compareHealth looks for healthier workers, unless it has just done so. The caller holds no lock.
func (w worker) compareHealth() {
	var due *streak
	var own health
	w.conn.streaks.withStreak(w.mailbox, func(s *streak) {
		own = s.grade()
		if own != healthy && time.Since(s.compared) >= compareEvery {
			due = s
		}
	})
	if due == nil {
		return
	}
	healthier := w.group.findHealthierEpochs(w.mailbox, own)
	w.conn.streaks.mu.Lock()
	defer w.conn.streaks.mu.Unlock()
	due.healthier = healthier
	due.compared = time.Now()
}

// findHealthierEpochs returns the key epochs of the workers of a mailbox that have a better grade.
func (g *mailGroup) findHealthierEpochs(mailbox [16]byte, than health) (epochs []epochRange) {
	add := func(c *conn, handlers uint16, own []epochRange) {
		if handlers == 0 || c.isSilent() || c.streaks.grade(mailbox) >= than {
			return
		}
		for _, e := range own {
			if !slices.Contains(epochs, e) {
				epochs = append(epochs, e)
			}
		}
	}
	g.waits.forEachOf(mailbox, func(r *receiver) {
		r.mu.Lock()
		defer r.mu.Unlock()
		add(r.conn, r.workers, r.epochs)
	})
	g.patterns.forEachMatch(mailbox, func(m *match) { add(m.receiver.conn, m.receiver.workers, m.epochs) })
	return epochs
}

// pauseUntil ends the worker's pause at a time, or earlier if it is no longer less healthy than another worker.
func (w worker) pauseUntil(end time.Time) {
	time.AfterFunc(compareEvery, func() {
		w.compareHealth()
		paused := false
		w.conn.streaks.withStreak(w.mailbox, func(s *streak) {
			s.paused = s.paused && len(s.healthier) > 0 && time.Now().Before(end)
			paused = s.paused
		})
		if paused {
			w.pauseUntil(end)
			return
		}
		w.group.waits.forEachOf(w.mailbox, func(r *receiver) {
			if r.conn == w.conn {
				r.tryStartRound()
			}
		})
		w.group.patterns.forEachMatch(w.mailbox, (*match).schedule)
	})
}
