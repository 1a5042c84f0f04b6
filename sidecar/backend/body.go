package backend

import (
	"bufio"
	"context"
	"io"

	"github.com/sealmq/sealmq/client"
)

// Body is the body of a message. It is complete only if Read returns io.EOF. Closing it frees its memory.
type Body struct {
	io.ReadCloser
	Size        int64
	ContentType string
}

type bodyReader struct {
	io.Reader
	body    io.Closer
	release func()
}

func (r *bodyReader) Close() error {
	defer r.release()
	return r.body.Close()
}

// Open returns the body of a message that is not settled yet. The lease of a large message is extended until the body
// is closed.
func (b *Backend) Open(ctx context.Context, handle string) (body *Body, err error) {
	large := b.conn.leases.get(handle)[0]
	if large == nil || !large.IsLarge() {
		finding, cancel := b.Request(ctx)
		defer cancel()
		err = b.conn.resume(finding, handle, func(m *client.Message) (err error) {
			if large = m; m.IsLarge() {
				// The ack must use the same message, because it can sign a receipt only for a body that was read.
				b.conn.leases.put([]string{handle}, []*client.Message{m})
			} else {
				body, err = b.Stream(ctx, m)
			}
			return err
		})
		if err != nil || body != nil {
			return body, err
		}
	}
	return b.Stream(ctx, large)
}

// Stream waits for memory, and opens the body of a message. It reads the first piece of a large body, so that a caller
// learns of a lost lease before it begins its answer.
func (b *Backend) Stream(ctx context.Context, m *client.Message) (*Body, error) {
	var release func()
	var err error
	if m.IsLarge() {
		release, err = b.memory.stream(ctx)
	} else {
		release, err = b.Reserve(ctx, m.Size())
	}
	if err != nil {
		return nil, err
	}
	opened := m.Open(ctx)
	buffered := bufio.NewReaderSize(opened, 0)
	r := &bodyReader{buffered, opened, release}
	if _, err := buffered.Peek(1); err != nil && err != io.EOF {
		r.Close()
		return nil, err
	}
	return &Body{r, m.Size(), m.ContentType}, nil
}
