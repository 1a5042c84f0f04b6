package client

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/identity"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/envelope"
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
// All the mailboxes must store their keys in the cluster (see [KeysSetting]), sealed to a key that one of the clients
// has. Otherwise HandOver fails without changing anything.
func (c *Client) HandOver(ctx context.Context, next *Client) (names []string, err error) {
	return c.HandOverWith(ctx, next, HandOverOptions{})
}

// HandOverOptions configures [Client.HandOverWith].
type HandOverOptions struct {
	RekeyOptions
	// Via has keys that may have succeeded the old one already, the oldest first. The new key succeeds the last of
	// them, so that no key gets two successors, and also takes their mailboxes.
	Via []*envelope.Identity
	// Begin, if set, is called after all checks and before the first change. It is the time to save the new key.
	Begin func() error
}

// HandOverWith is [Client.HandOver] with options.
func (c *Client) HandOverWith(ctx context.Context, next *Client, o HandOverOptions) (names []string, err error) {
	if err := cmp.Or(c.checkUsable(ctx), next.checkUsable(ctx)); err != nil {
		return nil, err
	}
	if c.Principal() != next.Principal() || c.identity() == nil || next.identity() == nil ||
		slices.Contains(o.Via, nil) {
		return nil, errs.New(CodeBadRequest, nil, "both clients must have an identity and the same principal")
	}
	h := handover{HandOverOptions: o, from: c, to: next}
	h.keys = slices.Concat([]*envelope.Identity{c.identity()}, o.Via, []*envelope.Identity{next.identity()})
	for _, former := range h.keys[:len(h.keys)-1] {
		next.opts.former.Add(former)
	}
	c.self.SetHeirs(h.keys[1:])
	defer c.self.SetHeirs(nil)
	left, done, err := h.findMailboxes(ctx, h.listOwners)
	if err != nil {
		return nil, err
	}
	if err := h.signSuccessors(ctx); err != nil {
		return nil, err
	}
	if o.Begin != nil {
		if err := o.Begin(); err != nil {
			return nil, err
		}
	}
	return h.transferAll(ctx, left, done)
}

// handover is one run of [Client.HandOverWith], with one client for the old identity key and one for the new key.
type handover struct {
	HandOverOptions
	from, to *Client
	keys     []*envelope.Identity // the old one, those of Via, and the new one
}

// signSuccessors makes each key sign the next one as its successor, unless that is done.
func (h handover) signSuccessors(ctx context.Context) error {
	c, next := h.from, h.to.identity()
	if h.to.self.IsFormerKey(h.keys[len(h.keys)-2].PublicKey()) {
		return nil
	}
	ctx, stop := h.limitStep(ctx)
	defer stop()
	if err := c.keys.CheckRekeyClock(ctx); err != nil {
		return err
	}
	var later [][32]byte
	for _, id := range h.keys[1:] {
		later = append(later, id.PublicKey())
	}
	if err := c.directory.CheckSoleSuccessor(ctx, later...); err != nil {
		return err
	}
	now := time.Now() // Receivers take the steps of one minute for one rekey.
	for i, former := range h.keys[:len(later)] {
		// A repeated rekey keeps the dates of its first attempt.
		at, begun := c.self.FindSwitch(ctx, former.PublicKey(), later[i])
		if !begun && later[i] != next.PublicKey() {
			at, begun = c.self.FindSwitch(ctx, former.PublicKey(), next.PublicKey())
		}
		if !begun {
			at = now
		}
		if err := h.keys[i+1].Succeed(former, at); err != nil {
			return errs.New(CodeBadRequest, err, "")
		}
	}
	return nil
}

// handOverRounds is how often HandOver transfers the mailboxes that it finds with the old key before it gives up. A
// round counts only if it began when running programs had had the time to follow.
const handOverRounds = 3

// transferAll transfers mailboxes until a listing shows that none is left. It also completes those that are done, which
// an earlier attempt may have left without their signatures.
func (h handover) transferAll(ctx context.Context, left, done []string) (names []string, err error) {
	followedBy := time.Now().Add(identity.FollowWithin)
	progress := rekeyProgress{report: h.Progress}
	for rounds := 0; rounds < handOverRounds; {
		if time.Now().After(followedBy) {
			rounds++
		}
		taken, err := h.changeMailboxes(ctx, slices.Concat(left, done), &progress, h.transferMailbox)
		names = append(names, slices.DeleteFunc(taken, func(name string) bool {
			_, wasLeft := slices.BinarySearch(left, name)
			return !wasLeft
		})...)
		slices.Sort(names)
		names = slices.Compact(names)
		if err != nil {
			return names, err
		}
		// Another host with the old key may have created a mailbox meanwhile.
		if left, _, err = h.findMailboxes(ctx, h.listLeftovers); err != nil || len(left) == 0 {
			return names, err
		}
		done = nil
	}
	e := errs.New(CodePreconditionFailed, nil, "%s still belongs to the old key", left[0])
	e.Hint = "Stop the programs that create mailboxes with the old key, and try again"
	return names, e
}

