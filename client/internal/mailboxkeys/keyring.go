package mailboxkeys

import (
	"bytes"
	"cmp"
	"context"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// A mailbox can keep its owner's private keys in the cluster, sealed to the owner's identity. Then every host that has
// the identity reads all messages, also one that starts with nothing else. All clients of the owner change the keys in
// one place, and of two that do so at once, one looks again. The files of the key store are a copy: they are for the
// time before the keys came into the cluster, and for programs that know no other place.

// CachedRing returns the private keys of the mailbox, as they were when the client last looked.
func (k *Keeper) CachedRing(known *View) (*keystore.Ring, error) {
	if ring := k.cached.Load(); ring != nil && ring.Mailbox == known.Ref.ID {
		return ring, nil
	}
	return k.store.Ring(known.Ref.ID)
}

// KeepsInCluster reports whether the nodes say that they keep the private keys for this client. See also placeKeys.
func (k *Keeper) KeepsInCluster(known *View) bool {
	return known.Keys == wire.KeysCluster && k.Owns(known)
}

// LoadRing reads the private keys of the mailbox from the cluster and the key store.
func (k *Keeper) LoadRing(ctx context.Context, known *View) (*keystore.Ring, error) {
	if !k.KeepsInCluster(known) {
		return k.loadLocalRing(ctx, known)
	}
	kept, err := k.fetchRing(ctx, known)
	if err != nil {
		return nil, err
	}
	if kept.staysLocal {
		return k.loadLocalRing(ctx, known)
	}
	if kept.more || kept.newChoices && known.Record != nil {
		ring, err := k.changeRing(ctx, known, leaveRing)
		if err == nil || kept.more {
			return ring, err
		}
		k.log.Warn("cannot update a keyring", "error", err)
	}
	k.cacheRing(known, kept, kept.ring)
	return kept.ring, nil
}

// leaveRing is the edit that changes nothing, for callers that only want a keyring to be stored.
func leaveRing(*keystore.Ring) error { return nil }

// loadLocalRing is LoadRing for keys that are only in the key store.
func (k *Keeper) loadLocalRing(ctx context.Context, known *View) (*keystore.Ring, error) {
	k.cached.Store(nil)
	ring, err := k.store.Look(known.Ref.ID)
	if err != nil {
		return nil, errs.New(errs.CodeConfig, err, "")
	}
	if err := k.checkRingName(known, ring); err != nil || ring == nil {
		return nil, err
	}
	if k.gatherChoices(known, ring) == ring.Choices {
		return ring, nil
	}
	noted, err := k.changeLocalRing(ctx, known, leaveRing)
	k.warnUnnoted(err)
	return cmp.Or(noted, ring), nil
}

// changeLocalRing is changeRing for keys that are only in the key store.
func (k *Keeper) changeLocalRing(ctx context.Context, known *View, edit func(*keystore.Ring) error,
) (*keystore.Ring, error) {
	ring, err := k.changeStoredRing(ctx, known.Ref.ID, func(stored *keystore.Ring) error {
		if err := k.checkRingName(known, stored); err != nil {
			return err
		}
		stored.Choices = k.gatherChoices(known, stored)
		return edit(stored)
	})
	k.RememberChoices(known.Ref.ID, ring.Noted())
	return ring, err
}

// changeStoredRing edits a keyring in the key store, and waits for its lock.
func (k *Keeper) changeStoredRing(ctx context.Context, id [16]byte, edit func(*keystore.Ring) error,
) (ring *keystore.Ring, err error) {
	err = store.RetryLocked(ctx, func() (err error) {
		ring, err = k.store.Change(id, k.name, edit)
		return err
	})
	return ring, err
}

// LoadRecentRing is LoadRing, unless the client has looked a moment ago.
func (k *Keeper) LoadRecentRing(ctx context.Context) (*keystore.Ring, error) {
	known := k.box.CachedView()
	if time.Duration(k.host.Now().UnixNano()-k.loadedAt.Load()).Abs() < keystore.CacheFor {
		return k.CachedRing(known)
	}
	return k.loading.Do(ctx, k.nodes, func(ctx context.Context) (*keystore.Ring, error) {
		ring, err := k.LoadRing(ctx, known)
		if err == nil {
			k.loadedAt.Store(k.host.Now().UnixNano())
		}
		return ring, err
	})
}

// fetchedRing is what the client found when it looked for keys.
type fetchedRing struct {
	version uint64         // of the keys in the cluster
	local   *keystore.Ring // those of the key store; may be nil
	ring    *keystore.Ring // all of them
	more    bool           // local has some that the cluster lacks
	closed  bool           // those in the cluster are sealed to an identity key that the client does not have

	exposed    *keystore.Ring // those that are sealed to the identity already
	newChoices bool           // ring notes choices that the cluster lacks
	staysLocal bool           // this host does not use the cluster's copy, and ring is local
}

// fetchRing reads the keyrings of the cluster and the key store, and merges them. It writes neither.
func (k *Keeper) fetchRing(ctx context.Context, known *View) (*fetchedRing, error) {
	id := known.Ref.ID
	var reply wire.KeyringReply
	if err := k.askLeader(ctx, &wire.KeyringGet{Mailbox: known.Ref}, &reply); err != nil {
		return nil, err
	}
	local, err := k.store.Look(id)
	ring, unread := &keystore.Ring{Mailbox: id, Name: k.name}, error(nil)
	if reply.Version > 0 {
		opened, err := k.host.Identity().OpenKeyring(id, reply.Keyring)
		if err == nil {
			ring, err = keystore.ParseRing(opened, local, k.cached.Load())
		}
		unread = err
	}
	if unread != nil && !known.reclaims && k.Owns(known) {
		if err := k.checkStillOwner(ctx, known, reply.Keyring); err != nil {
			return nil, err
		}
	}
	closed := false
	if unread != nil && known.reclaims {
		if ring, unread = k.openInheritedRing(known, reply.Keyring, local); unread != nil {
			return nil, unread
		}
		closed = ring == nil
		if closed {
			ring = &keystore.Ring{Mailbox: id, Name: k.name}
		}
	}
	if err := cmp.Or(k.checkRingName(known, local), k.checkRingName(known, ring)); err != nil {
		return nil, err
	}
	exposed := ring
	if known.imported != nil {
		exposed, _ = known.imported.With(ring, known.Record)
	}
	follows, withheld := placeKeys(known, local, exposed)
	if !follows {
		return &fetchedRing{local: local, ring: local, closed: closed, staysLocal: true}, nil
	}
	if closed && !known.abandonsKeys {
		return nil, k.closedRingError()
	}
	// Either copy is enough: the other one is written anew.
	switch {
	case err != nil && (unread != nil || reply.Version == 0):
		return nil, errs.New(errs.CodeConfig, err, "")
	case err != nil:
		k.log.Warn("cannot read the local copy of a mailbox's keys; using the cluster's copy", "error", err)
	case unread != nil && (local == nil || known.Record == nil ||
		isForeign(known.Record, local, known.Clocks.Earliest())):
		e := errs.New(errs.CodeBadSeal, unread, "cannot decrypt the mailbox keys that are stored in the cluster")
		e.Hint = interruptedRekeyHint
		return nil, e
	case unread != nil:
		k.log.Warn("cannot decrypt the mailbox keys in the cluster; replacing them with the local copy",
			"error", unread)
		ring = &keystore.Ring{Mailbox: id, Name: k.name}
	}
	all, _ := ring.Clone().With(local, known.Record)
	if before := k.cached.Load(); before != nil && before.Mailbox == id && k.cachedIn.Load() != k.nodes.Incarnation() {
		// On a host that cannot write files, this is the last copy of the keys that were made after the backup.
		all, _ = all.With(before, known.Record)
	}
	all.Choices = k.gatherChoices(known, all)
	all.Choices.Place, all.Choices.Withheld = wire.KeysCluster, withheld
	_, more := ring.With(uploadablePart(all, exposed), known.Record)
	return &fetchedRing{
		version: reply.Version, local: local, ring: all, more: more, closed: closed, exposed: exposed,
		newChoices: all.Choices.Shared() != ring.Choices.Shared(),
	}, nil
}

// changesMost is how often a change of keys is tried while other clients change them, too.
const changesMost = 8

// changeRing edits the private keys of the mailbox. When it returns, they are stored: with a majority of the nodes if
// the cluster keeps them, else on this host.
func (k *Keeper) changeRing(ctx context.Context, known *View, edit func(*keystore.Ring) error,
) (*keystore.Ring, error) {
	if !k.KeepsInCluster(known) {
		return k.changeLocalRing(ctx, known, edit)
	}
	for range changesMost {
		kept, err := k.fetchRing(ctx, known)
		if err != nil {
			return nil, err
		}
		if kept.staysLocal {
			return k.changeLocalRing(ctx, known, edit)
		}
		ring := kept.ring.Clone()
		if err := edit(ring); err != nil {
			return nil, err
		}
		sealed, err := k.host.Identity().SealKeyring(ring.Mailbox, uploadablePart(ring, kept.exposed).Marshal())
		if err != nil {
			return nil, err
		}
		m := &wire.KeyringPut{Mailbox: known.Ref, Version: kept.version + 1, Keyring: sealed}
		switch err := k.askLeader(ctx, m, &wire.Done{}); {
		case errs.Is(err, errs.CodePreconditionFailed):
			continue // another client was first
		case err != nil:
			return nil, err
		}
		k.cacheRing(known, kept, ring)
		return ring, nil
	}
	k.box.MarkOutdated(known.Ref) // perhaps the cluster is to keep no keys any more
	return nil, errs.Unreachable(nil, "cannot update the mailbox's keys because other clients keep changing them")
}

// cacheRing remembers the keys, and copies them to the key store where that can be written.
func (k *Keeper) cacheRing(known *View, kept *fetchedRing, ring *keystore.Ring) {
	k.cached.Store(ring)
	k.cachedIn.Store(known.Incarnation)
	k.box.NoteCachedKeys()
	k.RememberChoices(ring.Mailbox, ring.Choices)
	if kept.local != nil && bytes.Equal(kept.local.Marshal(), ring.Marshal()) {
		return
	}
	_, err := k.store.Change(ring.Mailbox, k.name, func(stored *keystore.Ring) error {
		moved := stored.Choices.Place != kept.local.Noted().Place
		if moved && stored.Choices.Place == wire.KeysLocal {
			return nil // The file could not be read before, or has changed.
		}
		// A program that does not know of the cluster's copy may have made keys since, and may be publishing them.
		newer := stored.Without(kept.local)
		all, _ := newer.With(ring, known.Record)
		if !moved {
			all.Choices = ring.Choices.With(all.Choices)
		}
		*stored = *all
		return nil
	})
	if err != nil && !store.IsReadOnly(err) {
		k.log.Warn("cannot copy the keys of a mailbox to the key store", "error", err)
	}
}

// checkRingName refuses the keyring of another mailbox. Without a key record, the id is only the nodes' word.
func (k *Keeper) checkRingName(known *View, ring *keystore.Ring) error {
	if known.Record == nil && ring != nil && !ring.IsFor(k.name) {
		return errs.New(errs.CodeBadSeal, envelope.ErrWrongMailbox, "the node returned the id of another mailbox")
	}
	return nil
}

// CheckKeyring reads the keyring as a receiver does, but updates neither of its copies.
func (k *Keeper) CheckKeyring(ctx context.Context, known *View) (undone []string, err error) {
	var ring *keystore.Ring
	if k.KeepsInCluster(known) {
		kept, err := k.fetchRing(ctx, known)
		if err != nil {
			return nil, err
		}
		ring = kept.ring
	} else if ring, err = k.store.Look(known.Ref.ID); err != nil {
		return nil, errs.New(errs.CodeConfig, err, "")
	}
	k.RememberChoices(known.Ref.ID, ring.Noted())
	return k.findUndoneChoices(known, ring), CheckKeysHere(known, ring)
}

// CheckKeysHere returns an error if only another host has the mailbox's current keys.
func CheckKeysHere(known *View, ring *keystore.Ring) error {
	onHosts := known.Keys != wire.KeysCluster || keysAreLocal(known, ring)
	if !onHosts || !isForeign(known.Record, ring, known.Clocks.Earliest()) {
		return nil
	}
	e := errs.New(errs.CodeNoKey, nil,
		"another host has keys for this mailbox and may be able to open all its messages")
	e.Hint = "Run the command on that host, or copy its keyring directory to this host"
	return e
}
