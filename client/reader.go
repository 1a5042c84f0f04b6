package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/export"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/internal/sys/prefetch"
	"github.com/sealmq/sealmq/wire"
)

// expiredAfter is how long after its not-after a message is still shown, because clocks differ.
const expiredAfter = envelope.ClockSkew

// refusedDelay is how long messages that this receiver cannot or must not show are put aside. Meanwhile receivers get
// other messages, and somebody may remove the reason. The command line tells people that it is a minute.
const refusedDelay = time.Minute

// delivery holds messages that came together under one lease, still sealed.
type delivery struct {
	wire.Deliver
	payload []byte
	lease   *lease
	left    atomic.Int32    // messages that still need the payload
	of      *manyDeliveries // has the payload, if the delivery shares a frame
}

// deliveries is a pool, because each delivery holds the payload and the rows of a large batch.
var deliveries = sync.Pool{New: func() any { return new(delivery) }}

// maxKeptPayload is the largest buffer that goes back to the pool. A full frame has 512 KiB of bodies, and a buffer
// that grows for it gets up to a quarter more.
const maxKeptPayload = 768 << 10

// decodeDelivery decodes a copy of a payload. If the payload has no messages, it returns nil, and why there are none.
func decodeDelivery(from *transport.Conn, payload []byte) (*delivery, Empty, error) {
	d := copyDelivery(payload)
	if err := d.Decode(d.payload); err != nil {
		return nil, 0, err
	}
	if len(d.Items) == 0 {
		why := d.Empty()
		d.recycle()
		return nil, why, nil
	}
	d.startLease(from)
	return d, 0, nil
}

// copyDelivery returns a delivery from the pool, with a copy of payload that is not decoded yet.
func copyDelivery(payload []byte) *delivery {
	d := deliveries.Get().(*delivery)
	d.payload = append(d.payload[:0], payload...)
	return d
}

// startLease prepares a delivery that has just arrived for its messages to be opened.
func (d *delivery) startLease(from *transport.Conn) {
	d.lease = &lease{mailbox: d.Mailbox, id: d.Lease, incarnation: from.Hello.Incarnation, rig: from.Rig}
	d.lease.noteExtension(time.Duration(d.LeaseMillis) * time.Millisecond)
	d.left.Store(int32(len(d.Items)))
}

// cost returns the credit that the delivery has used.
func (d *delivery) cost() (c credit) {
	for i := range d.Items {
		c = c.plus(credit{1, len(d.Items[i].Sealed)})
	}
	return c
}

// releaseItem notes that one message no longer needs the payload, and recycles the delivery after the last one.
func (d *delivery) releaseItem() {
	if d.left.Add(-1) == 0 {
		d.recycle()
	}
}

// recycle returns the delivery, or its share of a frame, to the pool. The caller must not use it afterwards.
func (d *delivery) recycle() {
	if d.of != nil {
		d.of.release()
	} else if cap(d.payload) <= maxKeptPayload {
		deliveries.Put(d)
	}
}

// refusal says why a message is not shown, and what the node is told about it.
type refusal struct {
	err     *Error
	verdict verdict
}

// newRefusal returns a refusal whose verdict is a nack with a code and a delay.
func newRefusal(err *Error, code wire.NackCode, delay time.Duration) *refusal {
	return &refusal{err, verdict{kind: verdictNack, nack: code, delayMillis: uint32(delay.Milliseconds())}}
}

// reader holds what is needed to open messages of a mailbox.
type reader struct {
	box   *mailbox
	known *resolved
	keys  *keystore.Ring

	// These repeat what every message needs of box and known, which are far from the processor if mailboxes are many.
	c *Client
	addressee
	policy envelope.Policy

	expired bool // also opens messages whose life is over
	exact   bool // opens no message after its sealed expiry time; see [schema.OpensUntil]
	large   bool // also opens large messages
	pieces  bool // also opens their pieces

	receipts bool // opens receipts, and nothing else
}

