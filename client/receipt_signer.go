package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

const (
	// signWithin limits how long an acknowledgement waits for the keys of a receipt mailbox. It outlasts a failover.
	signWithin = 10 * time.Second
	// signAfterStop replaces that limit once the handler's context has ended.
	signAfterStop = time.Second
	// maxReceiptTargets limits how many receipt mailboxes a client keeps a session for.
	maxReceiptTargets = 1 << 12
)

// owedReceipt is the signed receipt that the sender of a message has asked for. It has its own copy of all that the
// receipt attests, because the program may change the fields of a Message.
type owedReceipt struct {
	box    *mailbox
	target wire.MailboxRef
	facts  envelope.Receipt
	body   atomic.Pointer[envelope.BodyHash] // nil until a large body was read to its end
	sealed atomic.Pointer[sealedReceipt]
}

// sealedReceipt is a signed receipt as an acknowledgement carries it.
type sealedReceipt struct {
	session *sendSession
	lineage []byte // of the signer
	body    []byte // the clear header and the sealed bytes
}

// oweReceipt notes in an opened message that its sender has asked for a receipt, if it has.
func (r *reader) oweReceipt(m *Message, h *wire.ClearHeader) {
	target, asked := h.ReceiptTo()
	if !asked {
		return
	}
	m.owed = &owedReceipt{box: r.box, target: target, facts: envelope.Receipt{
		Cluster: r.c.transport.Hello().Cluster, Mailbox: r.mailbox, MailboxID: r.known.Ref.ID, MessageID: m.ID,
		Sender: m.Sender, SenderKey: m.SenderKey,
	}}
	if m.large == nil {
		body := envelope.NewBodyHash()
		body.Write(m.Body)
		m.owed.body.Store(body)
	}
}

// signedReceipt returns the receipt that goes with the acknowledgement of m, or nil. m may be nil.
func (m *Message) signedReceipt() *sealedReceipt {
	if m == nil || m.owed == nil {
		return nil
	}
	return m.owed.sealed.Load()
}

// signReceipt makes the receipt for a message that is about to be acknowledged, if one is owed. A failure is only
// reported: the acknowledgement goes ahead, and the cluster's word takes the place of the receipt. Half of the lease
// and half of the caller's time are left for the acknowledgement.
func (m *Message) signReceipt(ctx context.Context) {
	if m.owed == nil || m.owed.sealed.Load() != nil || m.nacked.Load() != nil {
		return
	}
	limit := min(signWithin, m.LeaseEnds().Sub(m.c.now())/2)
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	signing, stop := context.WithTimeout(m.c.ctx, limit)
	defer stop()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(signAfterStop, stop) })()
	if err := m.owed.sign(signing, m); errors.Is(err, errUnread) {
		m.c.warn(m.owed.box.name, "a large message was acknowledged without a signed receipt, because its body was "+
			"not read to the end")
	} else if errs.Is(err, CodeNotFound) {
		m.c.warn(m.owed.box.name, "a message was acknowledged without a signed receipt, because its receipt mailbox "+
			"is gone, or an import has dropped its request for a receipt")
	} else if err != nil {
		m.c.warn(m.owed.box.name, "a message was acknowledged without a signed receipt, because the receipt could "+
			"not be sealed for its sender (%s)", errs.As(err).Code)
	}
}

var errUnread = errors.New("the body was not read to its end")

// sign signs the receipt, seals it for the message's sender, and stores it in o. It does nothing unless the mailbox's
// owner has agreed to sign receipts.
func (o *owedReceipt) sign(ctx context.Context, m *Message) error {
	c := m.c
	known, err := o.box.resolve(ctx, lifeFresh)
	if err != nil {
		known = o.box.cachedView()
	}
	if known.Ref.ID != o.facts.MailboxID || !o.box.keys.MaySignReceipts(ctx, known) {
		return nil
	}
	body := o.body.Load()
	if body == nil {
		return errUnread
	}
	l := m.lease.Load()
	session, err := c.receiptTargets.get(o.target).sessionFor(ctx, c, &o.facts,
		&wire.ReceiptResolve{Mailbox: l.mailbox, Lease: l.id, Seq: m.Seq})
	if err != nil {
		return err
	}
	facts := o.facts
	facts.At = c.now()
	receipt, err := session.sender.SignReceipt(facts, body)
	if err != nil {
		return err
	}
	var p Pending
	p.header.ID = newID()
	header, err := (&sealer{c: c}).makeHeader(&p, session, facts.At)
	if err != nil {
		return err
	}
	sealed, err := session.Seal(append([]byte(nil), header...), header, envelope.Message{
		Form: session.form, Body: receipt.Marshal(),
		Options: envelope.Options{ContentType: signedAckType, Sent: facts.At},
	})
	if err == nil {
		o.sealed.CompareAndSwap(nil, &sealedReceipt{session, session.sender.Lineage(), sealed})
	}
	return err
}

