package server

import (
	"errors"
	"fmt"

	"github.com/sealmq/sealmq/wire"
)

// reader reads and dispatches the frames of a connection, on one goroutine at a time.
//
// A handshake or a database read grows that goroutine's stack to 32 KiB, of which an idle connection needs 4. Garbage
// collections would copy each such stack to shrink it, and with thousands of connections that stalls the node. The
// reader therefore moves to a new goroutine after the hello, and when a ping shows that the client has become idle.
type reader struct {
	conn    *conn
	refused error // the reply to the hello, if not nil
	done    func()

	from   frameSource
	frames *wire.FrameReader
	phase  wire.Phase
	took   int // see [frameSource.beginFrame]
}

func newReader(c *conn, refused error, done func()) *reader {
	r := &reader{
		conn: c, refused: refused, done: done, phase: wire.PhaseNew, took: -1,
		from: frameSource{from: c.tls, deadline: c.setFrameDeadline, gone: c.ctx.Done()},
	}
	r.frames = wire.NewFrameReader(&r.from)
	return r
}

// run reads and dispatches frames. It then either continues on a new goroutine, or shuts the connection down and calls
// done.
func (r *reader) run() {
	move, err := r.read()
	if move {
		go r.run()
		return
	}
	r.from.releaseLargeSlot()
	r.conn.shutDown(err)
	r.done()
}

// read reads and dispatches frames until the reader should move to a new goroutine or the connection must close. An
// error must be sent to the client.
func (r *reader) read() (move bool, _ error) {
	c := r.conn
	for worked := false; ; {
		r.from.beginFrame(r.took)
		t, request, payload, err := r.frames.Next()
		if err != nil {
			return false, c.translateReadError(err)
		}
		r.took = len(payload)
		if err := wire.CheckFromClient(r.phase, t, request); err != nil {
			// A request of an unknown type does not end the connection: dispatch answers that this node does not serve
			// it.
			if r.phase != wire.PhaseOpen || !errors.Is(err, wire.ErrUnknownType) || request == 0 {
				return false, err
			}
		}
		if r.phase == wire.PhaseNew {
			if err := c.handleHello(request, payload, r.refused); err != nil {
				return false, err
			}
			r.phase = wire.PhaseOpen
			r.from.large = c.account.largeFrames
			r.frames.SetLimit(wire.FrameBytes)
			c.completeHello()
			return true, nil
		}
		c.noteFrame()
		if c.out.awaitRoom() != nil {
			return false, nil
		}
		if err := c.dispatch(t, request, payload); err != nil {
			return false, fmt.Errorf("%s: %w", t, err)
		}
		if t != wire.TypePing {
			worked = true
		} else if worked {
			return true, nil
		}
	}
}
