package client

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"os"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

const (
	// pieceBytes leaves room for all else inside the seal, so that padding adds next to nothing.
	pieceBytes = envelope.MaxBodyBytes - 128
	// piecesInFlight must not be above fixesMost: each piece that is refused makes those behind it fail once.
	piecesInFlight = 4

	// How long pieces wait for the next one: without a key, and with one.
	uploadWaits      = time.Hour
	keyedUploadWaits = 24 * time.Hour
	// takeBackWithin bounds the attempt to remove the pieces of a send that has failed.
	takeBackWithin = 3 * time.Second
)

// An upload is one call of SendReader.
type upload struct {
	Uploaded
	c     *Client
	asked Pending // only holds the options

	source *uploadSource
	unsent bytes.Buffer

	ids  *envelope.Dedup
	show wire.UploadShow
	has  wire.UploadInfo // what the cluster has from next on; no ids once a piece has differed
	next wire.Link
	body *envelope.BodyDigest // nil without an idempotency key

	owner    *pinstore.Claim    // of the mailbox, when the upload began
	self     *envelope.Identity // the client's identity at that time
	sender   *Sender
	inFlight []*Pending
}

// send sends the body in r. After a failure, it rewinds r, or marks it so that no retry takes the rest for a whole
// body.
func (u *upload) send(ctx context.Context, mailbox string, r io.Reader, opts []SendOption) error {
	switch err := cmp.Or(u.c.checkUsable(ctx), u.asked.checkOptions(), u.asked.refuseDedupID()); {
	case err != nil:
		return err
	case r == nil:
		return errs.New(CodeBadRequest, nil, "the reader is nil")
	}
	ctx, end := u.c.transport.UntilClose(ctx)
	defer end()
	first, stop := u.requestContext(ctx)
	defer stop()
	if err := u.c.awaitFirstNode(first); err != nil {
		return err
	}
	u.source = newUploadSource(ctx, r, u.asked.key)
	err := u.sendBody(ctx, mailbox, opts)
	if err != nil {
		u.source.rewindOrSpend()
	}
	return err
}

// sendBody sends the source as an ordinary message, or in pieces.
func (u *upload) sendBody(ctx context.Context, mailbox string, opts []SendOption) error {
	size, limit := lengthOf(u.source.from), int(u.c.limits().BodyBytes)
	if err := u.source.fillFirst(&u.unsent, limit+1); err != nil {
		return err
	}
	if u.unsent.Len() <= limit {
		u.Bytes = int64(u.unsent.Len())
		return u.sendMessage(ctx, mailbox, u.unsent.Bytes(), opts)
	}
	if u.asked.extra.tokenKey != "" || u.asked.extra.binding != nil {
		e := errs.New(CodeBadRequest, nil, "a large message cannot be a step, or have an inbox token or a binding")
		e.Hint = "Send it with an idempotency key instead"
		return e
	}
	err := u.begin(ctx, mailbox, size)
	if errs.Is(err, CodeMailboxGone) { // it may have been made again
		err = u.begin(ctx, mailbox, size)
	}
	if err != nil {
		return explainUpload(mailbox, err)
	}
	if err = u.sendPieces(ctx, min(max(limit, 1), pieceBytes)); err != nil {
		u.abandon(ctx)
		e := *errs.As(err)
		e.Outcome, err = Definite, &e // a piece may be stored, but the message is not
	} else {
		err = u.sendMessage(ctx, mailbox, u.next.Previous[:], append(opts, func(p *Pending) {
			p.header.SetLink(u.next)
			p.options().piecesTo, p.options().piecesFrom = u.owner, u.self
			p.options().largeBytes, p.options().compress = uint64(u.Bytes), false
			p.options().largeBody = u.body
		}))
	}
	if err != nil && (!u.asked.keyed || errs.Is(err, CodeTooLarge) || errs.Is(err, CodeIDConflict)) {
		u.discardPieces(ctx)
	}
	return explainUpload(mailbox, err)
}

// lengthOf returns how many bytes a reader has left, 0 if it does not say.
func lengthOf(r io.Reader) int64 {
	switch r := r.(type) {
	case interface{ Len() int }:
		return int64(r.Len())
	case *os.File:
		if info, err := r.Stat(); err == nil && info.Mode().IsRegular() {
			if at, err := r.Seek(0, io.SeekCurrent); err == nil {
				return info.Size() - at
			}
		}
	}
	return 0
}

// requestContext returns the context of one request.
func (u *upload) requestContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if d := u.asked.extra.stepTimeout; d > 0 {
		return context.WithTimeout(ctx, d)
	}
	return pace.WithDeadline(ctx)
}

