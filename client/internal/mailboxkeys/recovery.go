package mailboxkeys

import (
	"context"
	"math"

	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/wire"
)

// RecoverKeptKeys adds the keys of replaced identities to the keyring, if the cluster has kept them and the client has
// their identity keys. It reports whether it has added any.
func (k *Keeper) RecoverKeptKeys(ctx context.Context) (recovered bool, err error) {
	known := k.box.CachedView()
	if !known.HasKeys() || !k.KeepsInCluster(known) {
		return false, nil
	}
	kept, err := k.fetchKeptRings(ctx, known)
	if err != nil || len(kept) == 0 {
		return false, err
	}
	return k.AdoptEarlierKeys(ctx, known, kept...)
}

// AdoptEarlierKeys adds those keys of some keyrings that precede the current key record. It reports whether it has
// added any.
func (k *Keeper) AdoptEarlierKeys(ctx context.Context, known *View, rings ...*keystore.Ring) (added bool, err error) {
	_, err = k.changeRing(ctx, known, func(stored *keystore.Ring) error {
		before := len(stored.Keys)
		for _, ring := range rings {
			adoptKeys(stored, selectEarlierKeys(ring, known), keyringTime(known.Clocks, ring.Life))
		}
		added = len(stored.Keys) > before
		return nil
	})
	return added, err
}

// fetchKeptRings returns the kept keyrings that the client can open.
func (k *Keeper) fetchKeptRings(ctx context.Context, known *View) (rings []*keystore.Ring, err error) {
	for i := range uint8(math.MaxUint8) {
		var reply wire.KeyringReply
		m := &wire.KeyringGet{Mailbox: known.Ref}
		m.SetKept(i + 1)
		if err := k.askLeader(ctx, m, &reply); err != nil {
			return nil, err
		}
		key, found := reply.KeptFrom()
		if !found {
			break
		}
		// The nodes name the key in the record, but an interrupted rekey may have sealed the keyring to the next one.
		ring, _, err := k.host.OpenFormerRing(key, known.Ref.ID, reply.Keyring)
		if err != nil {
			return nil, err
		}
		if ring != nil {
			rings = append(rings, ring)
		}
	}
	return rings, nil
}

// selectEarlierKeys returns the keys that precede the current key record. A thief of the lost key may have written the
// keyring, so it must not influence the owner's choices, or later epochs and versions.
func selectEarlierKeys(ring *keystore.Ring, known *View) *keystore.Ring {
	earlier := &keystore.Ring{Life: ring.Life}
	for _, key := range ring.Keys {
		if key.Number() < known.Record.Epochs[0].Number && key.Published < known.Version {
			earlier.Keys = append(earlier.Keys, key)
		}
	}
	return earlier
}
