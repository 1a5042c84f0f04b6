package backend

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/sealmq/sealmq/client"
)

const (
	// DefaultMemory and MinMemory are the default and the minimum of [Config.Memory].
	DefaultMemory = 128 << 20
	MinMemory     = 2 * streamBytes

	// smallBytes is the size up to which a body is not counted, so that uploads cannot hold up an ack. The number of
	// connections bounds these bodies.
	smallBytes = 16 << 10
	// bodyCopies is how many times a body counts: as plaintext, sealed, and as JSON.
	bodyCopies = 3
	// streamBytes is the memory of one large body that is being uploaded or downloaded.
	streamBytes = 12 << 20
)

// A budget is the memory for bodies. Requests get it in the order of their arrival. Streams last long, so together they
// get at most half of it.
type budget struct {
	size    int64
	timeout time.Duration
	bytes   *semaphore.Weighted
	streams *semaphore.Weighted
	used    atomic.Int64
}

func newBudget(size int64, timeout time.Duration) (*budget, error) {
	if size < MinMemory {
		return nil, failure(client.CodeConfig, nil, fmt.Sprintf("--memory must be at least %dMiB", MinMemory>>20), "")
	}
	return &budget{
		size: size, timeout: timeout,
		bytes: semaphore.NewWeighted(size), streams: semaphore.NewWeighted(size / 2 / streamBytes),
	}, nil
}

// cost returns the part of the budget that bodies of a total size take. It never needs the half that streams may hold.
func (m *budget) cost(bytes int64) int64 {
	if bytes <= smallBytes {
		return 0
	}
	return min(min(bytes, m.size)*bodyCopies, m.size/2)
}

// wait acquires n of s, or fails after the timeout.
func (m *budget) wait(ctx context.Context, s *semaphore.Weighted, n int64) error {
	if s.TryAcquire(n) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, m.timeout)
	defer cancel()
	if s.Acquire(ctx, n) != nil {
		return errNoMemory()
	}
	return nil
}

// take waits for a part of the budget.
func (m *budget) take(ctx context.Context, cost int64) error {
	if cost == 0 {
		return nil
	}
	if err := m.wait(ctx, m.bytes, cost); err != nil {
		return err
	}
	m.used.Add(cost)
	return nil
}

// tryTake is like take, but does not wait.
func (m *budget) tryTake(cost int64) bool {
	if cost > 0 && !m.bytes.TryAcquire(cost) {
		return false
	}
	m.used.Add(cost)
	return true
}

func (m *budget) give(cost int64) {
	if cost > 0 {
		m.used.Add(-cost)
		m.bytes.Release(cost)
	}
}

// stream waits for the memory of one stream.
func (m *budget) stream(ctx context.Context) (release func(), err error) {
	if err := m.wait(ctx, m.streams, 1); err != nil {
		return nil, err
	}
	if err := m.take(ctx, streamBytes); err != nil {
		m.streams.Release(1)
		return nil, err
	}
	return sync.OnceFunc(func() {
		m.give(streamBytes)
		m.streams.Release(1)
	}), nil
}

func nothing() {}

// Reserve waits until there is memory for bodies of a total size. release is never nil, and may be called repeatedly.
// A caller must not wait for one reservation while it holds another.
func (b *Backend) Reserve(ctx context.Context, bytes int64) (release func(), err error) {
	cost := b.memory.cost(bytes)
	if err := b.memory.take(ctx, cost); err != nil || cost == 0 {
		return nothing, err
	}
	return sync.OnceFunc(func() { b.memory.give(cost) }), nil
}

// ReadBody reserves memory as [Backend.Reserve] does, and reads a body of at most limit bytes. length is the body's
// length, or -1 if that is unknown.
func (b *Backend) ReadBody(ctx context.Context, r io.Reader, length, limit int64,
) (body []byte, release func(), err error) {
	if length > limit {
		return nil, nothing, errTooLarge(limit)
	}
	if length < 0 {
		return b.readUnknown(ctx, r, limit)
	}
	if release, err = b.Reserve(ctx, length); err != nil {
		return nil, nothing, err
	}
	body = make([]byte, length)
	if _, err := io.ReadFull(r, body); err != nil {
		release()
		return nil, nothing, errReading(err)
	}
	return body, release, nil
}

// readUnknown is ReadBody for a body of unknown length. Unless the body is small, it reserves memory for the limit.
func (b *Backend) readUnknown(ctx context.Context, r io.Reader, limit int64) (body []byte, release func(), err error) {
	r, release = io.LimitReader(r, limit+1), nothing
	body, complete, err := readSmall(r)
	if err == nil && !complete {
		if release, err = b.Reserve(ctx, limit); err == nil {
			var rest []byte
			if rest, err = io.ReadAll(r); err != nil {
				err = errReading(err)
			}
			body = append(body, rest...)
		}
	}
	if err == nil && int64(len(body)) > limit {
		err = errTooLarge(limit)
	}
	if err != nil {
		release()
		return nil, nothing, err
	}
	return body, release, nil
}

// readSmall reads as much of a body as needs no reservation.
func readSmall(r io.Reader) (start []byte, complete bool, err error) {
	if start, err = io.ReadAll(io.LimitReader(r, smallBytes+1)); err != nil {
		return nil, false, errReading(err)
	}
	return start, len(start) <= smallBytes, nil
}
