package server

import (
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/internal/share"
)

// places bounds how many goroutines do something at the same time. Those that wait get a place in order.
type places struct {
	taken   chan struct{}
	waiting atomic.Int32
}

func newPlaces(n int) *places { return &places{taken: make(chan struct{}, n)} }

func (p *places) enter(gone <-chan struct{}, until time.Time) bool {
	select {
	case p.taken <- struct{}{}:
		return true
	default:
	}
	p.waiting.Add(1)
	defer p.waiting.Add(-1)
	var late <-chan time.Time
	if !until.IsZero() {
		late = time.After(time.Until(until))
	}
	select {
	case p.taken <- struct{}{}:
		return true
	case <-gone:
	case <-late:
	}
	return false
}

// turn is one principal's way to places. It needs one of its own first, so it neither holds nor waits for more of the
// node's than its share.
type turn struct{ own, all *places }

func (p *places) share(percent share.Percent) turn {
	return turn{newPlaces(percent.Of(cap(p.taken))), p}
}

// enter waits for a place. It returns false when gone is closed, and at until unless that is zero.
func (t turn) enter(gone <-chan struct{}, until time.Time) bool {
	if !t.own.enter(gone, until) {
		return false
	}
	if !t.all.enter(gone, until) {
		<-t.own.taken
		return false
	}
	return true
}

func (t turn) leave() {
	<-t.all.taken
	<-t.own.taken
}

// wanted reports whether somebody waits for a place that leave would free.
func (t turn) wanted() bool { return t.own.waiting.Load() > 0 || t.all.waiting.Load() > 0 }
