package client

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// KeysUntil returns the expiry time of a mailbox's published keys. After that time, sends to the mailbox fail until its
// owner renews them. away reports that the keys expire within 10 days.
func (c *Client) KeysUntil(ctx context.Context, mailbox string) (until time.Time, away bool, err error) {
	s, err := c.PublishedKeys(ctx, mailbox)
	return s.Until, s.Away, err
}

// PublishedKeys describes the published keys of a mailbox. It is zero if there are none.
type PublishedKeys struct {
	From, Until time.Time // the period in which the keys are valid
	// Away reports that the keys expire within 10 days; see [Client.KeysUntil].
	Away bool
	// Misdated reports that a wrong clock has put From in the future. Sends can fail until the owner receives from the
	// mailbox on a host with a correct clock, which replaces the keys.
	Misdated bool
	// ExtensionUnsigned reports that [KeysLastSetting] has no effect, because a lost identity has signed it.
	ExtensionUnsigned bool
}

// PublishedKeys returns the status of a mailbox's published keys. It is for diagnosis, and does not check the pins.
func (c *Client) PublishedKeys(ctx context.Context, mailbox string) (PublishedKeys, error) {
	reply, record, err := c.fetchUnpinnedRecord(ctx, mailbox)
	if record == nil {
		return PublishedKeys{}, err
	}
	owner := pinstore.NewClaim(record.Owner().Subject, record.Owner().Key, "", reply.Lineage())
	known := resolved{Ref: wire.MailboxRef{ID: reply.ID}, Record: record, Signer: &owner}
	known.LearnExtension(reply.Extension())
	now := c.keys.ReadClocks(reply.TimeMillis, reply.HeldMillis())
	return PublishedKeys{
		From: record.Signed(), Until: record.UsableUntil(), Away: record.UsableUntil().Sub(now.Local) <= keysEndSoon,
		Misdated:          record.Signed().Sub(now.Cluster) > envelope.ClockSkew,
		ExtensionUnsigned: reply.Extension() != nil && !known.Extends,
	}, nil
}

// RenewKeys renews the keys of all mailboxes that match a wildcard pattern and belong to this client's principal. It
// renews only keys that are due, and creates keys for mailboxes that have none. There is one result per mailbox,
// whether or not its keys were due. A non-nil err means that the results are incomplete.
//
// Receiving with a pattern does the same in the background, at the start and then every hour. Call RenewKeys in a
// short-lived program that may exit before the background renewal finishes. Sends to a mailbox fail if its keys have
// not been renewed for as long as its setting keys-last says.
func (c *Client) RenewKeys(ctx context.Context, pattern string) (results []Result, err error) {
	if err := c.awaitFirstNode(ctx); err != nil {
		return nil, err
	}
	if err := c.checkPattern(pattern); err != nil {
		return nil, err
	}
	c.self.CheckWatchedKey(ctx) // An idle service without mailboxes thus learns of an outdated key too.
	c.renewer.BeginVisit(pattern)
	err = c.renewer.RenewPattern(ctx, pattern, func(name string, err error) {
		results = append(results, Result{Name: name, Err: err})
	})
	return results, err
}

// renewReturnMailboxes keeps the client's own mailboxes open that a message names for its reply and its receipt. o may
// be nil.
func (c *Client) renewReturnMailboxes(ctx context.Context, o *sendOptions) {
	renew := func(name string) {
		if box, err := c.mailbox(name); err == nil {
			box.keys.RenewInPassing(ctx)
		}
	}
	if o != nil && o.replyTo != "" && o.replyKey == nil && c.renewer.IsDue(ctx, o.replyTo) {
		renew(o.replyTo)
	}
	if o != nil && o.receipt != nil {
		renew(o.receipt.mailbox)
	}
}
