package client

import (
	"cmp"
	"errors"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/sys/prefetch"
	"github.com/sealmq/sealmq/wire"
)

// sealer gives the messages of one sender their ids and seals them. Only one goroutine may use it at a time.
type sealer struct {
	c        *Client
	producer [8]byte
	counter  uint64 // the counter in the newest message id that has one
	scratch  [wire.ClearHeaderMaxBytes]byte
}

// seal seals p as the next message. It copies the body, so that the message can be sealed again.
func (s *sealer) seal(p *Pending, session *sendSession, now time.Time) error {
	s.setID(p, session, now)
	given := p.body
	message := envelope.Message{Form: session.form, Body: given}
	p.extra.copyTo(&message, now)
	message.InboxTag = p.findInboxTag()
	p.buf = takeBuffer(len(given) + message.MaxSealedLen())
	prefetch.Start(p.buf.b[:cap(p.buf.b)])
	p.buf.b = append(p.buf.b, given...)
	if err := s.sealInto(p, session, &message, now); err != nil {
		p.buf.recycle()
		p.buf, p.body = nil, given
		return err
	}
	s.commitID(p)
	p.sent.SealedBytes = len(p.sealed)
	return nil
}

// setID gives a message the next id, or the one that follows from its key.
func (s *sealer) setID(p *Pending, session *sendSession, now time.Time) {
	if p.keyed {
		s.setKeyedID(p, session, now)
	} else {
		p.header.ID = wire.CountedID(s.producer, s.counter+1)
	}
}

// commitID uses up the id of a message that is going to be sent.
func (s *sealer) commitID(p *Pending) {
	if !p.keyed {
		s.counter++
	}
	p.sent.ID = p.header.ID
}

// sealAgain seals a message in another session, under the id that it has. A keyed id depends on the mailbox's id, so it
// changes if the mailbox was deleted and made again.
func (s *sealer) sealAgain(p *Pending, session *sendSession) error {
	if p.copyOf != nil && p.copyOf.admitted != session { // The copy or the session has come during the repair.
		return errNotAdmitted
	}
	if p.keyed && p.session.mailbox != session.mailbox {
		s.setKeyedID(p, session, s.c.now())
	}
	if p.copyOf != nil {
		_, err := s.makeHeader(p, session, s.c.now())
		return err
	}
	message := envelope.Message{Form: session.form, Body: p.body}
	now := s.c.now()
	p.extra.copyTo(&message, now)
	message.InboxTag = p.findInboxTag()
	return s.sealInto(p, session, &message, now)
}

// setKeyedID gives a message the id and the body tag that follow from its key.
func (s *sealer) setKeyedID(p *Pending, session *sendSession, now time.Time) {
	if p.isPiece() {
		return
	}
	id := s.c.identity().DedupAt(now)
	p.header.ID = id.KeyedID(session.mailbox.ID, p.key)
	p.tag = id.BodyTag(session.mailbox.ID, p.header.ID, p.givenBody())
	if o := p.extra; o != nil && o.largeBody != nil {
		o.largeTag = id.InboxTag(session.mailbox.ID, p.header.ID, o.largeBody)
	}
}

// findInboxTag returns the tag to seal with a message that has its id, or zeros; see [Message.InboxTag].
func (p *Pending) findInboxTag() [16]byte {
	switch o := p.extra; {
	case !p.keyed || o != nil && (o.piece || o.tokenKey != "" || o.bodyMayDiffer):
		return [16]byte{}
	case o != nil && o.largeBody != nil:
		return o.largeTag
	}
	return p.tag
}

// sealInto seals the message into its buffer, behind the body.
func (s *sealer) sealInto(p *Pending, session *sendSession, message *envelope.Message, here time.Time) error {
	if p.hasDedupID() {
		id := p.extra.dedup
		id.hash = s.c.identity().DedupAt(here).KeyedID(session.mailbox.ID, dedupIDPrefix+id.text)
	}
	header, err := s.makeHeader(p, session, here)
	if err != nil {
		return err
	}
	n := len(p.body)
	p.body = p.buf.b[:n]
	message.Body = p.body
	sealed, err := session.Seal(p.buf.b[:n], header, *message)
	if err != nil {
		return err
	}
	p.buf.b = sealed
	p.body, p.sealed = sealed[:n], sealed[n:]
	return nil
}

