package mailboxkeys

import (
	"context"
	"errors"
	"slices"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/wire"
)

// ResumeOwnership takes the mailbox over again if a restore has given it back to a former key of this identity.
func (k *Keeper) ResumeOwnership(ctx context.Context, known *View) (*View, error) {
	if again, err := k.HadTakenOver(ctx, known); err != nil || !again {
		return known, err
	}
	if err := k.takeBack(ctx, known); err != nil {
		return nil, err
	}
	return k.box.CachedView(), nil
}

// HadTakenOver reports whether this identity took the mailbox over from the one in the key record, and a restore has
// undone that. It knows from the newest record that it has seen, from its lineage, or from keys that it has inherited.
func (k *Keeper) HadTakenOver(ctx context.Context, known *View) (bool, error) {
	id := k.host.Identity()
	if id == nil || known.Record == nil || k.Owns(known) || known.Owner != k.host.Principal() ||
		known.Record.Owner().Subject != id.Name() {
		return false, nil
	}
	if k.host.HasYielded(known.Signer.Key) { // The switch has not reached this mailbox yet, or was interrupted.
		return true, nil
	}
	if known.Version >= FirstVersion(known.Incarnation) {
		return false, nil
	}
	if known.Behind {
		return k.isSelf(known.Newest.Owner, known.Newest.Key), nil
	}
	if k.host.IsFormerKey(known.Signer.Key) {
		return true, nil
	}
	ring, _ := k.store.Look(known.Ref.ID) // keys that cannot be read prove nothing
	if known.Keys == wire.KeysCluster {
		if kept, err := k.fetchRing(ctx, known); err == nil {
			ring = kept.ring
		} else if errs.As(err).Retryable {
			return false, err
		}
	}
	inherited := func(key keystore.Key) bool { return key.Former == known.Record.Owner().Key }
	return ring != nil && slices.ContainsFunc(ring.Keys, inherited), nil
}

// takeBack takes the mailbox over from a former key of the identity, without anybody having asked for it. That replaces
// the keyring in the cluster, so it refuses while messages wait that the saved former key could still open.
func (k *Keeper) takeBack(ctx context.Context, known *View) error {
	if k.host.HasYielded(known.Signer.Key) { // If the keyring does not open, a further rekey is taking the mailbox.
		return k.takeOver(ctx, known)
	}
	before := *known
	before.reclaims, before.abandonsKeys = true, true
	if !k.host.IsFormerKey(known.Signer.Key) {
		before.SignedTTL = 0 // a node can make up an identity that was lost
	} else if known.Keys == wire.KeysCluster {
		kept, err := k.fetchRing(ctx, &before)
		if err != nil {
			return err
		}
		if kept.closed {
			var shown wire.MailboxInfo
			if err := k.askLeader(ctx, &wire.MailboxShow{Name: k.name}, &shown); err != nil {
				return err
			}
			if kept.ring.LacksAny(shown.Waiting) {
				e := NeedsFormerKey(known.Signer.Key)
				e.Hint += ". Without the key, these messages are abandoned when you take over the mailbox: sealmq " +
					"mailbox reclaim --yes"
				return e
			}
		}
	}
	return k.takeOver(ctx, &before)
}

// ReclaimMailbox publishes a key record of this identity in place of another identity's. It returns false if there is
// no reason to.
func (k *Keeper) ReclaimMailbox(ctx context.Context) (bool, error) {
	known, err := k.box.FetchView(ctx)
	if err != nil || known.Record == nil || known.Owner != k.host.Principal() {
		return false, err
	}
	if k.Owns(known) {
		_, err = k.RenewSignatures(ctx, known) // an earlier attempt may have stopped before that
		return false, err
	}
	err = k.takeOver(ctx, known)
	if !errors.Is(err, errClosedRing) || k.host.HasYielded(known.Signer.Key) {
		return true, err
	}
	before := *known
	before.abandonsKeys = true
	if err := k.takeOver(ctx, &before); err != nil {
		return true, err
	}
	if known.MayReplace {
		k.host.Warn(k.name, "no key of this identity opens the earlier keyring, which the cluster keeps. If another "+
			"file has the key, take the messages back: sealmq mailbox reclaim --yes --former-key OTHER. A service "+
			"also needs it for those that it has sent itself: sealmq service update FILE --former-key OTHER")
	}
	return true, nil
}

