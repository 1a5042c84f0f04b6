package client

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// MailboxCheck is what a client would meet if it used a mailbox. See [Client.CheckMailboxes].
type MailboxCheck struct {
	Name string
	Err  error // why the check is incomplete

	// Troubles has the [wire.SendTroubles] that the nodes report, such as a pause or a quota.
	Troubles wire.Troubles
	// Send is why this client could not seal a message, unless Unsigned is the reason. It can be the key record, the
	// pins or the clock.
	Send error
	// Unsigned is why senders refuse the mailbox, and why topics skip it.
	Unsigned error
	// OtherKey is the owner's name if Unsigned says that the organisation has signed another key for it.
	OtherKey string
	// UnsignedKey is the fingerprint of the owner's key if the organisation has signed only its predecessor. Senders
	// accept such a key, although a thief of the predecessor may have made it.
	UnsignedKey string
	// SignatureEnds is when the owner's signed name or title expires, if that is soon.
	SignatureEnds time.Time

	// Receive is why this host cannot open new messages, and Undone describes the security choices in the keyring
	// that the cluster contradicts. Only the owner gets these two.
	Receive error
	Undone  []string
}

// CheckMailboxes takes every step of a send up to the sealing, and returns a result for each name. It sends, pins and
// changes nothing. The send or the stat permission is enough.
//
// An operator's certificate names no organisation, so an operator passes the key whose signatures count. A service
// passes zero.
func (c *Client) CheckMailboxes(ctx context.Context, organisation [32]byte, names ...string) ([]MailboxCheck, error) {
	if err := c.checkUsable(ctx); err != nil {
		return nil, err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	dry, err := c.newDryRun()
	if err != nil {
		return nil, err
	}
	all := make([]MailboxCheck, len(names))
	checks := make([]*MailboxCheck, len(names))
	for i, name := range names {
		all[i].Name = name
		checks[i] = &all[i]
	}
	dry.organisation = organisation
	pace.SeveralAtOnce(checks, func(m *MailboxCheck) { m.Err = dry.checkMailbox(ctx, m) })
	return all, nil
}

// CheckName returns the error with which receivers refuse this client's messages. Otherwise it returns when the
// client's signed name expires, if that is soon.
func (c *Client) CheckName(ctx context.Context) (ends time.Time, err error) {
	if err := c.checkUsable(ctx); err != nil || c.identity() == nil {
		return ends, err
	}
	if err := c.transport.RequireOrganisation(ctx); err != nil {
		return ends, err
	}
	ends, refused := newDirectory(c).CheckOwnName(ctx)
	if refused != nil {
		return ends, refused
	}
	return ends, nil
}

// Destinations returns up to 1,024 of the mailboxes to which the client may send. Those that it owns or has pinned come
// first. more reports whether there are others.
func (c *Client) Destinations(ctx context.Context) (names []string, more bool, err error) {
	if err := c.checkUsable(ctx); err != nil {
		return nil, false, err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	var page wire.MailboxListReply
	err = c.retry(ctx, func(ctx context.Context) (err error) {
		page, err = fetchTopicPage(ctx, c.transport, ">", "")
		return err
	})
	var unused []string
	for _, item := range page.Items {
		if pinned, _ := c.opts.Pins.store.OwnerOf(item.Name); pinned != "" || item.Owner == c.Principal() {
			names = append(names, item.Name)
		} else {
			unused = append(unused, item.Name)
		}
	}
	return slices.Concat(names, unused), page.Next != "", err
}

// dryRun is a client that shares the connections of another one. It has a copy of its pins, and remembers nothing else.
type dryRun struct {
	*Client
	organisation [32]byte // counts in place of the client's own, unless it is zero
}

// newDryRun returns a client for checks that must leave no trace. It shares the connections, and has a copy of the
// pins.
func (c *Client) newDryRun() (dry dryRun, err error) {
	opts := *c.presentOptions()
	opts.Pins, opts.OnEvent = NewPins(), nil
	standsIn := opts.Identity == nil || strings.Contains(c.Principal(), "/")
	if standsIn {
		opts.KnownOnly = false
		opts.Identity, err = envelope.NewIdentity("sealmq-dry-run")
	} else {
		err = c.opts.Pins.store.CopyTo(&opts.Pins.store)
	}
	if err != nil {
		return dry, pinstore.CallError(err)
	}
	dry.Client = &Client{
		link: c.link, opts: opts, log: slog.New(slog.DiscardHandler), transport: c.transport, ctx: c.ctx, rig: c.rig,
		boxes: newMailboxCache(), standsIn: standsIn,
	}
	dry.initIdentity()
	dry.directory = newDirectory(dry.Client)
	dry.initKeys()
	return dry, nil
}

// checkMailbox fills in what would stop a send to the mailbox m.Name and, for its owner, a receive. It sends no
// message, and returns an error if the check is incomplete.
func (d dryRun) checkMailbox(ctx context.Context, m *MailboxCheck) error {
	box, err := d.mailbox(m.Name)
	if err != nil {
		return err
	}
	reply, record, err := d.fetchUnpinnedRecord(ctx, m.Name)
	if err != nil && !errs.Is(err, CodeBadSeal) {
		return err
	}
	_, m.Send = box.openSession(ctx)
	if m.Send != nil && errs.As(m.Send).Retryable {
		_, m.Send = box.openSession(ctx) // The leader may have changed.
	}
	if ctx.Err() != nil {
		m.Send = nil
		return errs.Ended(context.Cause(ctx), nil, false)
	}
	if errors.Is(m.Send, pinstore.ErrUnsigned) {
		m.Unsigned, m.Send = m.Send, nil
	}
	m.Troubles, err = d.askSendTroubles(ctx, m.Name)
	if record == nil {
		return err
	}
	if known := box.cachedView(); known.HasKeys() && box.keys.Owns(known) {
		m.Undone, m.Receive = box.keys.CheckKeyring(ctx, known)
	}
	owner := pinstore.NewClaim(record.Owner().Subject, record.Owner().Key, reply.Owner, reply.Lineage())
	return cmp.Or(d.checkSignatures(ctx, &owner, m), err)
}

// askSendTroubles returns what stops sends to a mailbox according to the nodes.
func (c *Client) askSendTroubles(ctx context.Context, name string) (wire.Troubles, error) {
	m, reply := &wire.MailboxExplain{Name: name}, new(Condition)
	m.SetForSender()
	err := c.callSlot(ctx, wire.SlotOf(name), m, reply)
	return reply.Troubles & wire.SendTroubles, err
}

// checkSignatures judges an owner as a publisher does, even if it is the client itself.
func (d dryRun) checkSignatures(ctx context.Context, owner *pinstore.Claim, m *MailboxCheck) error {
	check, err := d.directory.NewTitleCheck(owner, m.Name, d.organisation)
	if err != nil {
		return err
	}
	if check == nil {
		return nil
	}
	found, refused := check.Run(ctx)
	if signed := found.Name.Signed; signed != nil && signed.Key != owner.Key {
		m.UnsignedKey = envelope.Fingerprint(owner.Key)
	}
	switch {
	case refused == nil:
		m.SignatureEnds = found.EndingAt(d.now())
	case !errors.Is(refused, pinstore.ErrUnsigned):
		return refused
	case found.Name.Other:
		m.Unsigned, m.OtherKey = refused, owner.Name
	default:
		m.Unsigned = refused
	}
	return nil
}
