package simnet

import (
	"sync"
	"time"
)

// waiter is a condition variable with a deadline. It has a timer only while a goroutine waits, because programs set
// deadlines far more often than they wait for them.
type waiter struct {
	sync.Cond
	deadline time.Time
	timer    *time.Timer
	waiting  int
}

func (w *waiter) expired() bool { return !w.deadline.IsZero() && !time.Now().Before(w.deadline) }

func (w *waiter) setDeadline(t time.Time) {
	w.deadline = t
	if w.waiting > 0 {
		w.arm()
	}
}

// wait returns after a broadcast or at the deadline.
func (w *waiter) wait() {
	w.arm()
	w.waiting++
	w.Wait()
	if w.waiting--; w.waiting == 0 && w.timer != nil {
		w.timer.Stop()
	}
}

func (w *waiter) arm() {
	switch {
	case w.deadline.IsZero():
	case w.timer != nil:
		w.timer.Reset(time.Until(w.deadline))
	default:
		w.timer = time.AfterFunc(time.Until(w.deadline), func() {
			w.L.Lock()
			defer w.L.Unlock()
			w.Broadcast()
		})
	}
}