// addressee is the mailbox in which a message is opened.
type addressee struct {
	mailbox   string
	mailboxID [16]byte
	owner     [32]byte
}

func newReader(b *mailbox, known *resolved, keys *keystore.Ring) *reader {
	r := &reader{box: b, known: known, keys: keys, c: b.c}
	r.mailbox, r.mailboxID = b.name, known.Ref.ID
	if known.Record != nil { // an export may have a mailbox that never had keys
		r.policy, r.owner = known.Record.Policy, known.Record.Owner().Key
	}
	return r
}

// missingKeysError returns the error for a receiver that has no key for the mailbox. It says who can change that.
func missingKeysError(known *resolved) *Error {
	e := errs.New(CodeNoKey, nil, "the key store has no key for the mailbox")
	owner := known.Owner
	if known.Record != nil {
		owner = known.Record.Owner().Subject
	}
	e.Hint = onlyOwnerHint(owner)
	return e
}

// missingKeysError returns the error for a message that none of the reader's keys opens.
func (r *reader) missingKeysError() *Error {
	e := missingKeysError(r.known)
	if self := r.c.identity(); self != nil && self.PublicKey() == r.owner {
		e.Hint = "Receive on the host that created the key, or copy that host's keyring directory to this host"
	}
	return e
}

func onlyOwnerHint(owner string) string {
	return fmt.Sprintf("The mailbox belongs to the identity %q, and only its owner can open its messages. "+
		"Check the mailbox's name, or receive as the owner", owner)
}

// withCurrentKeys returns a reader with the keys that are in the key store now. Another process may have added some.
func (r *reader) withCurrentKeys() *reader {
	keys, err := r.box.keys.CachedRing(r.known)
	if err != nil || keys == nil || keys == r.keys {
		return r
	}
	next := *r
	next.keys = keys
	return &next
}

// open opens one message of a delivery. After the last message of the delivery, the delivery goes back to the pool and
// must not be used.
func (r *reader) open(ctx context.Context, d *delivery, i int) (*Message, *refusal) {
	defer d.releaseItem()
	item := &d.Items[i]
	if i+1 < len(d.Items) {
		prefetch.Start(d.Items[i+1].Sealed)
	}
	if item.Header.Type == wire.BodyReceipt {
		return r.openClusterReceipt(d, item)
	}
	session, no := r.findSession(ctx, d.Mailbox, item)
	if no != nil {
		return nil, no
	}
	m, now := r.newMessage(d, item), r.c.now()
	if no := r.unseal(m, session.opened, item, now); no != nil {
		return nil, no
	}
	if err := r.acceptSender(ctx, m, session, now); err != nil {
		no = refuseSender(err, m.Attempt)
	} else if r.receipts || m.ContentType == signedAckType {
		no = r.openSignedReceipt(ctx, m)
	} else if len(item.Header.Options) > 0 {
		r.oweReceipt(m, &item.Header)
	}
	if no != nil && no.err.Code == CodeKeyChanged {
		// The limit on backdating is exact, so the message of a former key may be refused only for its age.
		return nil, cmp.Or(r.refuseAfter(sealedExpiryOf(&item.Header), now), no)
	}
	if no != nil {
		return nil, no
	}
	if m.ReplyTo != "" {
		r.c.askers.noteSender(m, session)
	}
	m.lease.Store(d.lease)
	return m, nil
}

// newMessage returns a message with what the nodes say of it.
func (r *reader) newMessage(d *delivery, item *wire.DeliverItem) *Message {
	m := &Message{
		ID: MessageID(item.Header.ID), Seq: item.Seq, Attempt: int(item.Attempts),
		StoredAt: time.UnixMilli(item.StoredMillis).UTC(), c: r.c, delays: delaysOf(r.known),
	}
	if m.ordered = d.Strict(); !m.ordered {
		m.orderHash, m.ordered = item.Header.OrderingKey()
	}
	if h, ok := item.History(); ok {
		m.Failures, m.LastTry, m.counted = int(h.Failures), h.LastTry, true
		m.AfterGap = h.AfterGap
	}
	if millis := item.FirstReceived(); millis != 0 {
		m.FirstReceived = time.UnixMilli(millis).UTC()
	}
	return m
}

