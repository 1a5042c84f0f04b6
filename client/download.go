package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/wire"
)

// piecesAhead is how many pieces a download asks for at a time.
const piecesAhead = 3

// A download reads the pieces of a large message from the cluster.
type download struct {
	m      *Message
	ctx    context.Context
	stop   context.CancelFunc
	pieces *pieceReader
	ahead  []chan fetchedPiece
	hash   *envelope.BodyHash // of what was read, until that is the whole body; nil if no receipt is owed
}

type fetchedPiece struct {
	wire.PeekReply
	err error
}

func (d *download) Read(b []byte) (int, error) {
	n, err := d.pieces.Read(b)
	if d.hash != nil {
		d.hash.Write(b[:n])
		if d.hash.Size() == d.m.large.size {
			d.m.owed.body.Store(d.hash)
			d.hash = nil
		}
	}
	if v, refused := d.verdictForError(err); refused && d.m.hasLease() && !d.m.decided.Swap(true) {
		// If this is lost, the next receiver finds the same.
		_ = d.m.nack(d.ctx, v, err)
	}
	return n, err
}

// verdictForError returns the verdict on a message with a piece that does not open. If the program released such a
// message, it would stay first in the mailbox.
func (d *download) verdictForError(err error) (v verdict, refused bool) {
	switch r := &d.m.large.reader; {
	case err == nil, err == io.EOF:
		return v, false
	case errs.Is(err, CodeBadSeal):
		return verdict{kind: verdictNack, nack: wire.NackBadSeal}, true
	case errs.Is(err, CodeNoKey) && r.box.keys.KeepsInCluster(r.known): // no other receiver has more keys
		return verdict{kind: verdictNack, nack: wire.NackReject, final: true}, true
	case errs.Is(err, CodeNoKey):
		return newRefusal(nil, wire.NackReject, doublingDelay(d.m.Attempt)).verdict, true
	}
	return newRefusal(nil, wire.NackRetryAfter, refusedDelay).verdict, errors.Is(err, envelope.ErrUnsupported)
}

func (d *download) Close() error {
	d.stop()
	return nil
}

// nextPiece returns the session header and sealed body of a piece, and requests the following pieces ahead. Indexes
// must come in order. A missing piece has no body.
func (d *download) nextPiece(index uint32) (init, body []byte, err error) {
	for len(d.ahead) < int(min(piecesAhead, d.m.large.link.Index-index)) {
		next, answer := index+uint32(len(d.ahead)), make(chan fetchedPiece, 1)
		if !d.m.c.transport.Go(func() { answer <- d.awaitPiece(next) }) {
			return nil, nil, errs.New(CodeClosed, errs.ErrClosed, "")
		}
		d.ahead = append(d.ahead, answer)
	}
	got := <-d.ahead[0]
	d.ahead = d.ahead[1:]
	switch {
	case got.err != nil && !errs.Is(got.err, CodeNotFound):
		return nil, nil, got.err
	case len(got.Inits) != 1 || len(got.Items) != 1:
		return nil, nil, nil
	}
	return got.Inits[0], got.Items[0].Body, nil
}

// awaitPiece gets a piece. For a handler, it waits until an outage has ended, so that the job need not start again.
func (d *download) awaitPiece(index uint32) fetchedPiece {
	for {
		got := d.fetchPiece(index)
		// A node that cannot read the piece answers with CodeUnavailable, and that may last.
		waits := d.m.subscribed && IsOutage(got.err) && !errs.Is(got.err, CodeUnavailable)
		if !waits || d.m.decided.Load() || d.m.c.ctx.Err() != nil || beat.Sleep(d.ctx, pace.BackoffMost) != nil {
			return got
		}
	}
}

// fetchPiece asks the cluster for one piece.
func (d *download) fetchPiece(index uint32) (got fetchedPiece) {
	ctx, stop := pace.WithDeadline(d.ctx)
	defer stop()
	ask := &wire.PieceGet{Mailbox: d.m.large.reader.known.Ref, Seq: d.m.Seq, Index: index}
	if l := d.m.lease.Load(); l != nil {
		ask.Mailbox, ask.Lease = l.mailbox, l.id
	} else {
		ask.SetUnleased()
	}
	got.err = d.m.c.callSlot(ctx, ask.Mailbox.Slot, ask, &got.PeekReply)
	return got
}

