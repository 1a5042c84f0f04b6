package server

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
)

// errOutboxClosed means that the connection is ending, so that nothing more can be sent.
var errOutboxClosed = errors.New("connection is closed")

const (
	// outboxBytes is how much may wait to be written to a client before the node stops reading from it.
	outboxBytes = 1 << 20
	// outboxShare takes the place of outboxBytes while the node's outboxes together are over their budget. It slows
	// down clients that do not read, and not those that do.
	outboxShare = 64 << 10
	// outboxKeeps is the size of the largest buffer that is kept to be used again.
	outboxKeeps = 2 << 20
)

// outboxBuffers are shared by all outboxes, so that a connection with nothing to write has no buffer.
var outboxBuffers = sync.Pool{New: func() any { return new([]byte) }}

// outbox collects the frames that wait to be written to one connection. A goroutine with an answer only appends it.
// Another one writes all that has gathered in one go, so that many answers on a busy connection share a TLS record and
// a system call. That goroutine exists only while there is something to write.
type outbox struct {
	all   *budget // shared by all outboxes of the node
	meter readMeter

	mu      sync.Mutex
	to      io.Writer // nil before open
	failed  func()
	running bool    // the goroutine that writes exists
	waiting *[]byte // nil if nothing waits
	writing int     // bytes that are being written
	closed  bool
	wake    *sync.Cond // wakes the callers of awaitRoom and awaitWriter
}

func newOutbox(all *budget) *outbox {
	o := &outbox{all: all}
	o.wake = sync.NewCond(&o.mu)
	return o
}

// open lets the outbox write to w. The first error closes the outbox and calls failed.
func (o *outbox) open(w io.Writer, failed func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.to, o.failed = w, failed
	o.startWriter()
}

// startWriter starts the goroutine that writes, if one is needed. The caller holds the lock.
func (o *outbox) startWriter() {
	if !o.running && o.to != nil && o.waiting != nil {
		o.running = true
		go o.run()
	}
}

// append calls build, which appends frames to the buffer. It never blocks, so that a slow client cannot hold up the
// goroutine that completes commands for everybody. A caller that causes frames, by reading requests for example, must
// call awaitRoom first, or the buffer would grow without bound.
func (o *outbox) append(build func(dst []byte) []byte) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return errOutboxClosed
	}
	if o.waiting == nil {
		o.waiting = outboxBuffers.Get().(*[]byte)
	}
	before := len(*o.waiting)
	*o.waiting = build(*o.waiting)
	o.all.add(len(*o.waiting) - before)
	o.startWriter()
	return nil
}

// awaitRoom blocks while too much waits to be written. As long as a client does not read, the node reads nothing more
// from it and delivers no messages to it.
func (o *outbox) awaitRoom() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	for !o.closed {
		most := outboxBytes
		if o.all.isExceeded() {
			most = outboxShare
		}
		if o.pendingBytes() <= most {
			return nil
		}
		o.wake.Wait()
	}
	return errOutboxClosed
}

// close makes append and awaitRoom fail. What has gathered by then is still written.
func (o *outbox) close() {
	o.mu.Lock()
	o.closed = true
	o.mu.Unlock()
	o.wake.Broadcast()
}

// pendingBytes returns how much waits or is being written. The caller holds the lock.
func (o *outbox) pendingBytes() int {
	if o.waiting == nil {
		return o.writing
	}
	return o.writing + len(*o.waiting)
}

// awaitWriter returns when nothing is being written. After close, nothing more will be.
func (o *outbox) awaitWriter() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.running {
		o.wake.Wait()
	}
}

// run writes what has gathered to the connection, until nothing is left.
func (o *outbox) run() {
	for out := o.takeBuffer(); out != nil; out = o.takeBuffer() {
		_, err := o.to.Write(*out)
		o.finishWrite(out, err)
		if err != nil {
			o.failed()
		}
	}
}

// takeBuffer removes and returns the bytes that wait to be written. If there are none, it marks the writer as stopped
// and returns nil, and run must return.
func (o *outbox) takeBuffer() *[]byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	out := o.waiting
	if out == nil {
		o.running = false
		o.wake.Broadcast()
		return nil
	}
	o.waiting, o.writing = nil, len(*out)
	return out
}

// finishWrite accounts for a completed write, wakes the waiters and recycles the buffer. After an error, it closes the
// outbox and discards what still waits.
func (o *outbox) finishWrite(out *[]byte, err error) {
	o.mu.Lock()
	o.all.add(-o.writing)
	o.meter.written.Add(int64(o.writing))
	o.writing = 0
	if err != nil {
		o.closed = true
		o.all.add(-o.pendingBytes())
		o.waiting = nil
	}
	o.mu.Unlock()
	o.wake.Broadcast()
	if cap(*out) <= outboxKeeps {
		*out = (*out)[:0]
		outboxBuffers.Put(out)
	}
}

// budget counts memory that many holders share. It never refuses memory. A holder checks whether the budget is used up
// before it allocates for something that can wait.
type budget struct {
	limitBytes int64
	used       atomic.Int64
}

func (b *budget) add(bytes int)    { b.used.Add(int64(bytes)) }
func (b *budget) isExceeded() bool { return b.used.Load() > b.limitBytes }
