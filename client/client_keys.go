package client

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/settinglist"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// ReclaimMailboxes takes over the mailboxes that belong to the client's principal but whose keys were signed by another
// identity. Use it after a service has lost its identity key and has been given a new one. It returns the names of the
// reclaimed mailboxes. It also transfers mailboxes that still belong to a key from before [Client.HandOver].
//
// Existing messages remain readable only if the key store has their keys or the client has the former identity key. See
// [Options.FormerKeyFiles] and [Client.DiscardUnreadable]. Senders reject the new identity until they accept its key.
// The client's certificate must name the new identity key, as certificates from "sealmq id new --replace" do.
//
// The cluster keeps the keyring of a lost identity while messages need it. If the lost key is found, call
// ReclaimMailboxes again with it. The result then includes the mailboxes whose keys it has recovered.
func (c *Client) ReclaimMailboxes(ctx context.Context) (names []string, err error) {
	if err := c.checkUsable(ctx); err != nil {
		return nil, err
	}
	if c.identity() == nil {
		return nil, errs.New(CodeConfig, nil, "reclaiming mailboxes requires an identity")
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	var owned []string
	by := wire.KeyLookup{By: wire.LookupPrincipal, Principal: c.Principal()}
	if err := c.lookUpKeyRecords(ctx, by, func(item *wire.KeyRecordItem) {
		owned = append(owned, item.Name)
	}); err != nil {
		return nil, err
	}
	slices.Sort(owned)
	for _, name := range owned {
		box, err := c.mailbox(name)
		if err != nil {
			return names, err
		}
		reclaimed := false
		err = c.retry(ctx, func(ctx context.Context) (err error) {
			taken, err := box.keys.ReclaimMailbox(ctx)
			reclaimed = reclaimed || taken
			if err != nil {
				return err
			}
			recovered, err := box.keys.RecoverKeptKeys(ctx)
			reclaimed = reclaimed || recovered
			return err
		})
		if err != nil {
			return names, err
		}
		if reclaimed {
			names = append(names, name)
			c.warnOfInvalidLabels(ctx, name)
		}
	}
	return names, nil
}

// warnOfInvalidLabels warns if the labels of a reclaimed mailbox were signed by a key that the identity cannot trust.
func (c *Client) warnOfInvalidLabels(ctx context.Context, name string) {
	if _, err := c.Labels(ctx, name); errs.Is(err, CodeBadSeal) {
		c.warn(name, "another key has signed the labels, so they are invalid, and SQS requests fail; review and "+
			"adopt them with: sealmq mailbox label NAME --unverified")
	}
}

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
	own, done, err := c.mailboxesByKey(ctx, next)
	if err == nil {
		err = c.checkKeysInCluster(ctx, own)
	}
	if err != nil {
		return nil, err
	}
	if !next.self.IsFormerKey(c.identity().PublicKey()) {
		if err := c.signSuccessor(ctx, next.identity()); err != nil {
			return nil, err
		}
	}
	for range handOverRounds {
		for i, name := range slices.Concat(own, done) {
			if err := c.retry(ctx, func(ctx context.Context) error {
				return c.handOverMailbox(ctx, next, name)
			}); err != nil {
				return names, err
			}
			if at, known := slices.BinarySearch(names, name); i < len(own) && !known {
				names = slices.Insert(names, at, name)
			}
		}
		// Another host with the old key may have created a mailbox meanwhile.
		if own, _, err = c.mailboxesByKey(ctx, next); err != nil || len(own) == 0 {
			return names, err
		}
		done, err = nil, c.checkKeysInCluster(ctx, own)
		if err != nil {
			return names, err
		}
	}
	e := errs.New(CodePreconditionFailed, nil, "%s still belongs to the old key", own[0])
	e.Hint = "Stop the programs that create mailboxes with the old key, and try again"
	return names, e
}

