package mailboxkeys

import (
	"context"
	"errors"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/wire"
)

// In a rekey, a client with the old identity key hands its mailboxes over to a client with the next key.

// rekeyClocksWithin is how far the local clock may be from the nodes' when it dates a new identity key.
const rekeyClocksWithin = time.Hour

// CheckRekeyClock returns an error if the local clock must not date a new identity key. That date cannot be corrected.
// An early one would close mail that the old key has sent, and a late one would keep the old key valid.
func (o *Owner) CheckRekeyClock(ctx context.Context) error {
	t, err := o.AskClocks(ctx, 0)
	if err != nil {
		return err
	}
	if apart := t.Local.Sub(t.Cluster).Abs(); apart > rekeyClocksWithin {
		e := errs.New(errs.CodeClockSkew, nil, "the local and cluster clocks differ by %v", apart.Round(time.Minute))
		e.Hint = "Correct the clock that is wrong, and try again"
		return e
	}
	return nil
}

// CheckCanHandOver returns an error unless the client's own mailbox stores its private keys in the cluster. opens is
// false if an interrupted attempt has sealed them to another identity key.
func (k *Keeper) CheckCanHandOver(ctx context.Context) (opens bool, err error) {
	if k.isSealedInClusterOnly(ctx) {
		return true, nil
	}
	known, err := k.resolveMailbox(ctx)
	if err == nil && k.Owns(known) {
		var ring *keystore.Ring
		ring, err = k.LoadRing(ctx, known)
		if err == nil && (known.Keys != wire.KeysCluster || keysAreLocal(known, ring)) {
			return false, localKeysError(k.name)
		}
		opens = err == nil
	}
	// A host with the prepared key may just have transferred the mailbox.
	if errs.Is(err, errs.CodeBadSeal) || errs.Is(err, errs.CodeKeyChanged) || errors.Is(err, errKeyChanging) {
		return false, nil
	}
	return opens, err
}

// isSealedInClusterOnly reports whether the only keyring is the cluster's, and opens with the present identity key.
// That is the usual case, and saves expanding the private keys.
func (k *Keeper) isSealedInClusterOnly(ctx context.Context) bool {
	var shown wire.ResolveReply
	if k.askLeader(ctx, &wire.Resolve{Name: k.name}, &shown) != nil || shown.Keys() != wire.KeysCluster {
		return false
	}
	if local, err := k.store.Look(shown.ID); local != nil || err != nil {
		return false
	}
	var stored wire.KeyringReply
	ref := wire.MailboxRef{Slot: wire.SlotOf(k.name), ID: shown.ID}
	if k.askLeader(ctx, &wire.KeyringGet{Mailbox: ref}, &stored) != nil {
		return false
	}
	opened, err := k.host.Identity().OpenKeyring(shown.ID, stored.Keyring)
	clear(opened)
	return err == nil
}

// CheckCanInherit returns an error unless the client can take the mailbox over with its private keys.
func (k *Keeper) CheckCanInherit(ctx context.Context) error {
	known, err := k.resolveMailbox(ctx)
	if err != nil || known.Record == nil || k.Owns(known) {
		return err
	}
	if known.Keys != wire.KeysCluster {
		return localKeysError(k.name)
	}
	before := *known
	before.reclaims = true
	kept, err := k.fetchRing(ctx, &before)
	if err == nil && kept.staysLocal {
		return localKeysError(k.name)
	}
	return err
}

// localKeysError returns the error for a rekey that cannot transfer a mailbox with keys=local.
func localKeysError(name string) error {
	e := errs.New(errs.CodePreconditionFailed, nil, "%s stores its private keys only on its owner's hosts", name)
	e.Hint = "Local keys cannot be transferred to a new identity key. Store them in the cluster first. On a " +
		"host that has them, run: sealmq mailbox set " + name + " keys=cluster"
	return e
}

// Inherit takes the mailbox over from a former key of the identity, with its keys and labels. It also finishes what an
// earlier call has begun. predecessor is the key that the client's has succeeded.
func (k *Keeper) Inherit(ctx context.Context, predecessor [32]byte) error {
	known, err := k.box.FetchView(ctx)
	switch {
	case err != nil || known.Record == nil: // The mailbox may have been created anew meanwhile.
		return err
	case k.Owns(known):
		if err := k.box.InheritLabels(ctx, known, predecessor); err != nil {
			return err
		}
		_, err = k.RenewSignatures(ctx, known)
		return err
	case !k.host.IsFormerKey(known.Signer.Key): // The caller's next listing reports it, unless it has another owner.
		return nil
	case known.Keys != wire.KeysCluster:
		return localKeysError(k.name)
	}
	return k.takeOver(ctx, known)
}

// ContinueSwitch takes the mailbox over if it still has the key from which the client has switched. It leaves
// keys=local to the hosts that receive, because this one may lack the keys.
func (k *Keeper) ContinueSwitch(ctx context.Context) error {
	known, err := k.box.FetchView(ctx)
	if err != nil || known.Record == nil || known.Keys != wire.KeysCluster || !k.host.HasYielded(known.Signer.Key) {
		return err
	}
	_, err = k.ResumeOwnership(ctx, known)
	return err
}