// receiptTargets holds the sessions in which a client seals receipts, by the receipt mailbox.
type receiptTargets struct {
	mu         sync.Mutex
	young, old map[wire.MailboxRef]*receiptTarget
}

// get returns the cached state of a receipt mailbox, and creates it if necessary.
func (all *receiptTargets) get(ref wire.MailboxRef) *receiptTarget {
	all.mu.Lock()
	defer all.mu.Unlock()
	t := all.young[ref]
	if t != nil {
		return t
	}
	t = all.old[ref]
	if t == nil {
		t = &receiptTarget{ref: ref, turn: make(chan struct{}, 1)}
	}
	if all.young == nil || len(all.young) >= maxReceiptTargets/2 {
		all.young, all.old = map[wire.MailboxRef]*receiptTarget{}, all.young
	}
	all.young[ref] = t
	return t
}

// receiptTarget is a receipt mailbox. It is never pinned: its owner must be the key that sent the message, or a
// successor of that key.
type receiptTarget struct {
	ref     wire.MailboxRef
	session atomic.Pointer[sendSession]

	turn      chan struct{} // full while a session is being opened; guards restUntil
	restUntil time.Time     // until then nobody asks for its keys, because the last request has timed out
}

// sessionFor returns a session with the mailbox if the sender of a message owns it. If it has none, it sends ask.
func (t *receiptTarget) sessionFor(ctx context.Context, c *Client, of *envelope.Receipt, ask *wire.ReceiptResolve,
) (*sendSession, error) {
	sender := &pinstore.Expected{Name: of.Sender, Key: &of.SenderKey}
	current := func() *sendSession {
		s := t.session.Load()
		if usable, _ := s.usable(c.now().UnixNano()); usable && s.incarnation == c.Incarnation() &&
			sender.Check(s.owner) == nil {
			return s
		}
		return nil
	}
	if s := current(); s != nil {
		return s, nil
	}
	select {
	case t.turn <- struct{}{}:
		defer func() { <-t.turn }()
	case <-ctx.Done():
		return nil, errs.Ended(context.Cause(ctx), nil, false)
	}
	if s := current(); s != nil {
		return s, nil
	}
	began := time.Now()
	if began.Before(t.restUntil) {
		return nil, errs.Ended(context.DeadlineExceeded, nil, false)
	}
	var reply wire.ResolveReply
	if err := c.callSlot(ctx, ask.Mailbox.Slot, ask, &reply); err != nil {
		if errs.RanOut(errs.As(err)) { // otherwise every acknowledgement would wait as long
			t.restUntil = time.Now().Add(time.Since(began))
		}
		return nil, err
	}
	s, err := t.openSession(c, &reply, sender)
	if err == nil {
		t.session.Store(s)
	}
	return s, err
}

// openSession opens a session with the key record in a reply. The sender has sealed the mailbox's id into its message,
// and the owner has signed that id in the record.
func (t *receiptTarget) openSession(c *Client, reply *wire.ResolveReply, sender *pinstore.Expected,
) (*sendSession, error) {
	if reply.RecordVersion == 0 {
		return nil, errs.New(CodeNoKey, nil, "the receipt mailbox has no key")
	}
	now := c.now()
	record, err := envelope.ParseKeyRecord(reply.Record)
	if err == nil {
		// As for a send, opening the session decides whether the record has a key for the present.
		err = record.Verify(record.NotAfter, record.Name)
	}
	if err == nil && record.MailboxID != t.ref.ID {
		err = envelope.ErrWrongMailbox
	}
	if err != nil {
		return nil, errs.New(CodeBadSeal, err, "")
	}
	owner := pinstore.NewClaim(record.Owner().Subject, record.Owner().Key, reply.Owner, reply.Lineage())
	if err := sender.Check(&owner); err != nil {
		return nil, pinstore.CallError(err)
	}
	known := &resolved{
		Ref: t.ref, Record: record, Signer: &owner, Owner: reply.Owner, At: now, TTL: defaultTTL,
		Incarnation: c.Incarnation(), Clocks: c.keys.ReadClocks(reply.TimeMillis, reply.HeldMillis()),
	}
	known.Newest = known.AsNewest(c.opts.Cluster)
	known.LearnExtension(reply.Extension())
	if reply.TTLMillis > uint64(defaultTTL.Milliseconds()) { // Otherwise the nodes may drop a receipt with a long TTL.
		known.LearnTTL(reply.SignedLife())
	}
	lasts, ahead := c.adjustSessionTime(c.opts.SessionFor)
	s, err := openSendSession(c.identity(), known, now, lasts)
	if err == nil {
		s.endEarlier(now, ahead)
	}
	return s, err
}
