package mailboxkeys

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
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

// CheckCanHandOver returns an error unless the mailbox stores its private keys in the cluster.
func (k *Keeper) CheckCanHandOver(ctx context.Context) error {
	known, err := k.resolveMailbox(ctx)
	if err != nil {
		return err
	}
	// After an interrupted attempt, the keys are sealed to the next identity key.
	ring, err := k.LoadRing(ctx, known)
	if err != nil && !errs.Is(err, errs.CodeBadSeal) {
		return err
	}
	if known.Keys != wire.KeysCluster || err == nil && keysAreLocal(known, ring) {
		return localKeysError(k.name)
	}
	return nil
}

// localKeysError returns the error for a rekey that cannot transfer a mailbox with keys=local.
func localKeysError(name string) error {
	e := errs.New(errs.CodePreconditionFailed, nil, "%s stores its private keys only on its owner's hosts", name)
	e.Hint = "Local keys cannot be transferred to a new identity key. Store them in the cluster first. On a " +
		"host that has them, run: sealmq mailbox set " + name + " keys=cluster"
	return e
}

// HandOver gives the mailbox to the identity key of next, which is the other client's keeper of the same mailbox. It
// also finishes what an earlier call has begun.
func (k *Keeper) HandOver(ctx context.Context, next *Keeper) error {
	err := k.tryHandOver(ctx, next)
	if errs.Is(err, errs.CodeKeyChanged) { // A host with the prepared key may just have transferred it.
		return k.tryHandOver(ctx, next)
	}
	return err
}

// tryHandOver makes one attempt to give the mailbox, with its keys and labels, to the identity key of next.
func (k *Keeper) tryHandOver(ctx context.Context, next *Keeper) error {
	known, err := next.box.FetchView(ctx)
	if err != nil || known.Record == nil { // The mailbox may have been created anew meanwhile.
		return err
	}
	if next.Owns(known) {
		if err := next.box.InheritLabels(ctx, known, k.host.Identity().PublicKey()); err != nil {
			return err
		}
		_, err = next.RenewSignatures(ctx, known)
		return err
	}
	own, err := k.box.FetchView(ctx)
	if err != nil || !k.Owns(own) {
		return err
	}
	// After an interrupted attempt, the keys are sealed to the next identity key.
	ring, err := k.LoadRing(ctx, own)
	if err != nil && !errs.Is(err, errs.CodeBadSeal) {
		return err
	}
	if err == nil && keysAreLocal(own, ring) {
		return localKeysError(k.name)
	}
	return next.TakeOver(ctx, known, k.host.Identity().PublicKey(), ring)
}
