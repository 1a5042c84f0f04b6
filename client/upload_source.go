package client

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"

	"github.com/sealmq/sealmq/client/internal/errs"
)

var (
	errSpent       = errors.New("an earlier call that failed has read from this reader")
	errInterrupted = errors.New("the read was interrupted")
)

// An uploadSource reads the body of one upload. After a failure, it sees to it that no later upload takes the rest of
// the reader for a whole body.
type uploadSource struct {
	ctx  context.Context
	from io.Reader
	key  string // the idempotency key of the upload, if it has one

	seeker io.Seeker // nil unless the reader can return to start
	start  int64
	spare  []byte // takes the bytes of a read that may be abandoned; nil for other readers

	head     []byte // the beginning of the body, if there is no seeker
	consumed bool   // bytes may have been taken from the reader
	ended    bool   // the reader has returned io.EOF
}

func newUploadSource(ctx context.Context, r io.Reader, key string) *uploadSource {
	s := &uploadSource{ctx: ctx, from: r, key: key}
	if seeker, ok := r.(io.Seeker); ok {
		if start, err := seeker.Seek(0, io.SeekCurrent); err == nil {
			s.seeker, s.start = seeker, start
			return s
		}
	}
	switch r.(type) {
	case *io.PipeReader, *os.File, net.Conn: // These may be closed while a read is under way.
		s.spare = make([]byte, 64<<10)
	}
	return s
}

// fillFirst is like fill, and refuses the rest of a body that an earlier upload has begun.
func (s *uploadSource) fillFirst(to *bytes.Buffer, n int) error {
	earlier := spentReaders.find(s.from)
	if earlier == nil {
		return s.fill(to, n)
	}
	replaced := earlier.mayBeReplaced(s)
	if err := s.fill(to, n); err != nil {
		return err
	}
	if len(s.head) == 0 || !replaced && !earlier.beginsLike(s.head) {
		return spentReaderError()
	}
	spentReaders.forget(s.from)
	return nil
}

// fill reads until the buffer has n bytes, or the body has ended.
func (s *uploadSource) fill(to *bytes.Buffer, n int) error {
	if s.ended {
		return nil
	}
	// Not io.CopyN or io.ReadFull: they drop an error that comes together with the last bytes.
	switch _, err := to.ReadFrom(io.LimitReader(s, int64(n-to.Len()))); {
	case err == nil:
		return nil
	case err == errInterrupted:
		return errs.Ended(context.Cause(s.ctx), nil, false)
	case errors.Is(err, errSpent):
		return spentReaderError()
	default:
		return errs.New(CodeBadRequest, err, "reading the body")
	}
}

func (s *uploadSource) Read(b []byte) (n int, err error) {
	switch {
	case s.ctx.Err() != nil:
		return 0, errInterrupted
	case s.spare != nil:
		n, err = s.readUntilDone(b)
	default:
		n, err = s.from.Read(b)
	}
	s.ended = err == io.EOF
	s.consumed = s.consumed || n > 0 || !s.ended
	if s.seeker == nil {
		s.head = append(s.head, b[:min(n, headBytes-len(s.head))]...)
	}
	return n, err
}

// readUntilDone reads once, and abandons the read when the context ends.
func (s *uploadSource) readUntilDone(b []byte) (int, error) {
	var n int
	var err error
	if !returnsBefore(s.ctx, func() { n, err = s.from.Read(s.spare[:min(len(b), len(s.spare))]) }) {
		return 0, errInterrupted
	}
	return copy(b, s.spare[:n]), err
}

// rewindOrSpend prepares the reader for a retry of the upload, which has failed.
func (s *uploadSource) rewindOrSpend() {
	if !s.consumed {
		return
	}
	if s.seeker != nil {
		if _, err := s.seeker.Seek(s.start, io.SeekStart); err == nil {
			return
		}
	}
	if buffered, ok := s.from.(*bufio.Reader); ok && !s.ended {
		buffered.Reset(spentInput{}) // Programs pool these readers, and their own Reset undoes this one.
		return
	}
	spentReaders.note(s)
}

// spentInput stands for the rest of a body.
type spentInput struct{}

func (spentInput) Read([]byte) (int, error) { return 0, errSpent }

// spentReaderError returns the error for a reader that a failed upload has partly consumed.
func spentReaderError() error {
	e := errs.New(CodeBadRequest, errSpent, "the body would be incomplete")
	e.Hint = "Open the body again, and pass a new reader that starts at its beginning"
	return e
}
