package mailboxkeys

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/envelope"
)

// SealForExport returns the keyring, sealed to the identity, or nil if the keys must stay on the owner's hosts.
func (k *Keeper) SealForExport(ctx context.Context, known *View) ([]byte, error) {
	ring, err := k.LoadRing(ctx, known)
	if err != nil || ring == nil || keysAreLocal(known, ring) {
		return nil, err
	}
	var exposed *keystore.Ring
	if ring.Choices.Withheld > 0 {
		kept, err := k.fetchRing(ctx, known)
		if err != nil {
			return nil, err
		}
		exposed = kept.exposed
	}
	return k.host.Identity().SealKeyring(ring.Mailbox, uploadablePart(ring, exposed).Marshal())
}

// importSkipsEpochs keeps the epoch keys that an import makes apart from those that the old cluster gets meanwhile,
// which a later export may bring.
const importSkipsEpochs = keystore.MaxKeys

// TakeBackImported takes over a mailbox that a former key of the identity has imported.
func (k *Keeper) TakeBackImported(ctx context.Context, known *View) error {
	before := *known
	before.skipEpochs = importSkipsEpochs
	return k.takeBack(ctx, &before)
}

// ImportRing adds keys to the mailbox's keyring. exported has those that the export has brought, sealed to the
// identity. clashes are the epochs for which the keyring has other keys.
func (k *Keeper) ImportRing(ctx context.Context, known *View, keys, exported *keystore.Ring,
) (ring *keystore.Ring, clashes []uint32, err error) {
	k.ForgetNames(k.name) // The export says which choices the mailbox has.
	importing := *known
	importing.imported = exported
	ring, err = k.changeRing(ctx, &importing, func(stored *keystore.Ring) error {
		stored.Choices = stored.Choices.With(keys.Choices)
		clashes = adoptKeys(stored, keys, keyringTime(known.Clocks, keys.Life))
		return nil
	})
	return ring, clashes, err
}

// adoptKeys adds the keys of other to k, and returns the epochs for which k has different ones. Old keys count as just
// replaced: else a receiver would destroy them because nothing waits for them yet.
func adoptKeys(k, other *keystore.Ring, now time.Time) (clashes []uint32) {
	noteLife(k, other.Life, now)
	for _, key := range other.Keys {
		i, taken := slices.BinarySearchFunc(k.Keys, key.Number(), func(have keystore.Key, number uint32) int {
			return cmp.Compare(have.Number(), number)
		})
		if !taken {
			k.Keys = slices.Insert(k.Keys, i, key)
		}
		if k.Keys[i].ID() != key.ID() {
			clashes = append(clashes, key.Number())
			continue
		}
		k.Keys[i].Former = cmp.Or(k.Keys[i].Former, key.Former)
		if !k.Keys[i].Replaced.IsZero() {
			k.Keys[i].Replaced = now.UTC().Truncate(time.Millisecond)
		}
	}
	return clashes
}

// ImportRecord publishes the key record of an export as it was. A record of a former identity key or
// from the future is not published: the mailbox gets new epoch keys instead.
//
// In the cluster that the export is from, senders may have seen later records, of this mailbox or of another with its
// name, and take no older one. So a new record follows there, as after a restore. Its version is at least the current
// time, because an earlier restore or import may have made the deleted mailbox skip versions.
func (k *Keeper) ImportRecord(ctx context.Context, known *View, record *envelope.KeyRecord, raw []byte,
	sameCluster bool) (_ *View, err error) {
	switch owner := record.Owner(); {
	case known.Record != nil:
	case k.isSelf(owner.Subject, owner.Key) && record.Signed().Sub(known.Clocks.Cluster) <= envelope.ClockSkew:
		known, err = k.publishRecord(ctx, known, record, raw)
	default:
		first := *known
		first.skipEpochs = importSkipsEpochs
		if sameCluster {
			first.minVersion = uint64(known.Clocks.Running().UnixMilli())
		}
		known, err = k.RotateIfDue(ctx, &first, record.Policy)
	}
	if err == nil && sameCluster && known.Record != nil && known.Record.Hash() == record.Hash() {
		old := *known
		old.Behind, old.skipEpochs = true, importSkipsEpochs
		old.minVersion = uint64(known.Clocks.Running().UnixMilli())
		known, err = k.RotateIfDue(ctx, &old, record.Policy)
	}
	return known, err
}