// keepLease extends the message's lease whenever a third of it has passed. It leaves alone what the client knows about
// the lease, which other messages share.
func (d *download) keepLease() {
	m, l := d.m, d.m.lease.Load()
	for wait := l.deadline().Sub(m.c.now()) - l.duration()*2/3; ; wait = max(l.duration(), MinLease) / 3 {
		select {
		case <-time.After(wait):
		case <-d.ctx.Done():
		case <-m.c.ctx.Done():
		}
		if d.ctx.Err() != nil || m.c.ctx.Err() != nil || m.decided.Load() {
			return
		}
		l = m.lease.Load()
		v := verdict{kind: verdictExtend, leaseMillis: leaseMillis(l.duration())}
		// The result does not matter, because reads notice a lost lease.
		m.c.queueVerdict(settleKey{l.mailbox, l.id, v}, settleOp{seq: m.Seq, then: func(error) {}})
	}
}

// largeBody is what a large message says about its pieces, and what opens them.
type largeBody struct {
	reader reader
	link   wire.Link
	size   int64
	sender [32]byte
}

// A pieceReader reads a large body. It hands out only what the message's sender has sealed for that place of the
// upload, and the last piece only if all of them are those that the message names.
type pieceReader struct {
	largeBody
	newerKeys func() (*keystore.Ring, error)                    // nil if there can be none
	fetch     func(index uint32) (init, body []byte, err error) // no body if the piece is missing

	session  *envelope.ReceiveSession // of the piece before
	previous [16]byte                 // its id
	index    uint32
	opened   int64
	rest     []byte
	err      error
}

// newReader returns a reader of the body that gets the sealed pieces from fetch.
func (b *largeBody) newReader(fetch func(uint32) (init, body []byte, err error)) *pieceReader {
	p := &pieceReader{largeBody: *b, fetch: fetch}
	p.reader.pieces, p.reader.expired = true, true // pieces live as long as their message
	return p
}

func (p *pieceReader) Read(b []byte) (int, error) {
	if len(p.rest) == 0 && p.err == nil {
		p.rest, p.err = p.openNextPiece()
	}
	n := copy(b, p.rest)
	p.rest = p.rest[n:]
	return n, p.err
}

// openNextPiece returns the content of the next piece.
func (p *pieceReader) openNextPiece() ([]byte, error) {
	if p.index == p.link.Index {
		return nil, io.EOF
	}
	init, body, err := p.fetch(p.index)
	if err != nil {
		return nil, err
	}
	var item wire.DeliverItem
	if item.Header, item.Sealed, err = wire.CutClearHeader(body); err != nil || len(item.Sealed) < wire.SealedMinBytes {
		return nil, badPiece(p.index, "is missing or truncated")
	}
	link, _ := item.Header.Link()
	last := p.index+1 == p.link.Index
	if !link.Piece || link.Upload != p.link.Upload || link.Index != p.index ||
		p.index > 0 && link.Previous != p.previous || last && item.Header.ID != p.link.Previous {
		return nil, badPiece(p.index, "is out of order or belongs to another upload")
	}
	if p.session == nil || p.session.ID() != item.Header.Session {
		if err := p.acceptSession(init); err != nil {
			return nil, err
		}
	}
	var m Message
	if no := p.reader.unseal(&m, p.session, &item, p.reader.c.now()); no != nil {
		return nil, no.err
	}
	p.opened += int64(len(m.Body))
	if len(m.Body) == 0 || p.opened > p.size || last != (p.opened == p.size) {
		return nil, badPiece(p.index, "does not match the length of the body")
	}
	p.index, p.previous = p.index+1, item.Header.ID
	return m.Body, nil
}

// acceptSession opens the session of the next piece.
func (p *pieceReader) acceptSession(init []byte) (err error) {
	r, s := &p.reader, acceptedSession{init: init}
	open := func() { p.session, err = r.openSession(r.c.ctx, &s, r.mailboxID, r.keys) }
	open()
	if errors.Is(err, envelope.ErrNoKey) && p.newerKeys != nil {
		if r.keys, err = p.newerKeys(); err != nil {
			return errs.As(err)
		}
		open()
	}
	switch {
	case errors.Is(err, envelope.ErrNoKey):
		e := errs.New(CodeNoKey, nil, "piece %d of a large message is sealed to a key that is missing", p.index)
		e.Hint = "Copy the owner's keyring directory from a host that has the key, or ask the sender to resend the " +
			"body with another idempotency key. The message goes to the dead-letter queue: see sealmq dead"
		return e
	case errors.Is(err, errLostIdentity):
		return err
	case errors.Is(err, envelope.ErrUnsupported):
		return unsupportedFormat(err)
	case err != nil:
		return badSeal(err)
	case p.session.Sender().Key != p.sender:
		return badPiece(p.index, "is from another sender")
	}
	return nil
}

func badPiece(index uint32, what string) error {
	return badSeal(fmt.Errorf("piece %d %s", index, what))
}
