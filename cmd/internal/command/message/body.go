package message

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/wire"
)

// A flow reads a body, and shows how far it has got once that takes a while.
type flow struct {
	from       io.Reader
	out        *cli.Output
	done, size int64 // size is 0 if it is not known
	large      bool
	shown      time.Time
}

// flowOf reads the beginning of a body to send, so that no time limit runs while a small one is being made.
func flowOf(a *cli.App, r io.Reader) (*flow, error) {
	head, err := io.ReadAll(io.LimitReader(r, wire.BodyBytes+1))
	f := &flow{from: bytes.NewReader(head), out: a.Out, large: len(head) > wire.BodyBytes}
	if !f.large {
		return f, err
	}
	f.from = io.MultiReader(f.from, r)
	if file, ok := r.(*os.File); ok {
		at, seekErr := file.Seek(0, io.SeekCurrent)
		if info, err := file.Stat(); errors.Join(err, seekErr) == nil && info.Mode().IsRegular() {
			f.size = max(info.Size()-at, 0) + int64(len(head))
		}
	}
	return f, err
}

// Len returns the number of unread bytes, or 0 if that is unknown. The client uses it to reject a body that cannot fit
// into its mailbox before sending it.
func (f *flow) Len() int { return int(min(max(f.size-f.done, 0), math.MaxInt)) }

func (f *flow) Read(b []byte) (int, error) {
	n, err := f.from.Read(b)
	switch f.done += int64(n); {
	case f.shown.IsZero():
	case time.Since(f.shown) < time.Second:
		return n, err
	case f.size > 0:
		f.out.Step("%s of %s", human.Bytes(f.done), human.Bytes(f.size))
	default:
		f.out.Step("%s", human.Bytes(f.done))
	}
	f.shown = time.Now()
	return n, err
}

// withBody is like with, but gives a large body all the time that it needs.
func withBody(ctx context.Context, a *cli.App, body *flow, do func(context.Context, *client.Client) error) error {
	if !body.large {
		return a.With(ctx, do)
	}
	ctx, stop := cli.UntilSignal(ctx)
	defer stop()
	if body.size == 0 { // not a file
		body.from = interruptible(ctx, body.from)
	}
	c, err := a.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	return do(ctx, c)
}

// signalLag is how much later than the end of a pipe the signal may be noticed that has ended the program before it.
const signalLag = 100 * time.Millisecond

// trueEnd is called at the end of the input. It returns an error if a signal may have cut that short.
func trueEnd(ctx context.Context) error {
	select {
	case <-ctx.Done():
	case <-time.After(signalLag):
	}
	return ctx.Err()
}

// interruptible returns a reader of a stream that fails when ctx ends, also while it waits.
func interruptible(ctx context.Context, stream io.Reader) io.Reader {
	r, w := io.Pipe()
	context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })
	go func() {
		_, err := io.Copy(w, stream)
		if err == nil {
			err = trueEnd(ctx)
		}
		w.CloseWithError(err)
	}()
	return r
}

// resumable adds to an error that may pass how to go on with a large body.
func (s *send) resumable(mailbox string, sent client.Uploaded, err error) error {
	p := fail.Explain(err)
	switch {
	case sent.Pieces == 0 || p.Exit != fail.ExitUnreachable && p.Code != "interrupted":
		return s.maybeStored(mailbox, err)
	case s.key != "":
		p.Hint += "\nrun the same command again within a day to resume the upload"
	default:
		p.Hint += "\nuse --dedup-key KEY so that an interrupted upload can be resumed"
	}
	return fail.Advise(err, "%s", strings.TrimSpace(p.Hint))
}

// upToLarge keeps a batch up to its first large message, and gives the rest back: they would wait for long.
func upToLarge(ctx context.Context, c *client.Client, messages []*client.Message) []*client.Message {
	for i, m := range messages {
		if m.IsLarge() {
			releaseAll(context.WithoutCancel(ctx), c, messages[i+1:])
			return messages[:i+1]
		}
	}
	return messages
}

