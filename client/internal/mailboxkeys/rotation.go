package mailboxkeys

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// RotateIfDue renews the mailbox's keys if they are due. The first record gets policy; later ones keep it.
func (k *Keeper) RotateIfDue(ctx context.Context, known *View, policy envelope.Policy) (*View, error) {
	if known.Record == nil {
		inherited, err := k.inheritChoices(ctx, known)
		if err != nil {
			return nil, err
		}
		policy |= inherited.Policy
		if known, err = k.choosePlace(ctx, known, inherited.Local); err != nil {
			return nil, err
		}
	}
	ring, err := k.LoadRing(ctx, known)
	if err != nil {
		return nil, err
	}
	if ring.PublishedAfter(known.Version) {
		// Either another keeper has just published a record, or the cluster has lost one.
		if fresh, err := k.box.FetchView(ctx); err != nil || fresh.Version != known.Version {
			return fresh, err
		}
	}
	least, last := known.leastVersion(ring), max(known.Version, ring.LastPublished())
	ring = known.markInherited(ring)
	k.WarnOfClocks(known.Clocks)
	k.WarnOfUndoneChoices(known, ring)
	lacks := known.Record != nil && !known.reclaims && last == known.Version &&
		isForeign(known.Record, ring, known.Clocks.Earliest())
	if lacks && keysAreLocal(known, ring) {
		k.log.Warn("not creating keys for a mailbox because its private keys are on another host")
		return known, nil // new ones would take that host's messages away
	}
	if lacks {
		k.log.Warn("this host lacks keys that its identity published; to store them in the cluster, run: sealmq " +
			"mailbox set NAME keys=cluster")
	}
	if plan := known.planKeys(ring); plan.waits || !plan.due && known.Version >= least {
		k.tidyRing(ctx, known, ring)
		k.NoteName(known, ring)
		return k.renewExtension(ctx, known)
	}
	// The private keys must be on disk, and read back from there, before anybody can seal to them.
	var plan keyPlan
	ring, err = k.changeRing(ctx, known, func(stored *keystore.Ring) error {
		if stored.PublishedAfter(last) {
			return errOtherKeeper
		}
		*stored = *known.markInherited(stored)
		noteBeforeNewKeys(stored, known)
		noteInUse(stored, known)
		// Note which keys the current record published before the next record replaces it: after that, no record says
		// so.
		notePublished(stored, known)
		plan = known.planKeys(stored)
		if plan.waits {
			return errOtherKeeper
		}
		plan.highest += known.skipEpochs
		return plan.generateKeys(stored)
	})
	if errors.Is(err, errOtherKeeper) {
		if known, err = k.box.FetchView(ctx); err == nil {
			_, err = k.LoadRing(ctx, known) // senders may be using the other's keys already
		}
		return known, err
	} else if errors.As(err, new(*errs.Error)) {
		return nil, err
	} else if err != nil {
		return nil, errs.New(errs.CodeConfig, err, "")
	}
	next, err := k.publishPlan(ctx, known, plan, least, policy, ring.Choices.Policy)
	if err != nil {
		return nil, err
	}
	if known.reclaims && known.Extends && !next.Extends {
		k.host.Warn(k.name, "only the lost identity has signed keys-last, so the mailbox closes after 30 idle days; "+
			"set it again, for example with: sealmq mailbox set NAME keys-last=1y")
	}
	next, err = k.renewExtension(ctx, next) // This comes first, because until then the record lasts only 30 days.
	k.tidyRing(ctx, next, ring)
	k.NoteName(next, ring)
	return next, err
}

// errOtherKeeper means that another process with the same keyring has published a key record in the meantime.
var errOtherKeeper = errors.New("another keeper was first")

// publishPlan publishes a record with the planned keys and at least the given version. The first record gets policy,
// and every record what the owner has chosen.
func (k *Keeper) publishPlan(ctx context.Context, known *View, plan keyPlan, least uint64,
	policy, chosen envelope.Policy) (*View, error) {
	record := NextRecord(k.name, known, plan.epochs, plan.date, policy)
	record.Policy |= chosen
	record.Version = max(record.Version, least)
	if record.Version > 1 && known.Record == nil {
		record.Previous = lostRecord
	}
	next, err := k.signAndPublish(ctx, known, record)
	if errs.Is(err, errs.CodePreconditionFailed) && record.Version > known.Version+1 && (plan.due || known.Behind) {
		// Versions were lost, or signed for a node that claimed a restore, and this cluster lets none be skipped.
		record = NextRecord(k.name, known, plan.epochs, plan.date, policy)
		record.Policy |= chosen
		next, err = k.signAndPublish(ctx, known, record)
	}
	if err != nil {
		return nil, err
	}
	if next.Record != nil && next.Version == record.Version {
		k.log.Info("published a key record", "version", record.Version,
			"epoch", plan.epochs[len(plan.epochs)-1].Number)
	}
	return next, nil
}