// makeHeader makes the message's header for the session and the present time. Its bytes are valid until the next call.
func (s *sealer) makeHeader(p *Pending, session *sendSession, here time.Time) ([]byte, error) {
	now, err := s.c.transport.ClusterTime(here)
	if err != nil {
		session.over.Store(true) // opening the next one compares the clocks again
		return nil, err
	}
	p.session = session
	p.header.Type, p.header.Flags = wire.BodySealed, session.flags
	p.header.NotAfterMinutes = uint32(now.Add(session.ttl).Unix() / 60)
	if p.extra != nil {
		if err := cmp.Or(p.extra.step.checkSession(session), p.extra.binding.checkSession(session)); err != nil {
			return nil, err
		}
		if err := p.extra.owner.Check(session.owner); err != nil {
			return nil, err
		}
		if err := p.extra.piecesTo.CheckHeir(session.owner); err != nil {
			return nil, err
		}
		if p.extra.piecesFrom != nil && p.extra.piecesFrom != session.sender {
			e := errs.New(CodeKeyChanged, nil, "this identity got a new key during the upload")
			e.Hint = "Send the body again"
			return nil, e
		}
		if err := s.applyTTL(p, now, here); err != nil {
			return nil, err
		}
		if err := p.setDueTime(now); err != nil {
			return nil, err
		}
		p.extra.priority.addTo(&p.header)
		p.extra.receipt.addTo(&p.header)
		p.extra.order.addTo(&p.header, session.mailbox.ID)
	}
	p.header.Epoch, p.header.Session = session.Epoch(), session.ID()
	return wire.AppendClearHeader(s.scratch[:0], &p.header), nil
}

// lifeLeast is the shortest life that a message can have: its end is told in minutes.
const lifeLeast = time.Minute

// applyTTL ends a message's life after its own time, which counts from when it was sealed first. now is the cluster's
// time, and here is this machine's. What has passed goes by both clocks of the machine, as in [Pending.mayBeForgotten].
func (s *sealer) applyTTL(p *Pending, now, here time.Time) error {
	o := p.extra
	if o.life == 0 {
		return nil
	}
	if o.began.IsZero() {
		o.began = here
	}
	o.left = o.life - max(here.Sub(o.began), here.Round(0).Sub(o.began.Round(0)), 0)
	switch {
	case o.life < lifeLeast:
		return errs.New(CodeBadRequest, nil, "the TTL of a message must be at least 1m")
	case o.left <= 0:
		return errs.New(CodeExpired, nil, "the message's TTL has passed")
	}
	end := uint32((now.Add(o.left).UnixMilli() + 59_999) / 60_000)
	p.header.NotAfterMinutes = min(p.header.NotAfterMinutes, end)
	return nil
}

// expiresFirstError is the error of a message that would be removed before it is due.
type expiresFirstError struct{ at time.Time }

func (e expiresFirstError) Error() string {
	return "the message would expire at " + e.at.Format(time.RFC3339) + ", before it is due"
}

// sealError converts a failure to seal into an [Error] with a fitting code.
func sealError(err error) error {
	switch {
	case errors.As(err, new(*Error)):
		return err
	case errors.Is(err, envelope.ErrTooLarge):
		return errs.New(CodeTooLarge, err, "")
	case errors.Is(err, envelope.ErrSessionExhausted):
		return errs.New(CodeExpired, err, "")
	}
	return errs.New(CodeBadRequest, err, "")
}

// sendSession is a session in which messages to a mailbox are sealed. Everything that belongs to it is in one piece of
// memory, because with many sessions little of each is in the processor's caches.
type sendSession struct {
	renewAt     int64 // unix nanoseconds: from then on the next session is opened beside it
	endsAt      int64 // unix nanoseconds: from then on nothing is sealed in it
	ttl         time.Duration
	incarnation uint64 // of the cluster when it was opened
	form        envelope.Form
	flags       wire.HeaderFlags
	over        atomic.Bool   // the mailbox no longer uses it: senders must ask for another
	strict      bool          // the mailbox has order=strict
	pinsSeen    atomic.Uint64 // the revision of the pins at which the owner was last found not to be blocked
	envelope.SendSession
	mailbox wire.MailboxRef
	owner   *pinstore.Claim
	sender  *envelope.Identity
	// storedTTL is for how long the nodes keep messages: ttl, or less if the mailbox is set to that.
	storedTTL time.Duration

	// The session's header is sent before its first message, in the same frame. It is sent again until a frame that
	// carried it was answered. Later frames on the same connection need not repeat it, because a node reads them in
	// order.
	stored  atomic.Bool
	offered atomic.Pointer[transport.Conn]
}