// begin checks that the mailbox accepts the upload, so that it does not fail after the last piece. It then chooses the
// upload's ID, and asks which pieces the cluster already has.
func (u *upload) begin(ctx context.Context, mailbox string, size int64) error {
	o, self := u.asked.extra, u.c.identity()
	u.self = self
	box, err := u.c.mailbox(mailbox)
	if err != nil {
		return err
	}
	u.sender = newSender(u.c, box.forUpload(self), BufferBytes(3*piecesInFlight*pieceBytes))
	ctx, stop := u.requestContext(ctx)
	defer stop()
	known, err := u.sender.box.checkFormsFor(ctx, OpensLarge, o.owner)
	if err == nil {
		err = u.sender.box.requestReceipt(ctx, o)
	}
	if err == nil {
		err = u.trySealing(ctx)
	}
	if err != nil {
		return err
	}
	if o.compress && known.Forms&OpensCompressed != 0 {
		size /= envelope.MaxCompression
	}
	u.ids, u.next = self.DedupAt(u.c.now()), wire.Link{Upload: newID(), Previous: newID()}
	u.show = wire.UploadShow{Mailbox: known.Ref, Bytes: uint64(max(size, 0))}
	if u.asked.keyed {
		// Receivers take no pieces that a former key of the identity has sealed, so each key has uploads of its own.
		// So has an owner that replaces a lost identity, because it cannot open earlier pieces. Its successors can.
		key, owner := self.PublicKey(), u.owner.FirstKey()
		u.show.Message = u.ids.KeyedID(known.Ref.ID, u.asked.key)
		u.next.Upload = u.ids.BodyTag(known.Ref.ID, u.show.Message, append(key[:], owner[:]...))
		u.next.Previous, u.body = u.show.Message, new(envelope.BodyDigest)
	}
	u.show.Upload = u.next.Upload
	return u.c.explainDenial(mailbox, wire.ActionSend, u.fetchStoredIDs(ctx))
}

// trySealing seals an empty message with the options of the real one, and sends nothing.
func (u *upload) trySealing(ctx context.Context) error {
	p := &Pending{extra: new(*u.asked.extra)}
	p.deadline, _ = ctx.Deadline()
	session, err := u.sender.newerSession(ctx, p, u.c.now())
	if err != nil {
		return sealError(err)
	}
	u.owner = session.owner
	if err = (&sealer{c: u.c}).seal(p, session, u.c.now()); err == nil {
		p.buf.recycle()
	} else if d := p.classifyFailure(errs.As(sealError(err)), u.sender.box, session); d.retry != retryNow {
		return d.err
	}
	return nil
}

// fetchStoredIDs asks for the ids of the next pieces that the cluster has.
func (u *upload) fetchStoredIDs(ctx context.Context) error {
	ctx, stop := u.requestContext(ctx)
	defer stop()
	show := u.show
	show.From = u.next.Index
	err := u.c.callSlot(ctx, show.Mailbox.Slot, &show, &u.has)
	return u.sender.box.retryIfGone(err, show.Mailbox)
}

// sendPieces reads the rest of the body and sends it in pieces of a size. It returns when all are stored.
func (u *upload) sendPieces(ctx context.Context, size int) error {
	for ctx.Err() == nil {
		if err := u.source.fill(&u.unsent, size); err != nil {
			return err
		}
		if u.unsent.Len() == 0 {
			return u.awaitPieces(ctx, 0)
		}
		if err := u.sendPiece(ctx, u.unsent.Next(size)); err != nil {
			return err
		}
	}
	return errs.Ended(context.Cause(ctx), nil, false)
}

// sendPiece starts to send the next piece, unless the cluster has it from an earlier attempt. It first waits if too
// many pieces are in flight.
func (u *upload) sendPiece(ctx context.Context, content []byte) error {
	link, id := u.next, u.ids.BodyTag(u.show.Mailbox.ID, u.next.Previous, content) // stands for all content so far
	link.Piece, u.next.Index, u.next.Previous = true, link.Index+1, id
	u.Pieces, u.Bytes = u.Pieces+1, u.Bytes+int64(len(content))
	if u.body != nil {
		u.body.Add(content)
	}
	if u.has.Stored || len(u.has.IDs) > 0 && u.has.IDs[0] == id {
		u.Resumed = u.Bytes
		if u.has.Stored {
			return nil
		}
		u.has.IDs = u.has.IDs[1:]
		if len(u.has.IDs) > 0 {
			return nil
		}
		return u.fetchStoredIDs(ctx)
	}
	u.has.IDs = nil
	if err := u.awaitPieces(ctx, piecesInFlight-1); err != nil {
		return err
	}
	o := u.asked.extra.forPiece(uploadWaits, u.owner)
	o.piecesFrom = u.self
	if u.asked.keyed {
		o.life = keyedUploadWaits
	}
	ctx, stop := u.requestContext(ctx)
	defer stop()
	p := u.sender.Send(ctx, content, func(p *Pending) {
		p.extra, p.keyed, p.key, p.header.ID = o, true, "piece", id
		p.header.SetLink(link)
	})
	if p.batch == nil {
		return p.err
	}
	u.inFlight = append(u.inFlight, p)
	return nil
}

