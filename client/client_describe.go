package client

import (
	"cmp"
	"context"
	"time"

	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// MailboxDescription is what a principal can learn about a mailbox without the stat permission.
type MailboxDescription struct {
	// ID changes when the mailbox is deleted and created again.
	ID [16]byte
	// Owner is the principal that owns the mailbox, as the cluster reports it.
	Owner string
	// Own reports whether this client's identity has signed the mailbox's keys. Unlike Owner, a node cannot forge it.
	Own bool
	// Policy is what the owner's signed key record requires of messages. It is 0 if the mailbox has no keys.
	Policy envelope.Policy
	// Lease is the default lease (visibility timeout), and TTL is the retention period.
	Lease, TTL time.Duration
}

// DescribeMailbox asks the cluster whether a mailbox exists, and returns its description. The send permission is
// enough, whereas [Client.ShowMailbox] needs stat. Like a send, it checks the mailbox's owner against the pins, and
// pins an owner that is new.
func (c *Client) DescribeMailbox(ctx context.Context, name string) (MailboxDescription, error) {
	return c.describeMailbox(ctx, name, nil)
}

// DescribeMailboxOf is like [Client.DescribeMailbox], but requires an owner, as the option [Owner] does. If another
// identity has signed the mailbox's keys, it fails with [CodeKeyChanged] and does not pin that identity.
func (c *Client) DescribeMailboxOf(ctx context.Context, owner, name string) (MailboxDescription, error) {
	return c.describeMailbox(ctx, name, &pinstore.Expected{Name: owner})
}

// describeMailbox fetches the present description of a mailbox. If owner is not nil, it fails for any other owner.
func (c *Client) describeMailbox(ctx context.Context, name string, owner *pinstore.Expected,
) (MailboxDescription, error) {
	box, err := c.mailbox(name)
	if err != nil {
		return MailboxDescription{}, err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	defer box.requireOwner(owner)()
	known, err := box.resolve(ctx, 0)
	if err != nil {
		return MailboxDescription{}, c.explainDenial(name, wire.ActionSend, err)
	}
	if known.Signer != nil {
		if err := owner.Check(known.Signer); err != nil {
			return MailboxDescription{}, pinstore.CallError(err)
		}
	}
	var policy envelope.Policy
	if known.Record != nil {
		policy = known.Record.Policy
	}
	return MailboxDescription{
		ID: known.Ref.ID, Owner: known.Owner, Own: known.Record != nil && c.self.IsSubjectOf(known.Record.Owner()),
		Lease: known.Lease, TTL: cmp.Or(known.ShortTTL, known.TTL), Policy: policy,
	}, nil
}
