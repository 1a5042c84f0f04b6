package node

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/internal/beat"
)

// pace keeps background work to a part of the time, by resting after each piece of work.
type pace struct {
	part  int       // the work takes at most 1/part of the time
	begun time.Time // when the piece of work began
}

// restMost bounds a rest. A piece of work may have taken long only because it waited for another node, or for a disk
// that hung.
const restMost = time.Second

func newPace(part int) *pace { return &pace{part, time.Now()} }

func (p *pace) rest(ctx context.Context) {
	pause(ctx, min(time.Duration(p.part-1)*time.Since(p.begun), restMost))
	p.begun = time.Now()
}

// rate keeps a transfer to a number of bytes per second. Zero means no limit.
type rate struct {
	bytesPerSecond int64
	next           time.Time // when the bytes so far are paid for
}

func newRate(bytesPerSecond int64) *rate { return &rate{bytesPerSecond, time.Now()} }

// take waits until the transfer may go on after n more bytes. A stall earns no more than restMost of credit.
func (r *rate) take(ctx context.Context, n int) {
	if r.bytesPerSecond <= 0 {
		return
	}
	if earliest := time.Now().Add(-restMost); r.next.Before(earliest) {
		r.next = earliest
	}
	r.next = r.next.Add(time.Duration(n) * time.Second / time.Duration(r.bytesPerSecond))
	if wait := time.Until(r.next); wait > 0 {
		pause(ctx, wait)
	}
}

// pause waits for d. If ctx ends before that, it returns the cause.
func pause(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-timer.C:
		return nil
	}
}

// nextLook is pause for loops that run as long as the node does. It may end sooner, so that they wake together.
func nextLook(ctx context.Context, every time.Duration) error { return pause(ctx, beat.Until(every)) }
