package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

// Every message that is received, replayed, peeked at or unpacked passes acceptSender, and so does every signed
// receipt. This file collects the evidence for pinstore.Store.JudgeSender, and applies its decision to each message.

const formerFor = org.Overlap

// judged is what was decided about the sender of a session. It holds until the pins change, or until again.
type judged struct {
	pinstore.Acceptance
	revision uint64
	again    time.Time
	refused  *Error
	signed   bool
	own      bool // The sender has the client's name.
}

// acceptSender says in a message that has opened who its sender is, or returns why it is not shown.
func (r *reader) acceptSender(ctx context.Context, m *Message, s *acceptedSession, now time.Time) *Error {
	j, revision := s.judged.Load(), r.c.opts.Pins.store.Revision(now)
	if j == nil || j.revision != revision || !now.Before(j.again) {
		j = new(r.judgeSender(ctx, &s.sender, now))
		j.own = s.sender.Name == r.c.name()
		if j.revision = revision; j.refused == nil || j.refused.Code == CodeKeyChanged {
			s.judged.Store(j)
		}
	}
	if j.refused != nil {
		return j.refused
	}
	m.Sender, m.SenderKey, m.Principal, m.Trust = s.sender.Name, s.sender.Key, s.sender.Principal, j.Trust
	m.session, m.Signed = s, j.signed
	if !j.Until.IsZero() && !r.storedBy(m, j.Until, now) {
		if j.Late == nil {
			m.Trust = TrustNew
		} else if err := r.noteImport(ctx, m); err != nil {
			return err
		} else if !r.storedBy(m, j.Until, now) {
			return j.Late
		}
	}
	m.stranger = m.Trust == TrustNew && !r.c.directory.unverified
	if j.own {
		return r.acceptCopy(m)
	}
	return nil
}

// storedBy reports whether a message was stored by a time. That is the nodes' word, so this machine's clock sets an end
// too.
func (r *reader) storedBy(m *Message, end, now time.Time) bool {
	if m.session.imported.Load() {
		m.Principal = ""
	}
	stored := m.StoredAt
	if m.Principal == "" { // An import may have stored it anew.
		stored = m.SentAt
	}
	ttl := max(r.longestTTL(), defaultTTL) // Nothing records that a shorter setting was once the default.
	return !stored.After(end) && (r.expired || !now.After(end.Add(ttl+expiredAfter)))
}

// noteImport asks whether the storage time of a message is that of an import. An import keeps the session ids, so the
// client can still remember a session with the principal that it had before.
func (r *reader) noteImport(ctx context.Context, m *Message) *Error {
	if m.Principal == "" || r.c.transport == nil {
		return nil
	}
	var reply wire.SessionGetReply
	request := wire.SessionGet{Mailbox: r.known.ref, IDs: [][16]byte{m.session.opened.ID()}}
	if err := r.c.toSlot(ctx, r.known.ref.Slot, &request, &reply); err != nil {
		return errs.As(err)
	}
	if len(reply.Items) == 1 && len(reply.Items[0].Init) > 0 && wire.OriginOf(reply.Options).Principal == "" {
		m.session.imported.Store(true)
	}
	return nil
}

func (r *reader) judgeSender(ctx context.Context, sender *pinstore.Claim, now time.Time) judged {
	c := r.c
	if sender.Name != c.name() {
		return c.judgeOtherKey(ctx, sender, nil, now)
	}
	j, self := judged{again: now.Add(statementsFresh)}, c.self()
	if sender.Key == self.Key {
		m, _ := c.opts.certificate.Membership()
		j.Trust = TrustPinned
		j.signed = m != nil && m.Name != nil && slices.Contains(self.Keys(), m.Name.Key) && m.Name.ValidAt(now)
		return j
	}
	// A host that has nothing but identity.key learns its former keys from the mailbox.
	if owner := r.known.signer; self.Lineage.Steps == nil && owner != nil && owner.Key == self.Key {
		self = *owner
	}
	if s, is := self.AsFormer(sender.Key); is && (sender.From(self.Name) || sender.From(r.known.owner)) {
		j.Acceptance = sender.Accept(s)
		return j
	}
	// Any other key with the client's own name counts only as one that was lost and replaced.
	j = c.judgeOtherKey(ctx, sender, &self, now)
	j.Late = sender.Namesake()
	if j.Trust != TrustFormer && (j.refused == nil || j.refused.Code == CodeKeyChanged) {
		j.refused = j.Late
	}
	return j
}

