package message

import (
	"context"
	"errors"
	"io"
	"os"
	"sync"
	"time"
)

var errStreamOpen = errors.New("a process keeps the stream open")

// A relay copies an output stream of a program to a writer. With the pipes of exec.Cmd, the program's exit would be
// noticed only when its child processes have closed the stream too.
type relay struct {
	pipe  *os.File      // the end that the program writes to
	ended chan struct{} // closed when nothing more is copied

	mu sync.Mutex
	to io.Writer
}

// startRelay returns a relay without a pipe for a file, which a program can write to directly.
func startRelay(to io.Writer) (*relay, error) {
	r := &relay{to: to, ended: make(chan struct{})}
	if _, direct := to.(*os.File); direct {
		close(r.ended)
		return r, nil
	}
	from, pipe, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	r.pipe = pipe
	go func() {
		defer close(r.ended)
		defer from.Close() // This is how the program learns that a write has failed.
		io.Copy(r, from)
	}()
	return r, nil
}

// stream returns what the program is to write to.
func (r *relay) stream() io.Writer {
	if r.pipe == nil {
		return r.to
	}
	return r.pipe
}

// closePipe leaves the pipe to the program.
func (r *relay) closePipe() {
	if r.pipe != nil {
		r.pipe.Close()
	}
}

func (r *relay) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.to.Write(b)
}

// awaitEnd waits up to limit for all processes to close the stream. It returns errStreamOpen if one has not, and
// another error if ctx ends first.
func (r *relay) awaitEnd(ctx context.Context, limit time.Duration) error {
	select {
	case <-r.ended:
	case <-time.After(limit):
		return errStreamOpen
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// redirect sends further output elsewhere. It comes from processes that have left the program's group.
func (r *relay) redirect(to io.Writer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.to = to
}
