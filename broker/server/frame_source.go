package server

import (
	"errors"
	"io"
	"os"
	"time"

	"github.com/sealmq/sealmq/wire"
)

const (
	// frameTimeout is how long one frame may take from its first byte to its last.
	frameTimeout = 30 * time.Second
	// largeFrom is the size from which an unfinished frame takes one of the node's places for large frames.
	largeFrom = 64 << 10
	// A large frame loses its place to one that waits if less than stallBytes of it come within stallTime.
	stallTime  = 2 * time.Second
	stallBytes = 16 << 10
)

// frameSource is the connection that a frame reader reads from. It bounds what an unfinished frame costs: the frame has
// a deadline, and a large one needs a place among the node's large frames. Between frames, a connection may be silent
// for as long as it likes, and costs next to nothing.
type frameSource struct {
	from     io.Reader
	deadline func(time.Time) // sets or, with the zero time, lifts the deadline for reading
	large    quotaSemaphore  // set after the hello: no frame before it can be large
	gone     <-chan struct{} // closed when the connection is cut

	unread    int // bytes that the frame reader has read and not yet returned as a frame
	timed     bool
	until     time.Time
	holdsSlot bool

	checkAt           time.Time // see scheduleProgressCheck
	unreadAtLastCheck int
}

// errNoPlace ends a connection whose large frame did not get a place in time.
var errNoPlace = refusal(wire.CodeOverloaded, "too many large frames are being read")

// errStalled ends a connection whose large frame does not go on.
var errStalled = refusal(wire.CodeIdle, "a large frame stalled while other connections were waiting to send one")

// beginFrame lifts the previous frame's deadline and frees its slot. It must be called before each frame is read. took
// is the size of the previous frame's payload, or -1 if there was none.
func (s *frameSource) beginFrame(took int) {
	if took >= 0 {
		s.unread -= wire.FrameHeaderBytes + took
	}
	if s.timed {
		s.timed = false
		s.deadline(time.Time{})
	}
	s.releaseLargeSlot()
}

func (s *frameSource) Read(p []byte) (int, error) {
	if s.unread > 0 && !s.timed {
		s.timed, s.until = true, time.Now().Add(frameTimeout)
		s.deadline(s.until)
	}
	if s.unread > largeFrom && !s.holdsSlot {
		if err := s.acquireLargeSlot(); err != nil {
			return 0, err
		}
	}
	for {
		n, err := s.from.Read(p)
		s.unread += n
		if err == nil || !s.isProgressCheck(err) {
			return n, err
		}
		if s.unread-s.unreadAtLastCheck < stallBytes && s.large.hasWaiters() {
			return 0, errStalled
		}
		s.scheduleProgressCheck()
		if n > 0 {
			return n, nil
		}
	}
}

// acquireLargeSlot waits for one of the node's slots for large frames, until the frame's deadline at most.
func (s *frameSource) acquireLargeSlot() error {
	s.holdsSlot = s.large.acquire(s.gone, s.until)
	if s.holdsSlot {
		s.scheduleProgressCheck()
		return nil
	}
	if time.Now().Before(s.until) {
		return io.ErrClosedPipe
	}
	return errNoPlace
}

// scheduleProgressCheck sets a read deadline that interrupts reading after stallTime, so that Read can check how much
// of the frame has arrived.
func (s *frameSource) scheduleProgressCheck() {
	s.checkAt, s.unreadAtLastCheck = time.Now().Add(stallTime), s.unread
	if s.checkAt.After(s.until) {
		s.checkAt = s.until
	}
	s.deadline(s.checkAt)
}

// isProgressCheck reports whether a read error is the interruption for a progress check, and not the frame's own
// deadline.
func (s *frameSource) isProgressCheck(err error) bool {
	return s.holdsSlot && errors.Is(err, os.ErrDeadlineExceeded) && s.checkAt.Before(s.until) &&
		!time.Now().Before(s.checkAt)
}

// releaseLargeSlot frees the slot for a large frame, if the frame holds one.
func (s *frameSource) releaseLargeSlot() {
	if s.holdsSlot {
		s.holdsSlot = false
		s.large.release()
	}
}