// findSession returns the accepted session that a message was sealed in. It fetches the session's header and reloads
// the keys if necessary.
func (r *reader) findSession(ctx context.Context, mailbox wire.MailboxRef, item *wire.DeliverItem,
) (*acceptedSession, *refusal) {
	c := r.c
	birth := mailbox.ID
	if item.Birth != [16]byte{} {
		birth = item.Birth
	}
	key := sessionKey{birth, item.Header.Session}
	known := c.accepted.get(key)
	if known == nil {
		if err := c.fetchSession(ctx, mailbox, key); err != nil {
			return nil, newRefusal(err, wire.NackRelease, 0)
		}
		known = c.accepted.get(key)
		if known == nil {
			e := errs.New(CodeInternal, nil, "the message's session header is missing")
			return nil, newRefusal(e, wire.NackNoSession, 0)
		}
	}
	_, err := r.openSession(ctx, known, birth, r.keys)
	if errors.Is(err, envelope.ErrNoKey) {
		// A key is stored before it is published, so a fresh look at the key store finds it if the store ever got it.
		keys, looked := r.box.keys.LoadRecentRing(ctx)
		if looked != nil {
			return nil, newRefusal(errs.As(looked), wire.NackRelease, 0)
		}
		if keys != r.keys {
			_, err = r.openSession(ctx, known, birth, keys)
		}
	}
	switch {
	case err == nil:
		return known, nil
	case errors.Is(err, envelope.ErrNoKey):
		return nil, newRefusal(r.missingKeysError(), wire.NackNoKey, 0)
	case errors.Is(err, errLostIdentity): // NackNoKey would also hold back the other messages of its epoch.
		return nil, newRefusal(errs.As(err), wire.NackRetryAfter, refusedDelay)
	case errors.Is(err, envelope.ErrUnsupported):
		return nil, newRefusal(unsupportedFormat(err), wire.NackRetryAfter, refusedDelay)
	}
	return nil, newRefusal(badSeal(err), wire.NackBadSeal, 0)
}

// unseal checks the expiry time and form of a message, and decrypts it into m. It does not check the sender.
func (r *reader) unseal(m *Message, session *envelope.ReceiveSession, item *wire.DeliverItem, now time.Time) *refusal {
	if item.Header.Epoch != session.Epoch() {
		return newRefusal(badSeal(errors.New("the message and its session have different key epochs")),
			wire.NackBadSeal, 0)
	}
	var form envelope.Form
	if item.Header.Flags&wire.HeaderSigned != 0 {
		form |= envelope.FormSigned
	} else if r.policy&envelope.PolicySigned != 0 {
		return newRefusal(badSeal(envelope.ErrPolicy), wire.NackBadSeal, 0)
	}
	if item.Header.Flags&wire.HeaderPadded != 0 {
		form |= envelope.FormPadded
	}
	var space [wire.ClearHeaderMaxBytes]byte
	header := wire.AppendClearHeader(space[:0], &item.Header)
	var o envelope.Opened
	body := make([]byte, 0, len(item.Sealed)-envelope.Overhead)
	var err error
	own, shared := item.Header.CutShared(item.Sealed)
	if len(shared) > 0 {
		err = session.OpenShared(&o, body, header, own, shared, form)
	} else {
		err = session.OpenInto(&o, body, header, own, form)
	}
	switch {
	case errors.Is(err, envelope.ErrUnsupported):
		return newRefusal(unsupportedFormat(err), wire.NackRetryAfter, refusedDelay)
	case err != nil:
		return newRefusal(badSeal(err), wire.NackBadSeal, 0)
	}
	until := sealedExpiryOf(&item.Header)
	if !r.exact {
		until = schema.OpensUntil(o.Sent, until)
	}
	if no := r.refuseAfter(until, now); no != nil {
		return no
	}
	m.mark.set(&item.Header, header, own)
	m.Mailbox, m.Headers, m.Expires = r.mailbox, o.Headers, time.Unix(int64(item.End())*60, 0).UTC()
	m.Body, m.SentAt, m.replyKey, m.token = o.Body, o.Sent, o.ReplyKey, o.InboxToken
	m.inboxTag = o.InboxTag
	m.ContentType, m.ReplyTo, m.Correlation, m.TraceContext = o.ContentType, o.ReplyTo, o.Correlation, o.TraceContext
	if o.LargeBytes > 0 || len(item.Header.Options) > 0 {
		m.Priority = priorityOf(&item.Header)
		return r.openLargeBody(m, session, &item.Header, o.LargeBytes)
	}
	return nil
}

