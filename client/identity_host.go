package client

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client/internal/identity"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// This file connects package identity to the client.

// initIdentity gives the client the identity in its options. It must run before anything asks for that identity.
func (c *Client) initIdentity() {
	c.self.Init(identityHost{c}, identity.Config{
		Identity: c.opts.Identity, Former: c.opts.former, Pins: &c.opts.Pins.store, KeyStore: &c.opts.KeyStore.store,
		Log: c.log, FollowsAnyKey: c.opts.FollowIdentityFiles,
	})
}

// identity returns the identity that the client has at present, or nil.
func (c *Client) identity() *envelope.Identity { return c.self.Identity() }

// presentOptions returns a copy of the options with the present identity.
func (c *Client) presentOptions() *Options {
	o := c.opts
	o.Identity = c.identity()
	return &o
}

// identityHost implements [identity.Host].
type identityHost struct{ *Client }

func (h identityHost) Now() time.Time                           { return h.now() }
func (h identityHost) Warn(mailbox, format string, args ...any) { h.warn(mailbox, format, args...) }
func (h identityHost) AwaitResume()                             { h.rig.AwaitResume() }
func (h identityHost) Reconnect(reason error)                   { h.transport.Reconnect(reason) }

func (h identityHost) ToSlot(ctx context.Context, slot uint16, m, reply wire.Message) error {
	return h.callSlot(ctx, slot, m, reply)
}

func (h identityHost) FindSigningTime(ctx context.Context, key [32]byte) (time.Time, bool) {
	return h.directory.FindSigningTime(ctx, key)
}

func (h identityHost) JudgeSendingKey(ctx context.Context) (time.Time, *Error) {
	ends, refused := h.directory.CheckSendingKey(ctx, sealedFor+h.transport.Skew())
	if expired := h.directory.FindOwnExpiry(); !expired.IsZero() {
		h.warn("", "this service's signed name expired on %s, so receivers refuse its new messages until this is run "+
			"where the organisation's key is: sealmq renew NAME", expired.UTC().Format(time.DateOnly))
	}
	return ends, refused
}

func (h identityHost) ExpireMailboxViews() {
	for _, box := range h.boxes.listMailboxes() {
		if known := box.cachedView(); known != nil {
			box.markOutdated(known.Ref)
		}
	}
}

func (h identityHost) CheckMailboxKeysSoon() {
	for _, box := range h.boxes.listMailboxes() {
		box.keys.CheckSoon()
	}
}

// probeOwner is the mailbox's [identity.Probe].
func (b *mailbox) probeOwner(ctx context.Context) error {
	_, err := b.resolve(ctx, 0)
	return err
}

// noteReceiving has the next look for an outdated identity key use this mailbox, if it is the client's own.
func (b *mailbox) noteReceiving(known *resolved) {
	if b.c.self.WantsProbe() && b.keys.Owns(known) {
		b.c.self.SetNextProbe(b.probeOwner)
	}
}