// judgeOtherKey decides about a key that is not the client's own. self is nil unless the name is.
func (c *Client) judgeOtherKey(ctx context.Context, sender, self *pinstore.Claim, now time.Time) judged {
	j := judged{again: now.Add(statementsFresh)}
	claim, failed := c.collectEvidence(ctx, sender)
	if failed != nil {
		j.refused = failed
		return j
	}
	claim.Self = self
	signed := claim.Verdict.Signed
	if signed != nil {
		j.again = earlier(j.again, signed.Until)
	} else if claim.Unsigned != nil { // The organisation may sign it at any moment.
		j.again = now.Add(time.Second)
	}
	var err error
	if j.Acceptance, err = c.opts.Pins.store.JudgeSender(ctx, claim); err != nil {
		j.refused = pinstore.CallError(err)
		return j
	}
	j.signed = signed != nil && j.Trust != TrustFormer && !claim.Verdict.Retired
	if j.Moved {
		c.sayMoved(sender)
	}
	return j
}

// collectEvidence adds to a claim what its organisation says of it, and what the client requires.
func (c *Client) collectEvidence(ctx context.Context, sender *pinstore.Claim) (*pinstore.SenderClaim, *Error) {
	by, err := c.directory.authorityOf(sender.Name)
	if err != nil {
		return nil, err
	}
	v, err := c.directory.verdictOn(ctx, sender, by)
	if err != nil {
		return nil, err
	}
	claim := &pinstore.SenderClaim{Claim: *sender, Verdict: v, KnownOnly: c.opts.KnownOnly}
	claim.By = by.forPins()
	switch {
	case !by.enforced:
	case v.Signed != nil:
		claim.Signed = v.Signed.Since
	case c.transport == nil:
		claim.Unverified = c.directory.unverified
		claim.Unsigned = sender.Unsigned("is not pinned, and its signed name cannot be looked up without the cluster",
			"Pin its key with sealmq trust add. To open the message without knowing who sent it, add --unverified")
	default:
		claim.Unsigned = sender.Unsigned(whyUnsigned(v))
		claim.PinCountsUntil = latest(by.since, time.Unix(0, 0)) // A scope without a time was always enforced.
	}
	claim.Unvouched = claim.Unsigned != nil
	return claim, nil
}

// acceptReceipt returns an error unless a receipt is for a message of this identity, and its signer owned the mailbox
// that it names. Without that check, a node could confirm any message with an identity of its own. m has the receipt.
func (r *reader) acceptReceipt(ctx context.Context, m *Message, proof *envelope.Receipt) error {
	if err := r.checkOwnKey(ctx, proof.Sender, proof.SenderKey); err != nil {
		return err
	}
	c := r.c
	pinned, err := c.opts.Pins.store.OwnerOf(proof.Mailbox)
	if err != nil {
		return pinstore.CallError(err)
	}
	if pinned == proof.Recipient && m.Trust != TrustNew {
		return nil // even if the mailbox has been deleted since
	}
	owner, err := c.findOwner(ctx, proof.Mailbox)
	switch {
	case hasHadKey(owner, proof.Recipient, proof.RecipientKey),
		owner != nil && owner.Name == proof.Recipient && m.Trust == TrustFormer:
		return nil
	case err != nil && errs.As(err).Retryable:
		return err
	case owner == nil && pinned == "": // The mailbox is gone, or its owner is not signed any more.
		until, failed := c.directory.signedUntil(ctx, &m.session.sender, proof.Mailbox)
		if failed != nil {
			return failed
		}
		if !until.IsZero() && r.storedBy(m, until, c.now()) {
			return nil
		}
	}
	e := errs.New(CodeKeyChanged, err, "a receipt is signed by an identity that is not known to own its mailbox")
	e.Hint = "The receipt may be forged. If the mailbox was deleted, read the receipt on the host that sent the " +
		"message, whose pins name the owner"
	return e
}

// checkOwnKey returns an error unless the sender that a receipt names is this identity, with any key that it has had.
func (r *reader) checkOwnKey(ctx context.Context, name string, key [32]byte) *Error {
	if hasHadKey(r.known.signer, name, key) {
		return nil
	}
	if name == r.c.name() {
		until, err := r.c.directory.signedUntil(ctx, &pinstore.Claim{Name: name, Key: key}, "")
		if err != nil || !until.IsZero() {
			return err
		}
	}
	return badSeal(errors.New("the receipt is for a message of another identity"))
}

// findOwner returns the verified owner of a mailbox, or nil if the mailbox has no keys.
func (c *Client) findOwner(ctx context.Context, mailbox string) (*pinstore.Claim, error) {
	box, err := c.mailbox(mailbox)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithTimeout(ctx, signWithin)
	defer stop()
	known, err := box.resolve(ctx, lifeFresh)
	if err != nil {
		return nil, err
	}
	return known.signer, nil
}