// takeOver makes this identity the owner of the mailbox in place of the one that the key record names. It inherits the
// private keys, so that what waits can still be opened. Every transfer of a mailbox goes through it.
func (k *Keeper) takeOver(ctx context.Context, known *View) error {
	if !known.MayReplace && !k.host.IsFormerKey(known.Signer.Key) {
		e := errs.New(errs.CodePermissionDenied, nil,
			"the mailbox owner's key has not signed this key as its successor")
		e.Hint = "Copy identity.key and identity.former, or the credentials file, from the host that has the newest " +
			"files. If they are lost, see docs/operating/service-keys.md#a-lost-identity"
		return e
	}
	if err := k.box.InheritLabels(ctx, known, known.Signer.Key); err != nil {
		return err
	}
	before := *known
	before.reclaims = true
	next, err := k.RotateIfDue(ctx, &before, envelope.PolicySealed)
	if err != nil {
		return err
	}
	if !k.Owns(next) {
		return errs.Unreachable(nil, "another client published keys for the mailbox concurrently")
	}
	// A program with the former key may have changed the labels just before the record was published.
	if err := k.box.InheritLabels(ctx, next, known.Signer.Key); err != nil {
		return err
	}
	_, err = k.RenewSignatures(ctx, next)
	return err
}

// checkStillOwner returns an error if a keyring does not open because another identity key is taking the mailbox over.
// Repairing such a keyring from a local copy would destroy the new owner's keys.
func (k *Keeper) checkStillOwner(ctx context.Context, known *View, sealed []byte) error {
	if err := k.host.CheckNotSealedToNext(ctx, known.Ref.ID, sealed); err != nil {
		return err
	}
	fresh, err := k.box.FetchView(ctx)
	if err == nil && (!k.Owns(fresh) || !k.Owns(known)) {
		return errNewIdentity()
	}
	return err
}

var (
	errKeyChanging = errors.New("the identity has a new key")
	errClosedRing  = errors.New("they are sealed to an identity key that this client does not have")
)

func errNewIdentity() error { return errs.Unreachable(errKeyChanging, "") }

const interruptedRekeyHint = "If sealmq id rekey was interrupted, run it again with the newest copy of the " +
	"credentials file or the identity's directory, which has the next key"

// LastResortHint is for a rekey whose credentials lack a key that is in use.
const LastResortHint = "Only if no copy with that key works any more, replace all keys: sealmq service update FILE " +
	"--stolen"

// closedRingError returns the error of a transfer that would have to abandon the mailbox's keyring.
func (k *Keeper) closedRingError() error {
	e := errs.New(errs.CodeBadSeal, errClosedRing, "cannot decrypt the mailbox keys that are stored in the cluster")
	e.Hint = interruptedRekeyHint + ". " + LastResortHint
	return e
}

// openInheritedRing opens the keyring of a mailbox that the client is taking over, or returns nil. After an interrupted
// rekey, it is sealed to a later key than the one in the record. Of a keyring that any other key opens, only the
// private keys count, because a thief of an old key must not choose the owner's settings.
func (k *Keeper) openInheritedRing(known *View, sealed []byte, local *keystore.Ring) (*keystore.Ring, error) {
	owner := known.Record.Owner().Key
	ring, opener, err := k.host.OpenFormerRing(owner, known.Ref.ID, sealed, local, k.cached.Load())
	if ring == nil || opener == owner || k.host.Follows(opener, owner) {
		return ring, err
	}
	return &keystore.Ring{Mailbox: ring.Mailbox, Name: ring.Name, Keys: ring.Keys}, nil
}

// markInherited marks the keys of the identity that this client replaces, so that they open what was sealed to that
// identity and are not published again.
func (v *View) markInherited(k *keystore.Ring) *keystore.Ring {
	if v.reclaims && v.Record != nil {
		return k.FormerlyOf(v.Record)
	}
	return k
}

// NeedsFormerKey returns the error for messages that only a former key can open.
func NeedsFormerKey(key [32]byte) *errs.Error {
	e := errs.New(errs.CodeNoKey, nil, "some messages require a former key of this identity, %s",
		envelope.Fingerprint(key))
	e.Hint = "The rekey has saved the key as " + credentials.FormerKey(key) + ". Copy that file to the " +
		"identity's directory, or pass it with --former-key"
	return e
}
