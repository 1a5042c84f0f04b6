package background

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/internal/sys/beat"
)

// maxRest limits a rest. A piece of work may have taken long only because it waited for another node or a stalled disk.
const maxRest = time.Second

// Pace limits background work to a share of the time, by resting after each piece of work.
type Pace struct {
	divisor int
	began   time.Time // when the current piece of work began
}

// NewPace returns a pace at which the work takes at most 1/divisor of the time.
func NewPace(divisor int) *Pace { return &Pace{divisor, time.Now()} }

// Begin starts a new piece of work without a rest.
func (p *Pace) Begin() { p.began = time.Now() }

// Elapsed returns how long the current piece of work has taken.
func (p *Pace) Elapsed() time.Duration { return time.Since(p.began) }

// Rest waits in proportion to the current piece of work, and begins the next one.
func (p *Pace) Rest(ctx context.Context) {
	beat.Sleep(ctx, min(time.Duration(p.divisor-1)*time.Since(p.began), maxRest))
	p.began = time.Now()
}

// Rate limits the speed of a transfer. The limiter of x/time/rate does not fit: it refuses a piece that is larger than
// its burst, and does not wait at all if the context's deadline comes first.
type Rate struct {
	BytesPerSecond int64     // 0 means no limit; it may change between calls of Wait
	next           time.Time // when the bytes so far are within the limit
}

// NewRate returns the limit for a transfer that begins now.
func NewRate(bytesPerSecond int64) *Rate { return &Rate{bytesPerSecond, time.Now()} }

// Wait waits until the transfer may continue after n more bytes. A stall earns at most one second of credit.
func (r *Rate) Wait(ctx context.Context, n int) {
	if r.BytesPerSecond <= 0 {
		return
	}
	if earliest := time.Now().Add(-maxRest); r.next.Before(earliest) {
		r.next = earliest
	}
	r.next = r.next.Add(time.Duration(n) * time.Second / time.Duration(r.BytesPerSecond))
	if wait := time.Until(r.next); wait > 0 {
		beat.Sleep(ctx, wait)
	}
}

// NextBeat is [beat.Sleep] for periodic loops. It may return sooner, so that all loops of the process wake together.
func NextBeat(ctx context.Context, period time.Duration) error {
	return beat.Sleep(ctx, beat.Until(period))
}
