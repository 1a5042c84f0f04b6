package raftlog

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sealmq/sealmq/internal/sys/beat"
)

const (
	connBufferBytes = 32 << 10
	// writeChunkBytes bounds one write, so that a slow connection does not look like a dead one.
	writeChunkBytes = 128 << 10
)

// conn is a connection between two nodes. It reads and writes whole frames, and closes when it makes no progress.
type conn struct {
	net net.Conn
	r   *bufio.Reader
	w   *bufio.Writer
	// writing holds a token while a frame is written. It is a channel, so that a sender can give up waiting.
	writing chan struct{}
	born    time.Time
	// replica and process say who is at the other end, once the connection is registered.
	replica  string
	process  [16]byte
	progress atomic.Int64 // when a byte was last read or part of a large frame written, counted from born
	heard    atomic.Int64 // when one was last read
	// checkedBy has the groups that were running when the replica was last found not to be replaced.
	checkedBy atomic.Pointer[[]*Group]

	closing sync.Once
	dead    chan struct{} // closed when the connection is of no more use
	cause   error         // why; set before dead is closed
}

func newConn(n net.Conn) *conn {
	c := &conn{net: n, writing: make(chan struct{}, 1), born: time.Now(), dead: make(chan struct{})}
	c.r = bufio.NewReaderSize(connReader{c}, connBufferBytes)
	c.w = bufio.NewWriterSize(connWriter{c}, connBufferBytes)
	return c
}

type connReader struct{ c *conn }

func (r connReader) Read(b []byte) (int, error) {
	n, err := r.c.net.Read(b)
	if n > 0 {
		r.c.recordProgress()
		r.c.heard.Store(r.c.progress.Load())
	}
	return n, err
}

type connWriter struct{ c *conn }

func (w connWriter) Write(b []byte) (int, error) {
	written := 0
	for written < len(b) {
		n, err := w.c.net.Write(b[written:min(len(b), written+writeChunkBytes)])
		written += n
		if err != nil {
			return written, err
		}
		if len(b) > smallFrameBytes { // the socket buffer takes pings and heartbeats even if the peer has died
			w.c.recordProgress()
		}
	}
	return written, nil
}

// recordProgress resets the connection's idle time.
func (c *conn) recordProgress() { c.progress.Store(int64(time.Since(c.born))) }

// heardAt returns when a byte was last read from the connection.
func (c *conn) heardAt() time.Time { return c.born.Add(time.Duration(c.heard.Load())) }

// idleTime returns for how long the connection has made no progress.
func (c *conn) idleTime() time.Duration { return time.Since(c.born) - time.Duration(c.progress.Load()) }

// close closes the connection. Only the first call sets the cause.
func (c *conn) close(cause error) {
	c.closing.Do(func() {
		c.cause = cause
		close(c.dead)
		c.net.Close()
	})
}

// send writes one frame: front, which is its head and payload, and then the data of entries. The data is written from
// where it is in memory; at most connBufferBytes of a frame are copied. While another frame is being written, send
// waits. stop and expired end that wait, but never the writing of a frame.
func (c *conn) send(stop <-chan struct{}, expired <-chan time.Time, front []byte, entries []*raft.Log) error {
	select {
	case c.writing <- struct{}{}:
	case <-c.dead:
		return c.cause
	case <-stop:
		return errStopped
	case <-expired:
		return errTimeout
	}
	defer func() { <-c.writing }()
	return c.writeFrame(front, entries)
}

// trySend writes a frame without a payload. If another frame is being written, it writes nothing: that frame shows just
// as well that this side is alive.
func (c *conn) trySend(h head) error {
	select {
	case c.writing <- struct{}{}:
	default:
		return nil
	}
	defer func() { <-c.writing }()
	return c.writeFrame(appendHead(nil, h), nil)
}

// writeFrame writes and flushes front and the data of entries, and closes the connection if that fails. The caller
// holds the write token.
func (c *conn) writeFrame(front []byte, entries []*raft.Log) error {
	_, err := c.w.Write(front)
	for i := 0; i < len(entries) && err == nil; i++ {
		_, err = c.w.Write(entries[i].Data)
	}
	if err == nil {
		err = c.w.Flush()
	}
	if err != nil {
		c.close(fmt.Errorf("write to peer: %w", err))
		return c.cause
	}
	return nil
}

// readSmallFrame reads a frame that carries no entries. The payload is valid until the next call.
func (c *conn) readSmallFrame(buf *[smallFrameBytes]byte) (head, []byte, error) {
	h, err := readHead(c.r, smallFrameBytes)
	if err != nil {
		return head{}, nil, err
	}
	payload := buf[:h.size]
	_, err = io.ReadFull(c.r, payload)
	return h, payload, err
}

// closeWhenIdle closes the connection once it has made no progress for the duration silence, and returns when the
// connection is dead. If ping is set, it also sends pings, whose replies keep an idle connection open. Only the side
// that dialled pings.
func (c *conn) closeWhenIdle(silence time.Duration, ping bool) {
	tick := time.NewTimer(beat.Until(silence / 4))
	defer tick.Stop()
	for ; ; tick.Reset(beat.Until(silence / 4)) {
		select {
		case <-c.dead:
			return
		case <-tick.C:
		}
		if c.idleTime() >= silence {
			c.close(errSilent)
			return
		}
		if ping {
			// Not in this goroutine: a write may block until closeWhenIdle closes the connection.
			go c.trySend(head{typ: framePing})
		}
	}
}