// sealBefore is how long before its end a session is used for the last time, so that it does not end while a message is
// being sealed.
const sealBefore = 2 * time.Second

// renewBelow is how many messages a session may still seal when the next one is opened.
const renewBelow = 1 << 16

// openEpoch opens a session to one key epoch of the mailbox.
func openEpoch(id *envelope.Identity, to *resolved, epoch uint32, now time.Time, lasts time.Duration,
) (*sendSession, error) {
	s := &sendSession{mailbox: to.Ref, ttl: to.TTL, form: envelope.FormPadded, flags: wire.HeaderPadded}
	s.incarnation, s.owner, s.strict = to.Incarnation, to.Signer, to.Strict
	s.sender = id
	s.storedTTL = min(cmp.Or(to.ShortTTL, to.TTL), to.TTL)
	if err := s.Open(id, to.Record, epoch, now, lasts); err != nil {
		return nil, err
	}
	if s.Policy()&envelope.PolicySigned != 0 {
		s.form |= envelope.FormSigned
		s.flags |= wire.HeaderSigned
	}
	s.renewAt, s.endsAt = s.RenewAt().UnixNano(), s.NotAfter().Add(-sealBefore).UnixNano()
	return s, nil
}

// usable reports whether messages may be sealed in the session, and whether it is time to open the next one.
func (s *sendSession) usable(unixNano int64) (usable, renew bool) {
	if s == nil || s.over.Load() {
		return false, true
	}
	left := s.Remaining()
	return unixNano < s.endsAt && left > 0, unixNano >= s.renewAt || left < renewBelow
}

// headerFor returns the session's header if the next frame on this connection has to carry it, else nil.
func (s *sendSession) headerFor(c *transport.Conn) []byte {
	if s.stored.Load() || s.offered.Load() == c {
		return nil
	}
	s.offered.Store(c)
	return s.Init()
}

// offerHeaderAgain makes the next frame carry the header again, unless a node is known to have it.
func (s *sendSession) offerHeaderAgain() { s.offered.Store(nil) }

// markHeaderLost notes that a node does not have the header.
func (s *sendSession) markHeaderLost() {
	s.stored.Store(false)
	s.offered.Store(nil)
}

// sessionStage says how long the next session to a mailbox lasts. The first one is short, because many
// senders end soon.
type sessionStage = int32

const (
	sessionFirst sessionStage = iota
	sessionLater
)

// endEarlier makes the client stop using the session earlier, by d.
func (s *sendSession) endEarlier(now time.Time, d time.Duration) {
	begin := now.UnixNano()
	used := 1 - float64(d)/float64(s.NotAfter().UnixNano()-begin)
	s.renewAt = begin + int64(float64(s.renewAt-begin)*used)
	s.endsAt = begin + int64(float64(s.endsAt-begin)*used)
}

// endBy makes the client stop using the session at t at the latest, unless t is zero.
func (s *sendSession) endBy(t time.Time) {
	if !t.IsZero() {
		s.endsAt = min(s.endsAt, t.UnixNano())
	}
}

// openSendSession opens a session to a mailbox with its verified key record.
func openSendSession(id *envelope.Identity, known *resolved, now time.Time, lasts time.Duration) (*sendSession, error) {
	if known.Behind && !known.Newest.Agrees(known.Record, now) {
		return nil, known.Newest.AwaitsOwner()
	}
	if known.Record == nil {
		return nil, errs.NoKey(known.Owner, "the mailbox has no key yet")
	}
	epoch, err := known.Record.Choose(now)
	if err == nil {
		var s *sendSession
		if s, err = openEpoch(id, known, epoch.Number, now, lasts); err == nil {
			return s, nil
		}
	}
	if errors.Is(err, envelope.ErrNoEpoch) && known.Record.Signed().After(now) {
		return nil, errs.NoKey(known.Owner,
			"a wrong clock has dated the mailbox's keys "+known.Record.Signed().UTC().Format(time.RFC3339))
	}
	if errors.Is(err, envelope.ErrExpired) || errors.Is(err, envelope.ErrNoEpoch) {
		return nil, errs.NoKey(known.Owner,
			"the mailbox's keys expired on "+known.Record.UsableUntil().UTC().Format(time.DateOnly))
	}
	return nil, errs.New(CodeBadSeal, err, "cannot open a session with the mailbox's key record")
}