// awaitPieces waits until no more than most pieces lack their result.
func (u *upload) awaitPieces(ctx context.Context, most int) error {
	for ; len(u.inFlight) > most; u.inFlight = u.inFlight[1:] {
		p := u.inFlight[0]
		select {
		case <-p.batch.doneChannel(): // by its deadline
		case <-ctx.Done():
		}
		sent, err := p.resultAtTimeout(ctx)
		if err != nil {
			return err
		}
		u.SealedBytes += sent.SealedBytes
	}
	return nil
}

// abandon keeps the pieces without a result from being sent again.
func (u *upload) abandon(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	cancel()
	for _, p := range u.inFlight {
		u.sender.abandon(ctx, p)
	}
}

// sendMessage sends the message itself, after its pieces if it has any, and waits for the result.
func (u *upload) sendMessage(ctx context.Context, mailbox string, body []byte, opts []SendOption) (err error) {
	ctx, stop := u.requestContext(ctx)
	defer stop()
	pieces := u.SealedBytes
	if u.sender == nil {
		u.Sent, err = u.c.send(ctx, mailbox, body, opts)
	} else {
		u.Sent, err = u.sender.box.sendAndWait(ctx, body, opts)
	}
	u.SealedBytes += pieces
	return err
}

// discardPieces removes the pieces, unless their message is stored. If that fails they end by themselves.
func (u *upload) discardPieces(ctx context.Context) {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), takeBackWithin)
	defer stop()
	m := &wire.ScheduledCancel{Mailbox: u.show.Mailbox, IDs: [][16]byte{u.show.Upload}}
	_ = u.c.callSlot(ctx, m.Mailbox.Slot, m, &wire.LeaseReply{})
}

// explainUpload says what the nodes' refusals mean for a large body.
func explainUpload(mailbox string, err error) error {
	if err == nil || errs.Failure(errs.As(err)) == nil {
		return err
	}
	e := *errs.As(err)
	switch errs.Failure(&e).Code {
	case wire.CodeTooLarge:
		e.Detail = cmp.Or(errs.Failure(&e).Detail, "the body is larger than the mailbox's total capacity")
		e.Hint = "Ask its owner to run: sealmq mailbox set " + mailbox + " max-bytes=SIZE"
		if strings.Contains(e.Detail, "quota") { // Nodes use one code for both limits.
			e.Hint = "Ask an operator to run: sealmq quota set OWNER SIZE"
		} else if !strings.Contains(e.Detail, "max-bytes") { // The refusal of a piece has no reason.
			e.Hint = "The limit is the owner's storage quota (sealmq quota ls) or max-bytes. To raise the latter, " +
				"the owner can run: sealmq mailbox set " + mailbox + " max-bytes=SIZE"
		}
	case wire.CodeUnsupported:
		e.Detail = "the mailbox has stopped accepting large messages"
		e.Hint = "Ask its owner to run: sealmq mailbox set " + mailbox + " opens=large"
	case wire.CodePreconditionFailed:
		e.Detail = "earlier pieces of the upload are missing: they expired, were evicted by another send or were " +
			"discarded, or another send uses the same idempotency key"
		e.Hint, e.Retryable = "Send the body again", true
	}
	return &e
}

// forUpload returns the mailbox through which an upload is sent. Receivers take only pieces that one key has sealed,
// so a client that expects a new key gives its uploads sessions that outlast the switch.
func (b *mailbox) forUpload(self *envelope.Identity) *mailbox {
	if !b.c.self.ExpectsSwitch() {
		return b
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.uploads == nil || b.uploads.sendsAs != self {
		b.uploads = newMailbox(b.c, b.name)
		b.uploads.memory.newest = b.memory.recallRecord()
		b.uploads.sendsAs, b.uploads.known = self, b.known
	}
	return b.uploads
}

// chooseSender returns the identity that signs the next session. A former key signs none that outlasts its overlap.
func (b *mailbox) chooseSender() *envelope.Identity {
	if b.sendsAs != nil {
		self := b.c.self.Claim()
		former, found := self.AsFormer(b.sendsAs.PublicKey())
		if found && b.c.now().Add(b.c.opts.SessionFor).Before(former.Replaced.Add(org.Overlap/2)) {
			return b.sendsAs
		}
	}
	return b.c.identity()
}
