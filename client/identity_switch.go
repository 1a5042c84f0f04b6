package client

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/names"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

// A running client gets a new identity key from a replaced file, or has it already as the prepared key of its
// credentials. It switches to a prepared key once that key has signed or sealed something, or the organisation has
// signed it. A node can therefore delay a switch, but cannot cause one.

// succession holds the identity keys of a running client.
type succession struct {
	mu       sync.Mutex                        // held while the keys change, and never during a request
	present  atomic.Pointer[envelope.Identity] // replaces Options.Identity
	prepared atomic.Pointer[envelope.Identity]
	yielded  atomic.Pointer[envelope.Identity] // the key that has given way to a prepared one
	heir     atomic.Pointer[envelope.Identity] // the key that HandOver transfers the mailboxes to
	lookedAt atomic.Int64                      // when lookForSwitch last finished, in Unix nanoseconds
}

// identity returns the identity that the client has at present, or nil.
func (c *Client) identity() *envelope.Identity {
	if id := c.succession.present.Load(); id != nil {
		return id
	}
	return c.opts.Identity
}

// presentOptions returns a copy of the options with the present identity.
func (c *Client) presentOptions() *Options {
	o := c.opts
	o.Identity = c.identity()
	return &o
}

// switchIdentityLocked makes the client continue with another key. Subscriptions read the keys of their mailboxes again
// when they reconnect.
func (c *Client) switchIdentityLocked(id *envelope.Identity) {
	c.succession.present.Store(id)
	c.succession.prepared.Store(nil)
	c.opts.KeyStore.store.PassTo(id, c.presentOptions().openAnyFormer)
	for _, box := range c.listKnownMailboxes() {
		if known := box.cachedView(); known != nil {
			box.markOutdated(known.Ref)
		}
	}
	c.transport.Reconnect(errors.New("the identity has a new key"))
	c.log.Info("the identity has a new key, and the client uses it", "fingerprint", id.Fingerprint())
}

func (c *Client) listKnownMailboxes() []*mailbox {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Values(c.boxes))
}

// switchToPrepared puts the prepared key into use, unless the client has dropped it. at is the time of the switch.
func (c *Client) switchToPrepared(key [32]byte, at time.Time) {
	c.succession.mu.Lock()
	defer c.succession.mu.Unlock()
	former, next := c.identity(), c.succession.prepared.Load()
	if next == nil || next.PublicKey() != key {
		return
	}
	if err := next.Succeed(former, at); err != nil {
		c.warn("", "cannot use the prepared identity key: %w", err)
		return
	}
	c.opts.former.read.Store(former.PublicKey(), former)
	c.succession.yielded.Store(former)
	c.switchIdentityLocked(next)
}

// followClaim switches to the prepared key if a claim shows that it has succeeded the present one.
func (c *Client) followClaim(claim *pinstore.Claim) {
	if c.succession.prepared.Load() == nil {
		return
	}
	if own, found := claim.AsFormer(c.identity().PublicKey()); found {
		c.switchToPrepared(claim.Key, own.Replaced)
	}
}

// lookForSwitch asks the cluster whether the prepared key is in use, unless the client has done so within fresh.
func (c *Client) lookForSwitch(ctx context.Context, fresh time.Duration) {
	next := c.succession.prepared.Load()
	if next == nil || c.now().Sub(time.Unix(0, c.succession.lookedAt.Load())).Abs() < fresh {
		return
	}
	if at, found := c.findSwitch(ctx, next.PublicKey()); found {
		c.switchToPrepared(next.PublicKey(), at)
	}
	if c.Principal() != "" { // Otherwise no node has answered yet.
		c.succession.lookedAt.Store(c.now().UnixNano())
	}
}

// findSwitch returns when a key has succeeded the client's, as far as it can find that out now.
func (c *Client) findSwitch(ctx context.Context, next [32]byte) (at time.Time, found bool) {
	asking, stop := context.WithTimeout(ctx, names.LookupTimeout)
	defer stop()
	var page wire.KeyLookupReply
	var shown wire.ResolveReply
	lookup := &wire.KeyLookup{By: wire.LookupIdentityKey, IdentityKey: next, Limit: 1}
	if c.callSlot(asking, 0, lookup, &page) == nil && len(page.Items) > 0 &&
		c.callSlot(asking, wire.SlotOf(page.Items[0].Name), &wire.Resolve{Name: page.Items[0].Name}, &shown) == nil {
		claim := pinstore.NewClaim(c.name(), next, "", shown.Lineage())
		if own, found := claim.AsFormer(c.identity().PublicKey()); found {
			return own.Replaced, true
		}
	}
	return c.directory.FindSigningTime(ctx, next)
}

// checkNotSealedToNext returns an error if a rekey that is under way has sealed a keyring to the next key.
func (c *Client) checkNotSealedToNext(ctx context.Context, mailbox [16]byte, sealed []byte) error {
	opens := func(id *envelope.Identity) bool {
		if id == nil {
			return false
		}
		opened, err := id.OpenKeyring(mailbox, sealed)
		clear(opened)
		return err == nil
	}
	if opens(c.succession.heir.Load()) {
		return errs.New(CodeBadSeal, nil, "the mailbox's keys are sealed to the next identity key")
	}
	if next := c.succession.prepared.Load(); opens(next) {
		at, found := c.findSwitch(ctx, next.PublicKey())
		if !found { // This is the first mailbox.
			at = c.now()
		}
		c.switchToPrepared(next.PublicKey(), at)
	}
	if opens(c.identity()) {
		return errs.Unreachable(nil, "the identity has a new key")
	}
	return nil
}

// hasYielded reports whether the client has switched from a key to its prepared successor.
func (c *Client) hasYielded(key [32]byte) bool {
	former := c.succession.yielded.Load()
	return former != nil && former.PublicKey() == key
}

// forUpload returns the mailbox through which an upload is sent. Receivers take only pieces that one key has sealed,
// so a client that expects a new key gives its uploads sessions that outlast the switch.
func (b *mailbox) forUpload(self *envelope.Identity) *mailbox {
	if b.c.succession.prepared.Load() == nil && !b.c.opts.FollowIdentityFiles {
		return b
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.uploads == nil || b.uploads.sendsAs != self {
		b.uploads = newMailbox(b.c, b.name)
		b.uploads.sendsAs, b.uploads.known = self, b.known
	}
	return b.uploads
}

// chooseSender returns the identity that signs the next session. A former key signs none that outlasts its overlap.
func (b *mailbox) chooseSender() *envelope.Identity {
	if b.sendsAs != nil {
		self := b.c.ownClaim()
		former, found := self.AsFormer(b.sendsAs.PublicKey())
		if found && b.c.now().Add(b.c.opts.SessionFor).Before(former.Replaced.Add(org.Overlap/2)) {
			return b.sendsAs
		}
	}
	return b.c.identity()
}
