package client

import (
	"context"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/identity"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/internal/rig"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/wire"
)

// This file connects package mailboxkeys to the client.

// resolved holds what was known about a mailbox at one time.
type resolved = mailboxkeys.View

// initKeys creates the parts of the client that manage mailbox keys. It must run before the client uses a mailbox.
func (c *Client) initKeys() {
	c.keys = mailboxkeys.NewOwner(keyHost{c, &c.self}, c.transport, &c.opts.KeyStore.store, c.log)
	c.renewer = mailboxkeys.NewRenewer(c.keys, keyHost{c, &c.self})
}

// keyHost implements [mailboxkeys.Host] and [mailboxkeys.RenewerHost].
type keyHost struct {
	*Client
	*identity.Holder
}

func (h keyHost) CheckMayOwn() error                       { return h.checkMayOwn() }
func (h keyHost) Now() time.Time                           { return h.now() }
func (h keyHost) Warn(mailbox, format string, args ...any) { h.warn(mailbox, format, args...) }

func (h keyHost) Schedule(check func(context.Context) bool) {
	stop := h.rig.Watch(rig.Clients, check)
	context.AfterFunc(h.ctx, stop)
	h.transport.Go(func() {
		for beat.Sleep(h.ctx, mailboxkeys.CheckEvery) == nil {
			check(h.ctx)
		}
	})
}

func (h keyHost) ListRecords(ctx context.Context, after string, limit int) (page wire.KeyLookupReply, err error) {
	ctx, cancel := context.WithTimeout(ctx, pace.DefaultTimeout)
	defer cancel()
	m := &wire.KeyLookup{By: wire.LookupPrincipal, Principal: h.Principal(), After: after, Limit: uint32(limit)}
	err = h.retry(ctx, func(ctx context.Context) error {
		conn, err := h.transport.AnyNode(ctx)
		if err != nil {
			return err
		}
		return conn.RoundTrip(ctx, m, &page)
	})
	return page, err
}

func (h keyHost) RenewMailbox(ctx context.Context, name string) error {
	if ctx.Err() != nil {
		return errs.Ended(context.Cause(ctx), nil, false)
	}
	ctx, cancel := context.WithTimeout(ctx, pace.DefaultTimeout)
	defer cancel()
	box, err := h.mailbox(name)
	if err != nil {
		return err
	}
	box.keys.CheckSoon()
	r, err := box.reader(ctx)
	if err == nil && mailboxkeys.IsAging(r.known.Record, r.known.Clocks.Earliest()) {
		e := errs.New(CodeNoKey, nil, "the mailbox's keys are due for renewal, but this host could not renew them")
		e.Hint = fmt.Sprintf("See the client's log for the cause. Sends to the mailbox will fail from %s",
			r.known.Record.UsableUntil().Format(time.DateOnly))
		return e
	}
	return err
}

// keptMailbox implements [mailboxkeys.Mailbox].
type keptMailbox struct{ *mailbox }

func (b keptMailbox) CachedView() *resolved                   { return b.cachedView() }
func (b keptMailbox) MarkOutdated(ref wire.MailboxRef)        { b.markOutdated(ref) }
func (b keptMailbox) NewestRecord() (*pinstore.Record, error) { return b.newestRecord() }
func (b keptMailbox) NoteCachedKeys()                         { b.c.boxes.weighMailbox(b.mailbox) }
func (b keptMailbox) PinSelf()                                { b.repin(true) }

func (b keptMailbox) FetchView(ctx context.Context) (*resolved, error) {
	return b.resolving.Fresh(ctx, b.c.transport, b.fetchRecord)
}

func (b keptMailbox) InheritLabels(ctx context.Context, known *resolved, former [32]byte) error {
	return b.inheritLabels(ctx, known, former)
}