// signAndPublish signs a key record with the present identity and publishes it. It fails if the identity key has
// changed since the record was planned.
func (k *Keeper) signAndPublish(ctx context.Context, known *View, record *envelope.KeyRecord) (*View, error) {
	id := k.host.Identity()
	if known.Record != nil && !known.reclaims && known.Record.Owner().Key != id.PublicKey() {
		return nil, errNewIdentity() // The plan has epoch keys that the former identity key can open.
	}
	raw, err := record.Sign(id)
	if err != nil {
		return nil, errs.New(errs.CodeInternal, err, "cannot sign the key record")
	}
	return k.publishRecord(ctx, known, record, raw)
}

// publishRecord stores a record if the one before it is still the newest. If another process published a record first,
// publishRecord returns that one.
func (k *Keeper) publishRecord(ctx context.Context, known *View, record *envelope.KeyRecord, raw []byte,
) (*View, error) {
	message := &wire.KeyRecordPublish{
		Mailbox: known.Ref, Name: k.name, Version: record.Version, OwnerKey: record.Owner().Key, Record: raw,
	}
	if known.Record != nil {
		message.PreviousHash = record.Previous
	} else {
		k.box.PinSelf()
	}
	message.SetLineage(k.host.Identity().Lineage())
	var done wire.Done
	err := k.askLeader(ctx, message, &done)
	if err != nil && !errs.Is(err, errs.CodePreconditionFailed) {
		return nil, err
	}
	fresh, asked := k.box.FetchView(ctx)
	switch {
	case asked != nil:
		return nil, asked
	case fresh.Record == nil || fresh.Version <= known.Version:
		if err == nil {
			err = errs.Unreachable(nil, "the node does not have the key record that was just published")
		}
		return nil, err
	}
	return fresh, nil
}

// tidyRing notes in the keyring which keys were published and replaced, and destroys those that nobody needs any more.
// If it fails, the next check tries again.
func (k *Keeper) tidyRing(ctx context.Context, known *View, ring *keystore.Ring) {
	if known.Record == nil || ring == nil {
		return
	}
	drained := k.fetchDrainedEpochs(ctx, known, ring, known.Clocks.Local)
	if planTidyRing(ring, known, drained) == nil {
		return
	}
	_, err := k.changeRing(ctx, known, func(stored *keystore.Ring) error {
		if next := planTidyRing(stored, known, drained); next != nil {
			stored.Keys, stored.Life, stored.Seen = next.Keys, next.Life, next.Seen
		}
		return nil
	})
	if err != nil {
		k.log.Warn("cannot update a keyring", "error", err)
	}
}

// fetchDrainedEpochs returns the replaced epochs for which, according to the nodes, no message waits any more. A
// cluster speaks only for keys that were published to it: a restored copy may run beside the one whose messages need
// the others.
func (k *Keeper) fetchDrainedEpochs(ctx context.Context, known *View, ring *keystore.Ring, now time.Time) []uint32 {
	var old []uint32
	for _, key := range ring.Keys {
		here := key.Published >= FirstVersion(known.Incarnation) && key.Published <= known.Version
		if here && isRetired(key, now) {
			old = append(old, key.Number())
		}
	}
	if len(old) == 0 {
		return nil
	}
	var info wire.MailboxInfo
	err := k.askLeader(ctx, &wire.MailboxShow{Name: k.name}, &info)
	if err != nil || info.ID != known.Ref.ID || known.Incarnation != k.nodes.Incarnation() {
		return nil
	}
	counted := info.ClusterReceipts()
	for _, w := range info.Waiting {
		counted += w.Messages
		if w.Messages > 0 {
			old = slices.DeleteFunc(old, func(n uint32) bool { return n == w.Epoch })
		}
	}
	retained, _ := info.Retained()
	// If the counts leave out messages, those may need any of the old keys, so none is destroyed.
	if pieces, _ := info.Pieces(); counted != info.Ready+info.Leased+info.Parked+info.Dead+pieces+retained {
		return nil
	}
	return old
}