// ownerKeys has the key that each mailbox belongs to, by the mailbox's name.
type ownerKeys map[string]*envelope.Identity

// findMailboxes returns the sorted names of the listed mailboxes that are left to transfer, and of those that belong to
// the new key. It fails unless all can be transferred.
func (h handover) findMailboxes(ctx context.Context, list func(context.Context) (ownerKeys, error),
) (left, done []string, err error) {
	owners, err := list(ctx)
	if err != nil {
		return nil, nil, err
	}
	for name, owner := range owners {
		if owner == h.to.identity() {
			done = append(done, name)
		} else {
			left = append(left, name)
		}
	}
	slices.Sort(left)
	slices.Sort(done)
	check := func(ctx context.Context, name string) (bool, error) {
		return false, h.checkMailbox(ctx, name, owners[name] == h.keys[0])
	}
	_, err = h.changeMailboxes(ctx, left, &rekeyProgress{}, check)
	return left, done, err
}

// listOwners returns the key that each of the principal's mailboxes belongs to. It fails if that is none of h.keys. A
// mailbox without a key record belongs to no key, and is left out.
func (h handover) listOwners(ctx context.Context) (ownerKeys, error) {
	c, owners := h.from, ownerKeys{}
	var other error
	by := wire.KeyLookup{By: wire.LookupPrincipal, Principal: c.Principal()}
	err := c.lookUpKeyRecords(ctx, by, h.Timeout, func(item *wire.KeyRecordItem) {
		var signer *envelope.Statement // A transfer verifies the record.
		if record, err := envelope.ParseKeyRecord(item.Record); err == nil {
			signer = record.Owner()
		}
		isSigner := func(id *envelope.Identity) bool {
			return signer != nil && signer.Subject == id.Name() && signer.Key == id.PublicKey()
		}
		if i := slices.IndexFunc(h.keys, isSigner); i >= 0 {
			owners[item.Name] = h.keys[i]
		} else if item.RecordVersion != 0 {
			e := errs.New(CodeKeyChanged, nil, "%s belongs to a different key of this identity", item.Name)
			e.Hint = "Copy identity.key or the credentials file from the host on which the identity was rekeyed. " +
				mailboxkeys.LastResortHint
			if signer != nil && c.self.IsFormerKey(signer.Key) {
				e.Hint = reclaimHint
			}
			other = e
		}
	})
	return owners, cmp.Or(err, other)
}

// listLeftovers returns the mailboxes that still belong to an earlier key. Unlike listOwners, it does not read those
// that are done, which takes a busy node as long as their transfer.
func (h handover) listLeftovers(ctx context.Context) (ownerKeys, error) {
	owners := ownerKeys{}
	for _, former := range h.keys[:len(h.keys)-1] {
		by := wire.KeyLookup{By: wire.LookupIdentityKey, IdentityKey: former.PublicKey()}
		err := h.from.lookUpKeyRecords(ctx, by, h.Timeout, func(item *wire.KeyRecordItem) {
			// The key that nodes search by is only what the publisher has named.
			if signer := signerOf(item); signer != nil && signer.Key == former.PublicKey() {
				owners[item.Name] = former
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return owners, nil
}

// checkMailbox returns an error unless a mailbox can be handed over. isOwn says that it has the old key.
func (h handover) checkMailbox(ctx context.Context, name string, isOwn bool) error {
	if isOwn { // Only the old client knows the choices in its key store.
		from, err := h.from.borrowMailbox(name)
		if err != nil {
			return err
		}
		if opens, err := from.keys.CheckCanHandOver(ctx); opens || err != nil {
			return err
		}
	}
	to, err := h.to.borrowMailbox(name)
	if err != nil {
		return err
	}
	return to.keys.CheckCanInherit(ctx)
}

// transferMailbox gives one mailbox to the new key, and retries until ctx is done.
func (h handover) transferMailbox(ctx context.Context, name string) (exists bool, err error) {
	to, err := h.to.borrowMailbox(name)
	if err != nil {
		return false, err
	}
	former := h.keys[len(h.keys)-2].PublicKey()
	return true, h.to.retry(ctx, func(ctx context.Context) error { return to.keys.Inherit(ctx, former) })
}
