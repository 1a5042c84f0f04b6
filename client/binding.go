package client

import (
	"context"
	"errors"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/wire"
)

// Binding is a mailbox with its verified owner, in one incarnation of the cluster. It serves relays that keep messages
// and send them again after a restore, as "sealmq outbox relay" does. Such a relay stores the mailbox's ID and owner
// before a message's first send, compares them before a repeat, and sends with [BoundTo].
type Binding struct {
	Incarnation uint64
	MailboxID   [16]byte
	Owner       BoundOwner
	// Strict reports whether the mailbox is set to order=strict.
	Strict bool

	c     *Client
	claim *pinstore.Claim
}

// BoundOwner is the identity to which a message was sealed.
type BoundOwner struct {
	Name string
	Key  [32]byte
	// Since is when the organisation signed the key, or else when the client saw it.
	Since time.Time
}

// Bind asks the cluster for a mailbox, and checks and pins its owner as a send does.
func (c *Client) Bind(ctx context.Context, mailbox string) (*Binding, error) {
	box, err := c.mailbox(mailbox)
	if err == nil {
		err = c.checkUsable(ctx)
	}
	if err != nil {
		return nil, err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	known, err := box.resolve(ctx, 0)
	if err != nil {
		return nil, c.explainDenial(mailbox, wire.ActionSend, err)
	} else if known.Signer == nil {
		return nil, errs.NoKey(known.Owner, "the mailbox has no key yet")
	}
	since, failed := c.directory.SignedSince(ctx, known.Signer)
	if failed != nil {
		return nil, failed
	} else if since.IsZero() {
		since = c.now()
	}
	return &Binding{
		Incarnation: known.Incarnation, MailboxID: known.Ref.ID, Strict: known.Strict,
		Owner: BoundOwner{known.Signer.Name, known.Signer.Key, since}, c: c, claim: known.Signer,
	}, nil
}

// CheckHeirOf fails with [CodeKeyChanged] unless the binding's owner may get a message that was sealed to former. It
// must have the same name, and the same key, a key that this one has signed as its successor, or a key that the
// organisation has signed since. The answer does not depend on the pins.
func (b *Binding) CheckHeirOf(ctx context.Context, former BoundOwner) error {
	if b == nil || b.claim == nil {
		return errs.New(CodeBadRequest, nil, "the binding is not from Client.Bind")
	}
	if b.claim.HasHadKey(former.Name, former.Key) {
		return nil
	}
	if b.claim.Name == former.Name {
		since, failed := b.c.directory.SignedSince(ctx, b.claim)
		if failed != nil {
			return failed
		} else if since.After(former.Since) {
			return nil
		}
	}
	return b.claim.NoHeirOf(former.Name, former.Key)
}

// BoundTo lets a message reach only the mailbox ID and the owner's key of a binding, in its incarnation. If any of them
// has changed, the send fails with [CodePreconditionFailed], where it would otherwise follow the change. The message
// then cannot overtake those that a restore has undone.
func BoundTo(b *Binding) SendOption {
	if b == nil {
		b = new(Binding) // No mailbox matches it.
	}
	return func(p *Pending) { p.options().binding = b }
}

// errOtherTarget marks the errors of a session that a step or a binding excludes. The session may just be outdated.
var errOtherTarget = errors.New("the mailbox, its owner or the cluster has changed")

// checkSession returns an error unless a bound message may be sealed in a session. b may be nil.
func (b *Binding) checkSession(s *sendSession) error {
	if b == nil || b.Incarnation == s.incarnation && b.MailboxID == s.mailbox.ID && b.Owner.Key == s.owner.Key {
		return nil
	}
	e := errs.New(CodePreconditionFailed, errOtherTarget, "")
	e.Hint = "Bind the mailbox again"
	return e
}