func sealedExpiryOf(h *wire.ClearHeader) time.Time { return time.Unix(int64(h.NotAfterMinutes)*60, 0) }

// refuseAfter returns the refusal for a message that opens only until a time, or nil if it may still be opened.
func (r *reader) refuseAfter(until, now time.Time) *refusal {
	if r.expired || !now.After(until.Add(expiredAfter)) {
		return nil
	}
	e := errs.New(CodeExpired, nil, "the message could be opened only until %s", until.UTC().Format(time.RFC3339))
	return newRefusal(e, wire.NackRelease, refusedDelay) // An attempt would turn the message into a dead letter.
}

func badSeal(err error) *Error {
	e := errs.New(CodeBadSeal, err, "a message failed authentication")
	e.Hint = "Notify the operator: the message was modified in transit or in storage, or it was forged"
	return e
}

func unsupportedFormat(err error) *Error {
	e := errs.New(Code(wire.CodeUnsupported.String()), err,
		"a message uses a format that this client version does not support")
	e.Hint = "Upgrade this receiver"
	return e
}

// longestTTL returns the longest TTL that a message in the mailbox can have. The setting may have been higher before.
func (r *reader) longestTTL() time.Duration {
	if r.keys == nil {
		return r.known.TTL
	}
	return max(r.known.TTL, r.keys.Life)
}

// refuseSender returns the refusal for a message whose sender was not accepted. An untrusted sender's message is
// rejected with a delay that doubles, so forged messages die after some days, and a person has that long to correct a
// mistake. After any other error, the message is released. So it is before the cluster's move to signed names, which
// may take longer than those days.
func refuseSender(err *Error, attempt int) *refusal {
	if err.Code != CodeKeyChanged {
		return newRefusal(err, wire.NackRelease, 0)
	}
	if errors.Is(err, pinstore.ErrBeforeMove) {
		return newRefusal(err, wire.NackRelease, refusedDelay)
	}
	return newRefusal(err, wire.NackReject, doublingDelay(attempt))
}

// doublingDelay returns refusedDelay, doubled for each earlier attempt, up to the longest delay.
func doublingDelay(attempt int) time.Duration {
	return min(refusedDelay<<min(max(attempt-1, 0), 10), MaxDelay)
}

// openLargeBody prepares m for reading its body from pieces, if it is a large message. It refuses a lone piece, and a
// large message that the receiver does not accept.
func (r *reader) openLargeBody(m *Message, session *envelope.ReceiveSession, h *wire.ClearHeader, size uint64,
) *refusal {
	switch link, ok := h.Link(); {
	case size == 0 && (!ok || link.Piece && r.pieces):
	case size == 0 || link.Piece || link.Index == 0:
		return newRefusal(badSeal(errors.New("it is only one piece of a large message")), wire.NackBadSeal, 0)
	case !r.large:
		e := errs.New(CodeTooLarge, nil,
			"this receiver does not accept large messages, and a message has a body of %d bytes", size)
		e.Hint = "Receive with the option client.Large, and read bodies with Message.Open"
		return newRefusal(e, wire.NackRetryAfter, refusedDelay)
	default:
		m.Body, m.large = nil, &largeBody{*r, link, int64(size), session.Sender().Key}
	}
	return nil
}

