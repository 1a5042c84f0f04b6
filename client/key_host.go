package client

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client/internal/identity"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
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
	c.renewer = mailboxkeys.NewRenewer(keyHost{c, &c.self}, c.log)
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

func (h keyHost) ListRecords(ctx context.Context, after string, limit int) (wire.KeyLookupReply, error) {
	return h.fetchOwnKeyRecords(ctx, after, limit)
}

func (h keyHost) RenewRecords(ctx context.Context, items []wire.KeyRecordItem) (failures []error) {
	for _, r := range h.renewDue(ctx, items) {
		if r.Err != nil {
			failures = append(failures, r.Err)
		}
	}
	return failures
}

// keptMailbox implements [mailboxkeys.Mailbox].
type keptMailbox struct{ *mailbox }

func (b keptMailbox) CachedView() *resolved                   { return b.cachedView() }
func (b keptMailbox) MarkOutdated(ref wire.MailboxRef)        { b.markOutdated(ref) }
func (b keptMailbox) NewestRecord() (*pinstore.Record, error) { return b.newestRecord() }
func (b keptMailbox) PinSelf()                                { b.repin(true) }

func (b keptMailbox) FetchView(ctx context.Context) (*resolved, error) {
	return b.resolving.Fresh(ctx, b.c.transport, b.fetchRecord)
}

func (b keptMailbox) InheritLabels(ctx context.Context, known *resolved, former [32]byte) error {
	return b.inheritLabels(ctx, known, former)
}
