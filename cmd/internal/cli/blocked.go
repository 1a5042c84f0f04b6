package cli

import (
	"bytes"
	"context"
	"io"
	"os"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/manage/fail"
)

// blockedAfter is how long a write may take once its command was interrupted.
const blockedAfter = 2 * time.Second

// ErrOutputBlocked ends a command that was interrupted while its output did not move.
var ErrOutputBlocked = &fail.Error{Exit: fail.ExitFailure, Code: "interrupted", Err: context.Canceled,
	Message: "interrupted while the output was blocked: it may be truncated"}

// UnlessBlocked waits for write until a moment after ctx has ended. A write to a pipe cannot be cancelled.
func UnlessBlocked(ctx context.Context, write func() error) error {
	written := make(chan error, 1)
	go func() { written <- write() }()
	select {
	case err := <-written:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-written:
		return err
	case <-time.After(blockedAfter):
		return ErrOutputBlocked
	}
}

// An interruptibleWriter keeps a reader that has stalled from holding up a command that was interrupted.
type interruptibleWriter struct {
	ctx     context.Context
	to      io.Writer
	blocked atomic.Bool
}

func (w *interruptibleWriter) Write(b []byte) (int, error) {
	if w.blocked.Load() {
		return 0, ErrOutputBlocked
	}
	b = bytes.Clone(b) // The write may outlast this call.
	var n int
	err := UnlessBlocked(w.ctx, func() (err error) {
		n, err = w.to.Write(b)
		return err
	})
	if err == ErrOutputBlocked {
		w.blocked.Store(true)
		return 0, err
	}
	return n, err
}

// interruptWrites makes writes to a pipe or socket on stdout give up when ctx has ended, until stop is called.
func (o *Output) interruptWrites(ctx context.Context) (stop func()) {
	if !IsPipe(o.Stdout) {
		return func() {}
	}
	before := o.interruptible.Swap(&interruptibleWriter{ctx: ctx, to: o.Stdout.(*os.File)})
	return func() { o.interruptible.Store(before) }
}

// IsPipe reports whether w is a pipe or a socket, which some shells and Node.js use in place of a pipe.
func IsPipe(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&(os.ModeNamedPipe|os.ModeSocket) != 0
}

// results returns the writer for stdout.
func (o *Output) results() io.Writer { return resultWriter{o} }

// A resultWriter may be older than the call of interruptWrites, so it checks for that at each write.
type resultWriter struct{ out *Output }

func (r resultWriter) Write(b []byte) (int, error) {
	if w := r.out.interruptible.Load(); w != nil {
		return w.Write(b)
	}
	return r.out.Stdout.Write(b)
}
