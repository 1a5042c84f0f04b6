package client

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/wire"
)

// HandOver transfers this client's mailboxes to a new key of the same identity. next must be connected with the new
// key. Afterwards only the new key can open the messages in these mailboxes. HandOver returns the names of the
// transferred mailboxes. It succeeds only if a final listing shows no mailbox with the old key. After an error, call it
// again to continue.
//
// The old key signs the new key as its successor, so other clients update their pins automatically. Save this signature
// with [WriteFormer]. Earlier backups and exports can be opened only with the old key, so save that key with
// [SaveFormerKey].
//
// All the mailboxes must store their keys in the cluster (see [KeysSetting]). Otherwise HandOver fails without changing
// anything.
func (c *Client) HandOver(ctx context.Context, next *Client) (names []string, err error) {
	if err := cmp.Or(c.checkUsable(ctx), next.checkUsable(ctx)); err != nil {
		return nil, err
	}
	if c.Principal() != next.Principal() || c.identity() == nil || next.identity() == nil {
		return nil, errs.New(CodeBadRequest, nil, "both clients must have an identity and the same principal")
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	c.self.SetHeir(next.identity())
	defer c.self.SetHeir(nil)
	h := handover{from: c, to: next}
	own, done, err := h.listMailboxes(ctx)
	if err == nil {
		err = h.checkMailboxes(ctx, own)
	}
	if err != nil {
		return nil, err
	}
	if !next.self.IsFormerKey(c.identity().PublicKey()) {
		if err := h.signSuccessor(ctx); err != nil {
			return nil, err
		}
	}
	for range handOverRounds {
		for i, name := range slices.Concat(own, done) {
			if err := h.transferMailbox(ctx, name); err != nil {
				return names, err
			}
			if at, known := slices.BinarySearch(names, name); i < len(own) && !known {
				names = slices.Insert(names, at, name)
			}
		}
		// Another host with the old key may have created a mailbox meanwhile.
		own, _, err = h.listMailboxes(ctx)
		if err != nil || len(own) == 0 {
			return names, err
		}
		done = nil
		if err := h.checkMailboxes(ctx, own); err != nil {
			return names, err
		}
	}
	e := errs.New(CodePreconditionFailed, nil, "%s still belongs to the old key", own[0])
	e.Hint = "Stop the programs that create mailboxes with the old key, and try again"
	return names, e
}

// handover has the two clients of [Client.HandOver]: one with the old identity key, and one with the new key.
type handover struct{ from, to *Client }

// signSuccessor makes the old key sign the new one as its successor. A repeated rekey keeps the date of its first
// attempt.
func (h handover) signSuccessor(ctx context.Context) error {
	c, next := h.from, h.to.identity()
	if err := c.keys.CheckRekeyClock(ctx); err != nil {
		return err
	}
	if err := c.directory.CheckSoleSuccessor(ctx, next.PublicKey()); err != nil {
		return err
	}
	at, begun := c.self.FindSwitch(ctx, next.PublicKey())
	if !begun {
		at = time.Now()
	}
	if err := next.Succeed(c.identity(), at); err != nil {
		return errs.New(CodeBadRequest, err, "")
	}
	return nil
}

// handOverRounds is how often HandOver transfers the mailboxes that it finds with the old key before it gives up.
const handOverRounds = 3

// listMailboxes returns the sorted names of the principal's mailboxes that belong to the old key, and of those that
// belong to the new key. It fails if one belongs to a third key. A mailbox without a key record belongs to none.
func (h handover) listMailboxes(ctx context.Context) (own, done []string, err error) {
	c, next := h.from, h.to
	var other *Error
	by := wire.KeyLookup{By: wire.LookupPrincipal, Principal: c.Principal()}
	err = c.lookUpKeyRecords(ctx, by, func(item *wire.KeyRecordItem) {
		switch signer := signerOf(item); {
		case item.RecordVersion == 0:
		case signer != nil && next.self.IsSubjectOf(signer):
			done = append(done, item.Name)
		case signer != nil && c.self.IsSubjectOf(signer):
			own = append(own, item.Name)
		default:
			other = errs.New(CodeKeyChanged, nil, "%s belongs to a different key of this identity", item.Name)
			other.Hint = "Copy identity.key or the credentials file from the host on which the identity was rekeyed"
			if signer != nil && c.self.IsFormerKey(signer.Key) {
				other.Hint = reclaimHint
			}
		}
	})
	if err == nil && other != nil {
		err = other
	}
	slices.Sort(own)
	slices.Sort(done)
	return own, done, err
}

// checkMailboxes returns an error unless all the named mailboxes can be handed over.
func (h handover) checkMailboxes(ctx context.Context, names []string) error {
	for _, name := range names {
		box, err := h.from.mailbox(name)
		if err != nil {
			return err
		}
		if err := box.keys.CheckCanHandOver(ctx); err != nil {
			return err
		}
	}
	return nil
}

// transferMailbox gives one mailbox to the new key, and retries until ctx is done.
func (h handover) transferMailbox(ctx context.Context, name string) error {
	from, err := h.from.mailbox(name)
	if err != nil {
		return err
	}
	to, err := h.to.mailbox(name)
	if err != nil {
		return err
	}
	return h.from.retry(ctx, func(ctx context.Context) error { return from.keys.HandOver(ctx, to.keys) })
}
