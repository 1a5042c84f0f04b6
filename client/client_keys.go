package client

import (
	"context"
	"slices"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/settinglist"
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
	return c.ReclaimMailboxesWith(ctx, RekeyOptions{})
}

// ReclaimMailboxesWith is [Client.ReclaimMailboxes] with options.
func (c *Client) ReclaimMailboxesWith(ctx context.Context, o RekeyOptions) (names []string, err error) {
	if err := c.checkUsable(ctx); err != nil {
		return nil, err
	}
	if c.identity() == nil {
		return nil, errs.New(CodeConfig, nil, "reclaiming mailboxes requires an identity")
	}
	looking, stop := o.limitStep(ctx)
	defer stop()
	c.self.LookForSwitch(looking, 0)
	var owned []string
	by := wire.KeyLookup{By: wire.LookupPrincipal, Principal: c.Principal()}
	if err := c.lookUpKeyRecords(ctx, by, o.Timeout, func(item *wire.KeyRecordItem) {
		owned = append(owned, item.Name)
	}); err != nil {
		return nil, err
	}
	slices.Sort(owned)
	return o.changeMailboxes(ctx, owned, &rekeyProgress{report: o.Progress}, c.reclaimMailbox)
}

// reclaimMailbox takes over one mailbox and recovers its kept keys. It reports whether either was needed.
func (c *Client) reclaimMailbox(ctx context.Context, name string) (reclaimed bool, err error) {
	box, err := c.borrowMailbox(name)
	if err != nil {
		return false, err
	}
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
	if reclaimed && err == nil {
		c.warnOfInvalidLabels(ctx, name)
	}
	return reclaimed, err
}

// warnOfInvalidLabels warns if the labels of a reclaimed mailbox were signed by a key that the identity cannot trust.
func (c *Client) warnOfInvalidLabels(ctx context.Context, name string) {
	if _, err := c.Labels(ctx, name); errs.Is(err, CodeBadSeal) {
		c.warn(name, "another key has signed the labels, so they are invalid, and SQS requests fail; review and "+
			"adopt them with: sealmq mailbox label NAME --unverified")
	}
}

// reclaimHint is the hint for a mailbox that belongs to a key from before a rekey.
const reclaimHint = "The mailbox still belongs to a key from before a rekey. To take it over with its messages, run " +
	"this on a host that has the saved former key: sealmq mailbox reclaim --yes"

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
