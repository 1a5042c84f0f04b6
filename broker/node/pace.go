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
