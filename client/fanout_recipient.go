package client

import (
	"context"
	"errors"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/names"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// recipient is the message of a fan-out for one mailbox. It belongs to the fan-out until it is queued as a copy, and
// then to that sender until it has ended.
type recipient struct {
	Pending
	of      *fanout
	name    string
	box     *mailbox      // nil if the name is invalid
	listed  listedMailbox // with a topic
	isEarly bool          // it was queued before the listing had arrived, and is only for the mailbox of listed
	prior   *recipient    // an early copy that may be stored, in a mailbox that the name no longer has
	plain   bool          // the content is compressed, and the mailbox does not open that
	shared  bool

	admitted *sendSession // the session whose owner was checked last. A copy is sealed in no other.

	sealedBytes int // the most that its copy takes

	// A groupFanout uses these.
	index   int       // its place among the recipients
	hasLeft bool      // it has ended, or a sender has it
	again   time.Time // no attempt before then
	sealer  *sealer   // of a shared body: its own until it has left
	named   [16]byte  // the mailbox that a keyed id was made for

	isListed bool // see FanoutResult.Repeated
}

// newRecipient returns the recipient for a mailbox. If the name is invalid, it has only an error.
func (f *fanout) newRecipient(name string) *recipient {
	r := &recipient{Pending: f.message, of: f, name: name, listed: f.listed[name]}
	r.then = func(Sent, error) { f.noteEnd(r) }
	r.box, r.err = f.c.mailbox(name)
	if r.extra != nil {
		r.extra = new(*r.extra)
	}
	return r
}

// group returns the mail group of the recipient's mailbox, as far as the client knows.
func (r *recipient) group() uint16 { return r.box.c.transport.KnownGroup(r.box.slot) }

// end gives a recipient that no sender has its final result.
func (r *recipient) end(err error) {
	r.hasLeft, r.err = true, err
	if r.sealer != nil {
		r.box.returnSealer(r.sealer)
	}
	r.of.noteEnd(r)
}

// explainResult completes the error of a recipient that has ended.
func (r *recipient) explainResult() {
	if r.err != nil && r.box != nil {
		r.doubtSubscriber(errs.As(r.err))
		r.err = r.box.c.explainDenial(r.name, wire.ActionSend, r.err)
	}
}

func (r *recipient) result() FanoutResult {
	return FanoutResult{Mailbox: r.name, Sent: r.sent, Shared: r.shared, Err: r.err}
}

// mayBeStored reports whether a recipient that has ended has the message, or may have it.
func (r *recipient) mayBeStored() bool { return r.err == nil || errs.As(r.err).Outcome == Unknown }

// doubtSubscriber makes the next check of a subscriber ask the cluster, if its mailbox takes no messages. The
// subscriber may have been removed. e may be nil.
func (r *recipient) doubtSubscriber(e *Error) {
	if r.of.topic != nil && e != nil && (e.Code == CodeFull || e.Code == CodePaused) {
		r.of.c.directory.ExpireStatements(r.listed.owner)
	}
}

// tryQueueCopy queues the recipient as a copy if that takes no lookup and meets no error, and reports whether it has.
func (r *recipient) tryQueueCopy(ctx *names.Remembered) bool {
	if o := r.extra; ctx.Err() != nil || o != nil && (o.replyTo != "" || o.receipt != nil) {
		return false
	}
	now := r.box.c.now()
	session, known := r.box.usableSession(now.UnixNano()), r.box.cachedView()
	if session == nil || now.Sub(known.At) > recordFresh {
		return false
	}
	if r.chooseForm(known); r.shared {
		return false
	}
	if topic := r.of.topic; topic != nil {
		if session.mailbox.ID != r.listed.id || topic.checkListed(ctx, r.name, r.listed) != nil {
			return false
		}
		if err := topic.admitOwner(ctx, session.owner, r.name); err != nil {
			return false
		}
	}
	r.admitted = session
	return r.queueCopy(ctx.Context) == nil
}

// queueCopy gives the recipient to a sender of its mailbox. After an error, it still belongs to the fan-out.
func (r *recipient) queueCopy(ctx context.Context) error {
	content := r.contentFor(r.admitted)
	if r.keyed {
		content.InboxTag[0] = 1 // The tag needs room, but is not known before the copy has its ID.
	}
	r.sealedBytes = content.MaxSealedLen()
	s := r.box.copySender(r.extra != nil && r.extra.failFast, r.sealedBytes)
	spare := r.sealer
	if r.unknown { // An attempt with the shared body may have stored it, so it keeps its ID.
		s, spare = newCopySender(r.box), nil
		s.sealer.producer, s.sealer.counter = r.sealer.producer, r.sealer.counter-1
	}
	r.deadline, _ = ctx.Deadline()
	id := r.header.ID
	r.copyOf, r.shared, r.header.Options = r, false, nil
	if err := s.addCopy(&r.Pending, r.admitted); err != nil {
		r.copyOf, r.header.ID = nil, id
		return sealError(err)
	}
	if spare != nil {
		r.box.returnSealer(spare)
	}
	r.of.noteCopy(ctx, r)
	return nil
}

// contentFor returns what is sealed for the recipient in a session.
func (r *recipient) contentFor(session *sendSession) envelope.Message {
	content := r.of.content
	if r.plain {
		content.Body, content.CompressedFrom = r.of.message.body, 0
	}
	content.Form, content.InboxTag = session.form, r.findInboxTag()
	return content
}

// prepare finds the session to seal in, and whether the mailbox takes a shared body.
func (r *recipient) prepare(ctx context.Context) error {
	session, err := r.findSession(ctx, func() error {
		// If the name was taken again, its earlier owner must not decide about the copy.
		if known := r.box.cachedView(); r.of.topic != nil && known != nil && known.Ref.ID != r.listed.id {
			r.box.markOutdated(known.Ref)
		}
		r.box.c.renewReturnMailboxes(ctx, r.extra)
		return r.box.requestReceipt(ctx, r.extra)
	})
	if session != nil {
		r.session, r.admitted = session, session
		r.chooseForm(r.box.cachedView())
	}
	return err
}

// chooseForm decides by a fresh key record whether the mailbox gets the shared body, and whether that is compressed.
func (r *recipient) chooseForm(known *resolved) {
	r.plain = r.of.content.CompressedFrom != 0 && known.Forms&OpensCompressed == 0
	r.shared = known.Forms&OpensShared != 0 && !r.plain
}

// findSession returns a session whose owner may get the message. It calls first, unless that is nil, before it
// fetches the keys.
func (r *recipient) findSession(ctx context.Context, first func() error) (*sendSession, error) {
	topic := r.of.topic
	if topic != nil {
		if err := topic.checkListed(ctx, r.name, r.listed); err != nil {
			return nil, err // The mailbox is skipped before its keys are fetched.
		}
	}
	if first != nil {
		if err := first(); err != nil {
			return nil, err
		}
	}
	defer r.box.requireOwner(r.extra.requiredOwner())()
	session, err := r.box.fetchSession(ctx)
	if err != nil && errs.As(err).Retryable {
		session, err = r.box.fetchSession(ctx) // The leader may be known by now, and a shared body would leave twice.
	}
	if err != nil || topic == nil {
		return session, err
	}
	err = topic.admitOwner(ctx, session.owner, r.name)
	if errors.Is(err, pinstore.ErrLapsed) { // The organisation no longer vouches for that key, so look for a new one.
		r.box.markOutdated(session.mailbox)
		if session, err = r.box.fetchSession(ctx); err == nil {
			err = topic.admitOwner(ctx, session.owner, r.name)
		}
	}
	switch {
	case err != nil:
		return nil, err
	case r.isEarly && session.mailbox.ID != r.listed.id:
		return nil, errs.New(CodeNotFound, nil, "the mailbox was deleted")
	case r.prior != nil && session.mailbox.ID == r.prior.listed.id:
		return nil, errs.New(CodeInternal, errSameMailbox, "")
	}
	return session, nil
}

// fetchSession returns the session to seal in, and refreshes the key record. Unlike awaitSession it makes one attempt,
// so that the mailbox does not delay others.
func (b *mailbox) fetchSession(ctx context.Context) (s *sendSession, err error) {
	if ctx.Err() != nil {
		return nil, errs.Ended(context.Cause(ctx), nil, false)
	}
	if s = b.usableSession(b.c.now().UnixNano()); s == nil {
		if s, err = b.opening.Do(ctx, b.c.transport, b.openSession); err != nil {
			return nil, err
		}
	}
	if b.c.now().Sub(b.cachedView().At) > recordFresh {
		known, err := b.resolving.Do(ctx, b.c.transport, b.fetchRecord)
		if err != nil {
			return nil, err
		}
		if known.Record != nil {
			b.dropPublicKeys(known)
		}
	}
	return s, nil
}

// failAttempt handles a failed attempt of a groupFanout. It ends the recipient with the error, unless another attempt
// may store the message.
func (r *recipient) failAttempt(err error) {
	if errors.Is(err, errForgotten) {
		r.end(errs.Ended(err, r.last, true))
		return
	}
	d := r.classifyFailure(errs.As(err), r.box, r.session)
	d.repair.apply(r.box, r.session)
	r.doubtSubscriber(d.err)
	if !errs.RanOut(d.err) || r.last == nil {
		r.last = d.err
	}
	switch d.retry {
	case retryNever:
		r.end(d.err)
	case retryLater:
		r.again = time.Now().Add(min(d.err.RetryAfter, pace.WaitMost))
	}
}