// signSuccessor makes next the successor of the client's key. A repeated rekey keeps the date of its first attempt.
func (c *Client) signSuccessor(ctx context.Context, next *envelope.Identity) error {
	if err := c.checkRekeyClock(ctx); err != nil {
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

// mailboxesByKey returns the sorted names of the principal's mailboxes that belong to the client's key, and of those
// that belong to the next key. It fails if one belongs to a third key. A mailbox without a key record belongs to none.
func (c *Client) mailboxesByKey(ctx context.Context, next *Client) (own, done []string, err error) {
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

// reclaimHint is the hint for a mailbox that belongs to a key from before a rekey.
const reclaimHint = "The mailbox still belongs to a key from before a rekey. To take it over with its messages, run " +
	"this on a host that has the saved former key: sealmq mailbox reclaim --yes"

// checkKeysInCluster returns an error unless all the mailboxes store their private keys in the cluster.
func (c *Client) checkKeysInCluster(ctx context.Context, names []string) error {
	for _, name := range names {
		if box, err := c.mailbox(name); err != nil {
			return err
		} else if known, err := box.resolve(ctx, 0); err != nil {
			return err
		} else if ring, err := box.keys.LoadRing(ctx, known); err != nil && !errs.Is(err, CodeBadSeal) {
			return err // After an interrupted attempt, the keys are sealed to the next identity key.
		} else if known.Keys != wire.KeysCluster || err == nil && mailboxkeys.KeysAreLocal(known, ring) {
			return localKeysError(name)
		}
	}
	return nil
}

// localKeysError returns the error for a rekey that cannot transfer a mailbox with keys=local.
func localKeysError(name string) error {
	e := errs.New(CodePreconditionFailed, nil, "%s stores its private keys only on its owner's hosts", name)
	e.Hint = "Local keys cannot be transferred to a new identity key. Store them in the cluster first. On a " +
		"host that has them, run: sealmq mailbox set " + name + " keys=cluster"
	return e
}

// handOverMailbox gives one mailbox to the next identity, or finishes what an earlier attempt has begun.
func (c *Client) handOverMailbox(ctx context.Context, next *Client, name string) error {
	err := c.transferMailbox(ctx, next, name)
	if errs.Is(err, CodeKeyChanged) { // A host with the prepared key may just have transferred it.
		return c.transferMailbox(ctx, next, name)
	}
	return err
}

// transferMailbox makes one attempt to give a mailbox, with its keys and labels, to the identity key of next.
func (c *Client) transferMailbox(ctx context.Context, next *Client, name string) error {
	to, err := next.mailbox(name)
	if err != nil {
		return err
	}
	known, err := to.resolving.Fresh(ctx, next.transport, to.fetchRecord)
	if err != nil || known.Record == nil { // the mailbox may have been made anew meanwhile
		return err
	}
	if to.keys.Owns(known) {
		if err := to.inheritLabels(ctx, known, c.identity().PublicKey()); err != nil {
			return err
		}
		_, err = to.keys.RenewSignatures(ctx, known)
		return err
	}
	box, err := c.mailbox(name)
	if err != nil {
		return err
	}
	own, err := box.resolving.Fresh(ctx, c.transport, box.fetchRecord)
	if err != nil || !box.keys.Owns(own) {
		return err
	}
	// If an earlier attempt was interrupted, the keys are sealed to the next identity already.
	ring, err := box.keys.LoadRing(ctx, own)
	if err != nil && !errs.Is(err, CodeBadSeal) {
		return err
	}
	if err == nil && mailboxkeys.KeysAreLocal(own, ring) {
		return localKeysError(name)
	}
	return to.keys.TakeOver(ctx, known, c.identity().PublicKey(), ring)
}

// Unreadable returns the number of messages in a mailbox that can never be opened because their keys are lost. Only the
// owner can call it, on a host that has all the mailbox's current keys.
func (c *Client) Unreadable(ctx context.Context, mailbox string) (messages uint64, err error) {
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	_, lost, err := c.findLostEpochs(ctx, mailbox)
	for _, e := range lost {
		messages += e.Messages
	}
	return messages, err
}

// findLostEpochs returns the key epochs that have waiting messages but no private key. It fails unless the client owns
// the mailbox.
func (c *Client) findLostEpochs(ctx context.Context, name string) (box *mailbox, lost []EpochCount, err error) {
	if box, err = c.mailbox(name); err != nil {
		return nil, nil, err
	}
	// Look at the messages before the keys: another host may publish a key in between.
	now, err := c.ShowMailbox(ctx, name)
	if err != nil {
		return box, nil, err
	}
	notOwner := errs.New(CodePermissionDenied, nil, "only the mailbox owner can determine which messages are readable")
	if now.Owner != c.Principal() {
		return box, nil, notOwner
	}
	known, err := box.resolve(ctx, 0)
	if err != nil {
		return box, nil, err
	}
	if known.Record == nil || !box.keys.Owns(known) {
		return box, nil, notOwner
	}
	ring, err := box.keys.LoadRing(ctx, known)
	if err != nil {
		return box, nil, err
	}
	if err := mailboxkeys.CheckKeysHere(known, ring); err != nil {
		return box, nil, err
	}
	for _, e := range now.Waiting {
		if e.Messages > 0 && !ring.Has(e.Epoch) {
			lost = append(lost, e)
		}
	}
	return box, lost, nil
}

// DiscardUnreadable deletes the messages that [Client.Unreadable] counts, including retained ones, and returns how many
// it deleted. It does not delete dead letters, delayed messages, leased messages, or messages that wait for an earlier
// one because of an ordering key or strict order.
func (c *Client) DiscardUnreadable(ctx context.Context, mailbox string) (removed int, err error) {
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	box, lost, err := c.findLostEpochs(ctx, mailbox)
	if err != nil {
		return 0, err
	}
	shown, err := c.ShowMailbox(ctx, mailbox)
	if err != nil {
		return 0, err
	}
	retains := settinglist.ValueOf(shown.Settings, wire.SettingKeep) > 0
	for _, e := range lost {
		if retains {
			n, err := box.discardRetained(ctx, e.Epoch)
			removed += n
			if err != nil {
				return removed, err
			}
		}
		for {
			n, err := box.discardEpoch(ctx, e.Epoch)
			removed += n
			if err != nil {
				return removed, err
			}
			if n == 0 {
				break
			}
		}
		if retains { // The others were discarded by acknowledging them, so they are retained now.
			if _, err := box.discardRetained(ctx, e.Epoch); err != nil {
				return removed, err
			}
		}
	}
	return removed, nil
}

// newestKeyHint is for a client whose mailbox belongs to another key of its name.
const newestKeyHint = "Copy identity.key or the credentials file from the host that has the newest key. If the key " +
	"is lost, take over the mailbox, which leaves its waiting messages unreadable: sealmq mailbox reclaim"

// rekeyClocksWithin is how far the local clock may be from the nodes' when it dates a new identity key.
const rekeyClocksWithin = time.Hour

// checkRekeyClock returns an error if the local clock must not date a new identity key. That date cannot be corrected.
// An early one would close mail that the old key has sent, and a late one would keep the old key valid.
func (c *Client) checkRekeyClock(ctx context.Context) error {
	t, err := c.keys.AskClocks(ctx, 0)
	if err != nil {
		return err
	}
	if apart := t.Local.Sub(t.Cluster).Abs(); apart > rekeyClocksWithin {
		e := errs.New(CodeClockSkew, nil, "the local and cluster clocks differ by %v", apart.Round(time.Minute))
		e.Hint = "Correct the clock that is wrong, and try again"
		return e
	}
	return nil
}