// unpack opens an exported message into u, and pins its sender. export.CheckPage must have accepted body.
func (r *reader) unpack(ctx context.Context, u *Unpacked, body []byte, pieces *export.Spool) error {
	var item wire.DeliverItem
	item.Header, item.Sealed, _ = wire.CutClearHeader(body)
	u.ID = MessageID(item.Header.ID)
	if item.Header.Type == wire.BodyReceipt {
		var no *refusal
		if u.Receipt, no = parseClusterReceipt(item.Sealed); no != nil {
			return no.err
		}
		return nil
	}
	known := r.box.c.accepted.get(sessionKey{r.known.Ref.ID, item.Header.Session})
	if known == nil || r.known.Record == nil {
		return badSeal(errors.New("its session header or key record is missing"))
	}
	session, err := r.openSession(ctx, known, r.mailboxID, r.keys)
	switch {
	case errors.Is(err, envelope.ErrNoKey):
		return r.missingKeysError()
	case errors.Is(err, errLostIdentity):
		return err
	case errors.Is(err, envelope.ErrUnsupported):
		return unsupportedFormat(err)
	case err != nil:
		return badSeal(err)
	}
	m, now := Message{StoredAt: u.StoredAt, c: r.box.c}, time.Now()
	if no := r.unseal(&m, session, &item, now); no != nil {
		return no.err
	}
	if err := r.acceptSender(ctx, &m, known, now); err != nil {
		return err
	}
	if m.large != nil {
		read := pieces.TakeUpload(m.large.link.Upload)
		fetch := func(index uint32) (init, body []byte, err error) {
			init, body, err = read(index)
			return init, body, spoolError(err)
		}
		if _, err := io.Copy(io.Discard, m.large.newReader(fetch)); err != nil {
			return err
		}
		u.Large = m.large.newReader(fetch)
	}
	u.Size = m.Size()
	if err := m.pinSender(ctx); err != nil {
		return err
	}
	u.Sender, u.SenderKey, u.Trust, u.SentAt, u.Body = m.Sender, m.SenderKey, m.Trust, m.SentAt, m.Body
	u.ContentType, u.ReplyTo, u.Correlation, u.TraceContext = m.ContentType, m.ReplyTo, m.Correlation, m.TraceContext
	u.Headers, u.Priority = m.Headers, m.Priority
	return nil
}

// maxAccepted limits how many sessions of received messages a client remembers. Those used last are always among them.
// Forgetting a session costs time: the node does not send a header again that is in the connection's window, so the
// client must ask for it, and accepting a session takes as long as opening 200 messages of 1 KiB. Each session takes 1
// to 2 KB.
const maxAccepted = 1 << 16

// sessionWindow is how many session headers the client promises each node to remember. The client has room for that
// many headers from each of three nodes. With a smaller window, messages from many senders to many mailboxes would each
// bring a header of 1.3 KB again.
const sessionWindow = wire.SessionWindowMost

// acceptedSessions holds the sessions of messages that were received.
type acceptedSessions struct {
	mu      sync.Mutex
	young   sessionMap
	old     sessionMap // last used before young was begun
	maxEach int
}

type sessionKey struct {
	mailbox, id [16]byte
}

type sessionMap = map[sessionKey]*acceptedSession

// acceptedSession is one session: its header, or what it opened to.
type acceptedSession struct {
	mu     sync.Mutex // held while the session is being accepted, so that callers share that work
	init   []byte     // nil once the session is accepted
	origin wire.Origin

	// Set when it is accepted.
	opened      *envelope.ReceiveSession
	acceptedFor addressee // its owner is the identity key that the session was sealed to
	keyID       [8]byte   // of the epoch key
	toLostKey   bool      // That identity key was lost, and the keyring does not name it.
	sender      pinstore.Claim

	judged   atomic.Pointer[cachedJudgement]
	replyTo  atomic.Pointer[string] // the last that a message has named
	imported atomic.Bool            // the node no longer reports the principal in sender; see reader.noteImport
}

