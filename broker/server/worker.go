package server

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
)

// worker is a subscription with handlers, as a receiver of one mailbox. Its methods apply the restraints that follow
// from its streak; see failure_streaks.go.
type worker struct {
	workerKey
	conn     *conn
	group    *mailGroup
	handlers uint16
}

// limitLease returns how many of the wanted messages the worker may get now.
func (w worker) limitLease(wanted uint32) (allowed uint32) {
	allowed = wanted
	w.conn.streaks.withStreak(w.workerKey, func(s *streak) {
		if s.paused {
			allowed = 0
		} else if s.isPaced() {
			allowed = min(wanted, uint32(w.handlers))
		}
	})
	return allowed
}

// screenLease spares the late tries among leased messages if a healthier worker can open them. Any other message makes
// a broken worker pause. It returns the messages as they are to be delivered. The caller holds no lock.
func (w worker) screenLease(lease [8]byte, leased []machine.Delivery) []machine.Delivery {
	if !w.conn.streaks.nonEmpty.Load() {
		return leased
	}
	limit := w.findFailureLimit()
	w.compareHealth()
	var late []int
	w.conn.streaks.withStreak(w.workerKey, func(s *streak) {
		s.handlers = int(w.handlers)
		paced := s.isPaced()
		for i := range leased {
			if d := &leased[i]; isLateTry(d, limit) && containsEpoch(s.healthier, d.Epoch) {
				late = append(late, i)
			} else if d.Attempts == 1 {
				s.fresh++
			}
		}
		if paced && !s.paused && len(late) < len(leased) {
			s.paused = true
			s.pause = min(max(2*s.pause, minWorkerPause), maxWorkerPause)
			w.pauseUntil(time.Now().Add(s.pause))
		}
	})
	if len(late) > 0 {
		leased = slices.Clone(leased) // The slices of an outcome never change.
	}
	for _, i := range late {
		leased[i].LastTry = false
		w.group.spared.add(w.mailbox, lease, &leased[i])
	}
	return leased
}

// findFailureLimit returns the number of failures at which a message of the mailbox dies.
func (w worker) findFailureLimit() uint64 {
	mb, err := w.group.Lookup(w.mailbox)
	if err != nil {
		return machine.MaxFailureLimit
	}
	return machine.SettingsOf(mb)[machine.SettingFailures]
}

// compareHealth looks for healthier workers, unless it has just done so. The caller holds no lock.
func (w worker) compareHealth() {
	var due *streak
	var own health
	w.conn.streaks.withStreak(w.workerKey, func(s *streak) {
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
	add := func(c *conn, receiver [16]byte, handlers uint16, own []epochRange) {
		if handlers == 0 || c.isSilent() || c.streaks.grade(workerKey{mailbox, receiver}) >= than {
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
		add(r.conn, r.id, r.workers, r.epochs)
	})
	g.patterns.forEachMatch(mailbox, func(m *match) {
		add(m.receiver.conn, m.receiver.id, m.receiver.workers, m.epochs)
	})
	return epochs
}

// pauseUntil ends the worker's pause at a time, or earlier if it is no longer less healthy than another worker.
func (w worker) pauseUntil(end time.Time) {
	time.AfterFunc(min(compareEvery, time.Until(end)), func() {
		w.compareHealth()
		paused := false
		w.conn.streaks.withStreak(w.workerKey, func(s *streak) {
			s.paused = s.paused && len(s.healthier) > 0 && time.Now().Before(end)
			paused = s.paused
		})
		if paused {
			w.pauseUntil(end)
			return
		}
		w.group.waits.forEachOf(w.mailbox, func(r *receiver) {
			if r.conn == w.conn && r.id == w.receiver {
				r.tryStartRound()
			}
		})
		w.group.patterns.forEachMatch(w.mailbox, (*match).schedule)
	})
}
