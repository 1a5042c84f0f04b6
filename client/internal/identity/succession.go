package identity

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/names"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// A running client gets a new identity key from a replaced file, or has it already as the prepared key of its
// credentials. It switches to a prepared key once that key has signed or sealed something, or the organisation has
// signed it. A node can therefore delay a switch, but cannot cause one.

// HasSwitched reports whether the key has changed since the client started.
func (h *Holder) HasSwitched() bool { return h.present.Load() != nil }

// ExpectsSwitch reports whether the client has a prepared key, or takes whatever key its file gets.
func (h *Holder) ExpectsSwitch() bool { return h.prepared.Load() != nil || h.config.FollowsAnyKey }

// IsPreparedKey reports whether the client would switch to a key.
func (h *Holder) IsPreparedKey(key [32]byte) bool {
	next := h.prepared.Load()
	return next != nil && next.PublicKey() == key
}

// SetHeirs names the keys through which the client is transferring its mailboxes. nil ends the transfer.
func (h *Holder) SetHeirs(later []*envelope.Identity) { h.heirs.Store(&later) }

// switchIdentityLocked makes the client continue with another key. Subscriptions read the keys of their mailboxes again
// when they reconnect.
func (h *Holder) switchIdentityLocked(id *envelope.Identity) {
	h.present.Store(id)
	h.prepared.Store(nil)
	h.config.KeyStore.PassTo(id, h.config.Former.OpenerFor(id))
	h.host.ExpireMailboxViews()
	h.host.Reconnect(errors.New("the identity has a new key"))
	h.config.Log.Info("the identity has a new key, and the client uses it", "fingerprint", id.Fingerprint())
}

// switchToPrepared puts the prepared key into use, unless the client has dropped it. at is the time of the switch.
func (h *Holder) switchToPrepared(key [32]byte, at time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	former, next := h.Identity(), h.prepared.Load()
	if next == nil || next.PublicKey() != key {
		return
	}
	if err := next.Succeed(former, at); err != nil {
		h.host.Warn("", "cannot use the prepared identity key: %w", err)
		return
	}
	h.config.Former.Add(former)
	h.yielded.Store(former)
	h.switchIdentityLocked(next)
	select {
	case h.switched <- struct{}{}:
	default:
	}
}

// FollowClaim switches to the prepared key if a claim shows that it has succeeded the present one.
func (h *Holder) FollowClaim(claim *pinstore.Claim) {
	if h.prepared.Load() == nil {
		return
	}
	if own, found := claim.AsFormer(h.Identity().PublicKey()); found {
		h.switchToPrepared(claim.Key, own.Replaced)
	}
}

// LookForSwitch asks the cluster whether the prepared key is in use, unless the client has done so within fresh.
func (h *Holder) LookForSwitch(ctx context.Context, fresh time.Duration) {
	next := h.prepared.Load()
	if next == nil || h.host.Now().Sub(time.Unix(0, h.lookedAt.Load())).Abs() < fresh {
		return
	}
	if at, found := h.FindSwitch(ctx, h.Identity().PublicKey(), next.PublicKey()); found {
		h.switchToPrepared(next.PublicKey(), at)
	}
	if h.host.Principal() != "" { // Otherwise no node has answered yet.
		h.lookedAt.Store(h.host.Now().UnixNano())
	}
}

// FindSwitch returns when one key of the client's name has succeeded another, as far as it can find that out now.
func (h *Holder) FindSwitch(ctx context.Context, former, next [32]byte) (at time.Time, found bool) {
	asking, stop := context.WithTimeout(ctx, names.LookupTimeout)
	defer stop()
	var page wire.KeyLookupReply
	var shown wire.ResolveReply
	lookup := &wire.KeyLookup{By: wire.LookupIdentityKey, IdentityKey: next, Limit: 1}
	if h.host.ToSlot(asking, 0, lookup, &page) == nil && len(page.Items) > 0 &&
		h.host.ToSlot(asking, wire.SlotOf(page.Items[0].Name), &wire.Resolve{Name: page.Items[0].Name}, &shown) == nil {
		claim := pinstore.NewClaim(h.Name(), next, "", shown.Lineage())
		if own, found := claim.AsFormer(former); found {
			return own.Replaced, true
		}
	}
	return h.host.FindSigningTime(ctx, next)
}

// CheckNotSealedToNext returns an error if a rekey that is under way has sealed a keyring to the next key.
func (h *Holder) CheckNotSealedToNext(ctx context.Context, mailbox [16]byte, sealed []byte) error {
	opens := func(id *envelope.Identity) bool {
		if id == nil {
			return false
		}
		opened, err := id.OpenKeyring(mailbox, sealed)
		clear(opened)
		return err == nil
	}
	if heirs := h.heirs.Load(); heirs != nil && slices.ContainsFunc(*heirs, opens) {
		return errs.New(errs.CodeBadSeal, nil, "the mailbox's keys are sealed to the next identity key")
	}
	if next := h.prepared.Load(); opens(next) {
		at, found := h.FindSwitch(ctx, h.Identity().PublicKey(), next.PublicKey())
		if !found { // This is the first mailbox.
			at = h.host.Now()
		}
		h.switchToPrepared(next.PublicKey(), at)
	}
	if opens(h.Identity()) {
		return errs.Unreachable(nil, "the identity has a new key")
	}
	return nil
}

// HasYielded reports whether the client has switched from a key to its prepared successor.
func (h *Holder) HasYielded(key [32]byte) bool {
	former := h.yielded.Load()
	return former != nil && former.PublicKey() == key
}
