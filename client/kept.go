package client

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
)

// This file serves relays that keep messages and send them later, as "sealmq outbox relay" does.

// WrappedKey is a data key that is encrypted to an identity key. It has no secret, so store it beside the data.
type WrappedKey struct {
	To      [32]byte // the public identity key
	Lineage []byte   // of that key; see [envelope.Identity.Lineage]
	Sealed  []byte
}

// WrapDataKey encrypts a data key to the client's present identity key.
func (c *Client) WrapDataKey(key *envelope.DataKey) (WrappedKey, error) {
	if c.isZero() || c.identity() == nil || key == nil {
		return WrappedKey{}, errs.New(CodeBadRequest, nil, "wrapping needs a data key, and a client with an identity")
	}
	id := c.identity()
	sealed, err := id.WrapDataKey(key)
	return WrappedKey{id.PublicKey(), id.Lineage(), sealed}, err
}

// UnwrapDataKey opens a data key with one of the client's identity keys, or else with a key in the credentials files
// at paths, which may be those of other services. It fails with [CodeNotFound] if none of them is the right one.
func (c *Client) UnwrapDataKey(wrapped WrappedKey, paths ...string) (*envelope.DataKey, error) {
	if c.isZero() || c.identity() == nil {
		return nil, errs.New(CodeBadRequest, nil, "unwrapping needs a client with an identity")
	}
	id, err := c.self.FindIdentity(wrapped.To, paths)
	if err != nil {
		return nil, err
	} else if id == nil {
		return nil, errs.New(CodeNotFound, nil, "the credentials lack the identity key %s",
			envelope.Fingerprint(wrapped.To))
	}
	key, err := id.UnwrapDataKey(wrapped.Sealed)
	if err != nil {
		return nil, badSeal(err)
	}
	return key, nil
}

// IdentityKey returns the client's present public identity key, which a rekey changes. It is zero without an identity.
func (c *Client) IdentityKey() (key [32]byte) {
	if !c.isZero() && c.identity() != nil {
		key = c.identity().PublicKey()
	}
	return key
}

// ResentToken is like [InboxToken] for a message that a person has ordered to be sent again at a time. The time joins
// the idempotency key, so the mailbox stores the message anew, also within its deduplication window. The inbox key
// stays the same.
func ResentToken(token [16]byte, at time.Time) SendOption {
	return setInboxToken(token, envelope.TokenKey(token)+":"+strconv.FormatInt(at.UnixMicro(), 10))
}

// Match is a mailbox that matches a topic.
type Match struct {
	Subscriber
	Owner string // as the nodes name it
	// Err says why [Client.Publish] would skip the mailbox. It is nil for a subscriber.
	Err error
}

// MatchTopic is like [Client.CheckSubscribers], but describes all matching mailboxes alike, and reports no event. If
// Publish would skip all of them, they come with its error.
func (c *Client) MatchTopic(ctx context.Context, topic string, allowed ...string) (all []Match, err error) {
	if err := c.checkUsable(ctx); err != nil {
		return nil, err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	listed, err := c.listSubscribers(ctx, topic)
	if err != nil {
		return nil, err
	}
	if len(listed.names) == 0 {
		return nil, c.explainEmptyTopic(topic)
	}
	var skipped []FanoutResult
	for _, name := range listed.names {
		box := listed.byName[name]
		err := c.checkListedOwner(ctx, name, box.owner, allowed)
		switch {
		case err == nil, errors.Is(err, pinstore.ErrLapsed):
			err = nil
		case errors.Is(err, pinstore.ErrUnsigned):
			skipped = append(skipped, FanoutResult{Mailbox: name, Err: err})
		default:
			return nil, err
		}
		all = append(all, Match{Subscriber{name, box.id}, box.owner, err})
	}
	if len(skipped) == len(all) {
		return all, allSkippedError(skipped)
	}
	return all, nil
}

// CheckTitle fails with [CodeKeyChanged] unless the binding's owner may get the copies of topics in its mailbox. That
// takes a title even where a direct send does not. See [AllowOwners] for allowed.
func (b *Binding) CheckTitle(ctx context.Context, mailbox string, allowed ...string) error {
	if b == nil || b.claim == nil {
		return errs.New(CodeBadRequest, nil, "the binding is not from Client.Bind")
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	return b.c.checkListedOwner(ctx, mailbox, b.claim.Name, allowed)
}

func (c *Client) checkListedOwner(ctx context.Context, mailbox, owner string, allowed []string) error {
	check := &subscribers{c: c, allowed: allowed}
	return c.retry(ctx, func(ctx context.Context) error {
		return check.checkListed(ctx, mailbox, listedMailbox{owner: owner})
	})
}