func newAcceptedSessions() *acceptedSessions {
	return &acceptedSessions{young: sessionMap{}, maxEach: maxAccepted / 2}
}

// get returns a session, or nil if its header is not known.
func (a *acceptedSessions) get(key sessionKey) *acceptedSession {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := a.young[key]
	if s == nil {
		s = a.old[key]
		if s != nil {
			a.putLocked(key, s)
		}
	}
	return s
}

// addHeader keeps a copy of a session's header, unless the header does not belong to the session's id.
func (a *acceptedSessions) addHeader(key sessionKey, init []byte, origin wire.Origin) {
	if a.get(key) != nil || envelope.SessionID(key.mailbox, init) != key.id {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	origin.Lineage = bytes.Clone(origin.Lineage)
	a.putLocked(key, &acceptedSession{init: bytes.Clone(init), origin: origin})
}

func (a *acceptedSessions) putLocked(key sessionKey, s *acceptedSession) {
	if len(a.young) >= a.maxEach {
		a.young, a.old = sessionMap{}, a.young
	}
	a.young[key] = s
}

// open accepts the session, once. birth is the id of the mailbox that it was sealed for, according to the nodes.
// lost are further identity keys that the owner may have had.
func (s *acceptedSession) open(birth [16]byte, to *addressee, keys *keystore.Ring, lost ...[32]byte,
) (*envelope.ReceiveSession, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.opened != nil {
		if err := s.checkAddressee(to, keys); err != nil {
			return nil, err
		}
		return s.opened, nil
	}
	var key *keystore.Key
	find := func(id [8]byte, _ uint32) *envelope.EpochKey {
		key = keys.Entry(id)
		if key == nil {
			return nil
		}
		return key.EpochKey
	}
	sealedTo := *to
	opened, err := envelope.AcceptSession(s.init, birth, sealedTo.mailbox, sealedTo.owner, find)
	if err != nil && key != nil && key.Former != ([32]byte{}) {
		sealedTo.owner = key.Former
		opened, err = envelope.AcceptSession(s.init, birth, sealedTo.mailbox, sealedTo.owner, find)
	}
	for i := 0; i < len(lost) && errors.Is(err, envelope.ErrBadSeal); i++ {
		sealedTo.owner = lost[i]
		opened, err = envelope.AcceptSession(s.init, birth, sealedTo.mailbox, sealedTo.owner, find)
		s.toLostKey = err == nil
	}
	if key != nil && errors.Is(err, envelope.ErrBadSeal) {
		return nil, unopenedError{err, key}
	}
	if err == nil {
		s.sender = pinstore.NewClaim(opened.Sender().Subject, opened.Sender().Key, s.origin.Principal, s.origin.Lineage)
		s.acceptedFor, s.keyID = sealedTo, key.ID()
		s.opened, s.init, s.origin = opened, nil, wire.Origin{}
	}
	return opened, err
}

// checkAddressee returns the error with which accepting the session anew would fail. The nodes choose the key under
// which a session is looked up, so finding it proves nothing about the mailbox.
func (s *acceptedSession) checkAddressee(to *addressee, keys *keystore.Ring) error {
	if s.acceptedFor == *to {
		return nil
	}
	key := keys.Entry(s.keyID)
	if key == nil {
		return envelope.ErrNoKey
	}
	owner := s.acceptedFor.owner
	if s.acceptedFor.mailbox != to.mailbox || owner != to.owner && owner != key.Former && !s.toLostKey {
		return fmt.Errorf("%w: the session belongs to another mailbox or owner", envelope.ErrBadSeal)
	}
	return nil
}
