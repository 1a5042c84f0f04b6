package server

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/wire"
)

// jobsPerPrincipal bounds the requests of a principal that are served in the background or wait for that.
const jobsPerPrincipal = 128

// jobs are the requests of a connection that take long: listings and large batches of mailboxes. They are served in the
// background, so that the node reads on, and one after the other, so that a client that does not read gets no more.
type jobs struct {
	one sync.Mutex
	all sync.WaitGroup
}

// job answers a request with what do returns, once it has a place. do must not use the request's payload. g is the
// group that an error is about, or nil. job always returns nil, so that a handler can return its result. If do returns
// neither a reply nor an error, it has proposed a command that answers the request.
func (c *conn) job(request uint32, g *mailGroup, place turn, do func() (wire.Message, error)) error {
	if c.account.jobs.Add(1) > jobsPerPrincipal {
		c.account.jobs.Add(-1)
		return c.failErr(request, g, refusal(wire.CodeOverloaded, "too many long requests of this principal wait"))
	}
	c.jobs.all.Go(func() {
		defer c.account.jobs.Add(-1)
		c.jobs.one.Lock()
		defer c.jobs.one.Unlock()
		if c.out.room() != nil || !place.enter(c.gone, time.Time{}) {
			c.failErr(request, g, errStopping)
			return
		}
		defer place.leave()
		if reply, err := do(); err != nil {
			c.failErr(request, g, err)
		} else if reply != nil {
			c.answer(request, reply)
		}
	})
	return nil
}

// quietAfter is how long after the last message a node has time for other things.
const quietAfter = 2 * time.Second

// traffic knows whether messages are sent or acknowledged on this node. They do not pay for a look at the clock.
type traffic struct {
	seen atomic.Bool
	last atomic.Pointer[time.Time]
}

func (t *traffic) note() {
	if !t.seen.Load() {
		t.seen.Store(true)
	}
}

func (t *traffic) flows() bool {
	if t.seen.Swap(false) {
		t.last.Store(new(time.Now()))
	}
	last := t.last.Load()
	return last != nil && time.Since(*last) < quietAfter
}

const (
	// listingPart and batchPart: beside messages, a principal's listings take one part in so many of the time, and
	// so do its batches of mailboxes. Most of the time of a batch is waiting for disks.
	listingPart = 10
	batchPart   = 3
	// stretch is how long a listing works without a rest, which is what it can add to the time of a message. No listing
	// counts for less.
	stretch = 250 * time.Microsecond
	// paceBurst lets a short listing now and then go without a rest.
	paceBurst = 20 * time.Millisecond
	// stretchMost and pieceMost bound what counts of one stretch, and of one piece of a batch. The rest of the time
	// went to other programs, or to a disk that hung.
	stretchMost = 4 * stretch
	pieceMost   = 50 * time.Millisecond
)

// pace keeps the jobs of a principal to a part of the time while messages flow. On a quiet node they do not rest.
type pace struct {
	conn  *conn
	part  time.Duration
	most  time.Duration
	begun time.Time
}

func (c *conn) listingPace() *pace { return &pace{c, listingPart, stretchMost, time.Now()} }
func (c *conn) batchPace() *pace   { return &pace{c, batchPart, pieceMost, time.Now()} }

// step rests if a stretch is over. It returns an error if the work is to be given up.
func (p *pace) step() error {
	if time.Since(p.begun) < stretch {
		return nil
	}
	return p.rest()
}

// rest pays for the work since the last rest.
func (p *pace) rest() error {
	c, wait := p.conn, time.Duration(0)
	if c.server.traffic.flows() {
		now := time.Now()
		c.account.mu.Lock()
		c.account.work.use(p.begun, p.part*min(max(now.Sub(p.begun), stretch), p.most))
		wait = c.account.work.wait(now, 0, paceBurst)
		c.account.mu.Unlock()
	}
	time.Sleep(wait)
	p.begun = time.Now()
	select {
	case <-c.gone:
		return errStopping
	default:
		return nil
	}
}

// listing is job for a listing. read calls step for everything that it looks at.
func (c *conn) listing(request uint32, read func(step func() error) (wire.Message, error)) error {
	return c.job(request, nil, c.account.listings, func() (wire.Message, error) {
		if !c.server.control.Fresh() {
			return nil, errStale
		}
		p := c.listingPace()
		defer p.rest()
		return read(p.step)
	})
}