// A watchedReader remembers why reading has failed, which a copy does not tell from a failure to write.
type watchedReader struct {
	from io.Reader
	err  error // never io.EOF
}

func (w *watchedReader) Read(b []byte) (int, error) {
	n, err := w.from.Read(b)
	if err != nil && err != io.EOF {
		w.err = err
	}
	return n, err
}

// stepAside says how to give back a message whose large body cannot be read, so that those behind it are delivered.
// That counts as a failure, and so ends in the dead-letter queue, unless the cluster was the cause.
func stepAside(cause error) []client.NackOption {
	if fail.Temporary(cause) {
		return []client.NackOption{client.Delay(time.Minute)}
	}
	return []client.NackOption{client.Delay(time.Minute), client.Fail(0)}
}

// delimiter is the value of --delimiter: what ends a message in a stream of several. It is nil if the flag is not
// given.
type delimiter []byte

func (d *delimiter) Type() string   { return "string" }
func (d *delimiter) String() string { return string(*d) }

// Set parses text with backslash escapes, because a newline is awkward to pass in a shell and a zero byte is
// impossible.
func (d *delimiter) Set(text string) error {
	if text == "n" || text == "0" || text == "t" || text == "rn" {
		return errors.New(`the shell probably removed a backslash: quote the value, as in '\n'`)
	}
	*d = delimiter{}
	for text != "" {
		if text[0] != '\\' {
			*d, text = append(*d, text[0]), text[1:]
		} else if r, wide, rest, err := strconv.UnquoteChar(text, 0); err == nil && !wide {
			*d, text = append(*d, byte(r)), rest
		} else if rest, zero := strings.CutPrefix(text, `\0`); zero {
			*d, text = append(*d, 0), rest
		} else {
			return errors.New(`the supported escapes are \n, \r, \t, \0, \\ and \xHH`)
		}
	}
	return nil
}

// bodies writes the bodies of messages to stdout, each in any number of writes and then its end.
type bodies struct {
	out       *cli.Output
	delimiter delimiter
	several   bool // more than one may come

	tail   []byte // the last bytes of this body, as many as the delimiter has
	inside bool   // this body has the delimiter before its end
	binary bool
	warned bool
}

func (b *bodies) ending() []byte {
	if b.delimiter == nil {
		return []byte("\n")
	}
	return b.delimiter
}

func (b *bodies) Write(part []byte) (int, error) {
	if end := b.ending(); len(end) > 0 && len(part) > 0 {
		b.tail = append(b.tail, part...)
		b.inside = b.inside || bytes.Contains(b.tail[:len(b.tail)-1], end)
		b.tail = append(b.tail[:0], b.tail[max(0, len(b.tail)-len(end)):]...)
		b.binary = b.binary || bytes.IndexByte(part, 0) >= 0
	}
	if err := b.out.Body(part); err != nil {
		return 0, err
	}
	return len(part), nil
}

// end ends a body with the delimiter, or on a terminal with a line feed, unless it has that end already.
func (b *bodies) end() error {
	ended, inside, text := bytes.Equal(b.tail, b.ending()), b.inside, !b.binary
	b.tail, b.inside, b.binary = b.tail[:0], false, false
	if b.delimiter == nil && !b.out.StdoutTerminal {
		if b.several && text && !ended {
			b.warn(`the messages are written without a separator: for one per line, add --delimiter '\n'`)
		}
		return nil
	}
	if inside && !b.out.StdoutTerminal {
		b.warn("a message contains the delimiter and will be read as several: choose another delimiter, or use -o json")
	}
	if ended {
		return nil
	}
	return b.out.Body(b.ending())
}

func (b *bodies) warn(text string) {
	if !b.warned {
		b.warned = true
		b.out.Say("%s", text)
	}
}

// write writes a whole body.
func (b *bodies) write(body []byte) error {
	if _, err := b.Write(body); err != nil {
		return err
	}
	return b.end()
}
