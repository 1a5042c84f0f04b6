package client

import (
	"context"
	"errors"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/names"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// Every message that is received, replayed, peeked at or unpacked passes acceptSender, and so does every signed
// receipt. This file applies the decisions of package names to each message.

// cachedJudgement is the cached decision about the sender of a session.
type cachedJudgement struct {
	names.Judgement
	revision uint64 // The decision holds for this revision of the pins.
	own      bool   // The sender has the client's name.
}

// acceptSender decides whether the sender of an opened message is trusted, and fills in the message's fields about it.
// An error means that the program must not get the message.
func (r *reader) acceptSender(ctx context.Context, m *Message, s *acceptedSession, now time.Time) *Error {
	j, revision := s.judged.Load(), r.c.opts.Pins.store.Revision(now)
	if j == nil || j.revision != revision || !now.Before(j.Expires) {
		j = &cachedJudgement{
			Judgement: r.judgeSender(ctx, &s.sender, now), revision: revision, own: s.sender.Name == r.c.self.Name(),
		}
		if j.Refused == nil || j.Refused.Code == CodeKeyChanged {
			s.judged.Store(j)
		}
	}
	if j.Refused != nil {
		return j.Refused
	}
	m.Sender, m.SenderKey, m.Principal, m.Trust = s.sender.Name, s.sender.Key, s.sender.Principal, j.Trust
	m.session, m.Signed = s, j.Signed
	if !j.Until.IsZero() && !r.wasStoredBy(m, j.Until, now) {
		if err := r.noteImport(ctx, m); err != nil {
			return err
		} else if !r.wasStoredBy(m, j.Until, now) {
			return j.Late
		}
	}
	m.stranger = m.Trust == TrustNew && !r.c.directory.Unverified
	if j.own {
		return r.acceptCopy(m)
	}
	return nil
}

// wasStoredBy reports whether a message was stored by a time. That is the nodes' word, so this machine's clock sets an
// end too.
func (r *reader) wasStoredBy(m *Message, end, now time.Time) bool {
	if m.session.imported.Load() {
		m.Principal = ""
	}
	ttl := max(r.longestTTL(), defaultTTL) // Nothing records that a shorter setting was once the default.
	return !m.firstStoredAt().After(end) && (r.expired || !now.After(end.Add(ttl+expiredAfter)))
}

// firstStoredAt returns the time by which a message is judged. Without a principal, an import may have stored it anew.
func (m *Message) firstStoredAt() time.Time {
	if m.Principal == "" {
		return m.SentAt
	}
	return m.StoredAt
}

// noteImport asks whether the storage time of a message is that of an import. An import keeps the session ids, so the
// client can still remember a session with the principal that it had before.
func (r *reader) noteImport(ctx context.Context, m *Message) *Error {
	if m.Principal == "" || r.c.transport == nil {
		return nil
	}
	var reply wire.SessionGetReply
	request := wire.SessionGet{Mailbox: r.known.Ref, IDs: [][16]byte{m.session.opened.ID()}}
	if err := r.c.callSlot(ctx, r.known.Ref.Slot, &request, &reply); err != nil {
		return errs.As(err)
	}
	if len(reply.Items) == 1 && len(reply.Items[0].Init) > 0 && wire.OriginOf(reply.Options).Principal == "" {
		m.session.imported.Store(true)
	}
	return nil
}

// judgeSender checks a sender against the signed names and the pins, and reports a pin that has moved.
func (r *reader) judgeSender(ctx context.Context, sender *pinstore.Claim, now time.Time) names.Judgement {
	r.c.self.FollowClaim(sender)
	j := r.c.directory.JudgeSender(ctx, sender, names.Inbox{Owner: r.known.Signer, Principal: r.known.Owner}, now)
	if j.Moved {
		r.c.reportNewKey(sender)
	}
	return j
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
	former, formerUntil, _ := c.opts.Pins.store.FormerOwnerOf(proof.Mailbox) // That call may have moved the pin.
	switch {
	case owner.HasHadKey(proof.Recipient, proof.RecipientKey),
		owner != nil && owner.Name == proof.Recipient && m.Trust == TrustFormer,
		former == proof.Recipient && m.Trust != TrustNew && r.wasStoredBy(m, formerUntil, c.now()):
		return nil
	case err != nil && errs.As(err).Retryable:
		return err
	case owner == nil && pinned == "": // The mailbox is gone, or its owner is not signed any more.
		until, failed := c.directory.SignedUntil(ctx, &m.session.sender, proof.Mailbox)
		if failed != nil {
			return failed
		}
		if !until.IsZero() && r.wasStoredBy(m, until, c.now()) {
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
	if r.known.Signer.HasHadKey(name, key) {
		return nil
	}
	if name == r.c.self.Name() {
		until, err := r.c.directory.SignedUntil(ctx, &pinstore.Claim{Name: name, Key: key}, "")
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
	return known.Signer, nil
}
