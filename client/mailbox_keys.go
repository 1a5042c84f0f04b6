package client

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// A mailbox can keep its owner's private keys in the cluster, sealed to the owner's identity. Then every host that has
// the identity reads all messages, also one that starts with nothing else. All clients of the owner change the keys in
// one place, and of two that do so at once, one looks again. The files of the key store are a copy: they are for the
// time before the keys came into the cluster, and for programs that know no other place.

// cachedRing returns the private keys of the mailbox, as they were when the client last looked.
func (b *mailbox) cachedRing(known *resolved) (*keystore.Ring, error) {
	if ring := b.cached.Load(); ring != nil && ring.Mailbox == known.Ref.ID {
		return ring, nil
	}
	return b.c.opts.KeyStore.store.Ring(known.Ref.ID)
}

// keepsInCluster reports whether the nodes say that they keep the private keys for this client. See also placeKeys.
func (b *mailbox) keepsInCluster(known *resolved) bool {
	return known.Keys == wire.KeysCluster && b.owns(known)
}

// loadRing reads the private keys of the mailbox from the cluster and the key store.
func (b *mailbox) loadRing(ctx context.Context, known *resolved) (*keystore.Ring, error) {
	if !b.keepsInCluster(known) {
		return b.loadLocalRing(ctx, known)
	}
	kept, err := b.fetchRing(ctx, known)
	if err != nil {
		return nil, err
	}
	if kept.staysLocal {
		return b.loadLocalRing(ctx, known)
	}
	if kept.more || kept.newChoices && known.Record != nil {
		ring, err := b.changeRing(ctx, known, leaveRing)
		if err == nil || kept.more {
			return ring, err
		}
		b.c.log.Warn("cannot update a keyring", "error", err)
	}
	b.cacheRing(known, kept, kept.ring)
	return kept.ring, nil
}

func leaveRing(*keystore.Ring) error { return nil }

// loadLocalRing is loadRing for keys that are only in the key store.
func (b *mailbox) loadLocalRing(ctx context.Context, known *resolved) (*keystore.Ring, error) {
	b.cached.Store(nil)
	ring, err := b.c.opts.KeyStore.store.Look(known.Ref.ID)
	if err != nil {
		return nil, errs.New(CodeConfig, err, "")
	}
	if err := b.checkRingName(known, ring); err != nil || ring == nil {
		return nil, err
	}
	if b.gatherChoices(known, ring) == ring.Choices {
		return ring, nil
	}
	noted, err := b.changeLocalRing(ctx, known, leaveRing)
	b.c.warnUnnoted(err)
	return cmp.Or(noted, ring), nil
}

// changeLocalRing is changeRing for keys that are only in the key store.
func (b *mailbox) changeLocalRing(ctx context.Context, known *resolved, edit func(*keystore.Ring) error,
) (*keystore.Ring, error) {
	ring, err := b.changeStoredRing(ctx, known.Ref.ID, func(k *keystore.Ring) error {
		if err := b.checkRingName(known, k); err != nil {
			return err
		}
		k.Choices = b.gatherChoices(known, k)
		return edit(k)
	})
	b.rememberChoices(known.Ref.ID, ring.Noted())
	return ring, err
}

// changeStoredRing edits a keyring in the key store, and waits for its lock.
func (b *mailbox) changeStoredRing(ctx context.Context, id [16]byte, edit func(*keystore.Ring) error,
) (ring *keystore.Ring, err error) {
	err = store.RetryLocked(ctx, func() (err error) {
		ring, err = b.c.opts.KeyStore.store.Change(id, b.name, edit)
		return err
	})
	return ring, err
}

// loadRecentRing is loadRing, unless the client has looked a moment ago.
func (b *mailbox) loadRecentRing(ctx context.Context) (*keystore.Ring, error) {
	known := b.current()
	if time.Duration(b.c.now().UnixNano()-b.loadedAt.Load()).Abs() < keystore.CacheFor {
		return b.cachedRing(known)
	}
	return b.loading.Do(ctx, b.c.transport, func(ctx context.Context) (*keystore.Ring, error) {
		ring, err := b.loadRing(ctx, known)
		if err == nil {
			b.loadedAt.Store(b.c.now().UnixNano())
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

func (b *mailbox) fetchRing(ctx context.Context, known *resolved) (*fetchedRing, error) {
	id := known.Ref.ID
	var reply wire.KeyringReply
	if err := b.c.toSlot(ctx, b.slot, &wire.KeyringGet{Mailbox: known.Ref}, &reply); err != nil {
		return nil, err
	}
	local, err := b.c.opts.KeyStore.store.Look(id)
	ring, unread := &keystore.Ring{Mailbox: id, Name: b.name}, error(nil)
	if reply.Version > 0 {
		opened, err := b.c.identity().OpenKeyring(id, reply.Keyring)
		if err == nil {
			ring, err = keystore.ParseRing(opened, local, b.cached.Load())
		}
		unread = err
	}
	closed := false
	switch {
	case unread == nil || !known.reclaims:
	case known.inherits != nil:
		ring, unread = known.inherits.Clone(), nil
	case known.former == [32]byte{}: // they were sealed to an identity key that is saved, or lost
		ring, unread = b.c.opts.openFormer(known.Record.Owner().Key, id, reply.Keyring)
		if unread != nil {
			return nil, unread
		}
		closed = ring == nil
		if closed {
			ring = &keystore.Ring{Mailbox: id, Name: b.name}
		}
	}
	if err := cmp.Or(b.checkRingName(known, local), b.checkRingName(known, ring)); err != nil {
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
	// Either copy is enough: the other one is written anew.
	switch {
	case err != nil && (unread != nil || reply.Version == 0):
		return nil, errs.New(CodeConfig, err, "")
	case err != nil:
		b.c.log.Warn("cannot read the local copy of a mailbox's keys; using the cluster's copy", "error", err)
	case unread != nil && (local == nil || known.Record == nil ||
		isForeign(known.Record, local, known.Clocks.earliest())):
		e := errs.New(CodeBadSeal, unread, "cannot decrypt the mailbox keys that are stored in the cluster")
		e.Hint = "If sealmq id rekey was interrupted on a host of this service, run it again on that host"
		return nil, e
	case unread != nil:
		b.c.log.Warn("cannot decrypt the mailbox keys in the cluster; replacing them with the local copy",
			"error", unread)
		ring = &keystore.Ring{Mailbox: id, Name: b.name}
	}
	all, _ := ring.Clone().With(local, known.Record)
	if before := b.cached.Load(); before != nil && before.Mailbox == id && b.cachedIn.Load() != b.c.Incarnation() {
		// On a host that cannot write files, this is the last copy of the keys that were made after the backup.
		all, _ = all.With(before, known.Record)
	}
	all.Choices = b.gatherChoices(known, all)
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
func (b *mailbox) changeRing(ctx context.Context, known *resolved, edit func(*keystore.Ring) error,
) (*keystore.Ring, error) {
	if !b.keepsInCluster(known) {
		return b.changeLocalRing(ctx, known, edit)
	}
	for range changesMost {
		kept, err := b.fetchRing(ctx, known)
		if err != nil {
			return nil, err
		}
		if kept.staysLocal {
			return b.changeLocalRing(ctx, known, edit)
		}
		ring := kept.ring.Clone()
		if err := edit(ring); err != nil {
			return nil, err
		}
		sealed, err := b.c.identity().SealKeyring(ring.Mailbox, uploadablePart(ring, kept.exposed).Marshal())
		if err != nil {
			return nil, err
		}
		m := &wire.KeyringPut{Mailbox: known.Ref, Version: kept.version + 1, Keyring: sealed}
		switch err := b.c.toSlot(ctx, b.slot, m, &wire.Done{}); {
		case errs.Is(err, CodePreconditionFailed):
			continue // another client was first
		case err != nil:
			return nil, err
		}
		b.cacheRing(known, kept, ring)
		return ring, nil
	}
	b.outdated(known.Ref) // perhaps the cluster is to keep no keys any more
	return nil, errs.Unreachable(nil, "cannot update the mailbox's keys because other clients keep changing them")
}

// cacheRing remembers the keys, and copies them to the key store where that can be written.
func (b *mailbox) cacheRing(known *resolved, kept *fetchedRing, ring *keystore.Ring) {
	b.cached.Store(ring)
	b.cachedIn.Store(known.Incarnation)
	b.rememberChoices(ring.Mailbox, ring.Choices)
	if kept.local != nil && bytes.Equal(kept.local.Marshal(), ring.Marshal()) {
		return
	}
	_, err := b.c.opts.KeyStore.store.Change(ring.Mailbox, b.name, func(k *keystore.Ring) error {
		moved := k.Choices.Place != kept.local.Noted().Place
		if moved && k.Choices.Place == wire.KeysLocal {
			return nil // The file could not be read before, or has changed.
		}
		// A program that does not know of the cluster's copy may have made keys since, and may be publishing them.
		newer := k.Without(kept.local)
		all, _ := newer.With(ring, known.Record)
		if !moved {
			all.Choices = ring.Choices.With(all.Choices)
		}
		*k = *all
		return nil
	})
	if err != nil && !store.IsReadOnly(err) {
		b.c.log.Warn("cannot copy the keys of a mailbox to the key store", "error", err)
	}
}

const (
	// newClusterFor is how long a new mailbox waits for a cluster that is as new, and cannot keep keys before it has
	// seen all of its nodes. If that was in vain, later mailboxes wait for unableFor only.
	newClusterFor = 3 * time.Second
	unableFor     = 300 * time.Millisecond
)

// choosePlace tells the cluster where the private keys of a new mailbox are to be, unless somebody has said so, or not
// all nodes can keep keys yet.
func (b *mailbox) choosePlace(ctx context.Context, known *resolved, place Setting) *resolved {
	if known.Keys != wire.KeysUnset {
		return known
	}
	patience := newClusterFor
	if b.c.unable.Load() {
		patience = unableFor
	}
	ctx, stop := context.WithTimeout(ctx, patience)
	defer stop()
	m := &wire.MailboxSet{Name: b.name, ID: known.Ref.ID, Settings: []Setting{place}}
	err := b.c.toSlot(ctx, b.slot, m, &wire.Done{})
	b.c.unable.Store(err != nil)
	if err != nil {
		b.c.log.Warn("the private keys of a new mailbox are stored only on this host; to store them in the cluster, "+
			"run: sealmq mailbox set NAME keys=cluster", "error", err)
		return known
	}
	next := *known
	next.Keys = uint8(place.Value)
	return &next
}

// A restore loses the key records that were published after the backup, but senders remember them and take no older
// one. So the owner publishes a record whose version is above all that can have been lost. It need not know them: the
// version is the time of the restore.

// lostRenewals is more than the key records without a new key that can follow one with a new key. A keyring does not
// note them.
const lostRenewals = 100

// lostRecord stands for the hash of the record before, in the first one that a restored cluster gets for a mailbox.
// Only version 1 may name none.
var lostRecord = [32]byte{31: 1}

// firstVersion returns the lowest version of key records that are made in an incarnation. It ignores a restore that is
// said to be in the future: no honest node would take the records that follow such a version.
func firstVersion(incarnation uint64) uint64 {
	at := wire.RestoredAt(incarnation)
	if at.IsZero() || time.Until(at) > transport.SkewMost {
		return 0
	}
	return uint64(at.UnixMilli())
}

// resumeOwnership takes the mailbox over again if a restore has given it back to a former key of this identity.
func (b *mailbox) resumeOwnership(ctx context.Context, known *resolved) (*resolved, error) {
	if again, err := b.hadTakenOver(ctx, known); err != nil || !again {
		return known, err
	}
	if err := b.takeBack(ctx, known); err != nil {
		return nil, err
	}
	return b.current(), nil
}

// hadTakenOver reports whether this identity took the mailbox over from the one in the key record, and a restore has undone
// that. It knows from the newest record that it has seen, from its lineage, or from keys that it has inherited.
func (b *mailbox) hadTakenOver(ctx context.Context, known *resolved) (bool, error) {
	id := b.c.identity()
	if id == nil || known.Record == nil || b.owns(known) || known.Owner != b.c.Principal() ||
		known.Record.Owner().Subject != id.Name() || known.Version >= firstVersion(known.Incarnation) {
		return false, nil
	}
	if known.Behind {
		return b.c.is(known.Newest.Owner, known.Newest.Key), nil
	}
	if b.c.follows(known.Signer.Key) {
		return true, nil
	}
	ring, _ := b.c.opts.KeyStore.store.Look(known.Ref.ID) // keys that cannot be read prove nothing
	if known.Keys == wire.KeysCluster {
		if kept, err := b.fetchRing(ctx, known); err == nil {
			ring = kept.ring
		} else if errs.As(err).Retryable {
			return false, err
		}
	}
	inherited := func(key keystore.Key) bool { return key.Former == known.Record.Owner().Key }
	return ring != nil && slices.ContainsFunc(ring.Keys, inherited), nil
}

// takeBack takes the mailbox over from a former key of the identity, without anybody having asked for it. That replaces
// the keyring in the cluster, so it refuses while messages wait that the saved former key could still open.
func (b *mailbox) takeBack(ctx context.Context, known *resolved) error {
	before := *known
	before.reclaims = true
	if !b.c.follows(known.Signer.Key) {
		before.SignedTTL = 0 // a node can make up an identity that was lost
	} else if known.Keys == wire.KeysCluster {
		kept, err := b.fetchRing(ctx, &before)
		if err != nil {
			return err
		}
		if kept.closed {
			var shown wire.MailboxInfo
			if err := b.c.toSlot(ctx, b.slot, &wire.MailboxShow{Name: b.name}, &shown); err != nil {
				return err
			}
			if kept.ring.LacksAny(shown.Waiting) {
				e := needsFormerKey(known.Signer.Key)
				e.Hint += " in: sealmq mailbox reclaim --yes. Without the key, that command abandons these messages"
				return e
			}
		}
	}
	return b.takeOver(ctx, &before, [32]byte{}, nil)
}

// reclaimMailbox publishes a key record of this identity in place of another identity's. It returns false if there is no
// reason to.
func (b *mailbox) reclaimMailbox(ctx context.Context) (bool, error) {
	known, err := b.resolving.Fresh(ctx, b.c.transport, b.fetchRecord)
	if err != nil || known.Record == nil || known.Owner != b.c.Principal() {
		return false, err
	}
	if b.owns(known) {
		_, err = b.renewSignatures(ctx, known) // an earlier attempt may have stopped before that
		return false, err
	}
	return true, b.takeOver(ctx, known, [32]byte{}, nil)
}

// takeOver makes this identity the owner of the mailbox in place of the one that the key record names. If that one is
// not lost, it leaves its private keys, and what waits can still be opened.
func (b *mailbox) takeOver(ctx context.Context, known *resolved, former [32]byte, keys *keystore.Ring) error {
	if !known.MayReplace && !b.c.follows(known.Signer.Key) {
		e := errs.New(CodePermissionDenied, nil, "the mailbox owner's key has not signed this key as its successor")
		e.Hint = "Copy identity.key and identity.former, or the credentials file, from the host that has the newest " +
			"files. If they are lost, replace the identity on the host with the CA keys: sealmq id new NAME --replace"
		return e
	}
	if err := b.inheritLabels(ctx, known, known.Signer.Key); err != nil {
		return err
	}
	before := *known
	before.reclaims, before.former, before.inherits = true, former, keys
	next, err := b.rotateIfDue(ctx, &before, envelope.PolicySealed)
	if err != nil {
		return err
	}
	if !b.owns(next) {
		return errs.Unreachable(nil, "another client published keys for the mailbox concurrently")
	}
	// A program with the former key may have changed the labels just before the record was published.
	if err := b.inheritLabels(ctx, next, known.Signer.Key); err != nil {
		return err
	}
	_, err = b.renewSignatures(ctx, next)
	return err
}

// firstKeys are the keys of a mailbox that is about to be created. The client draws its id and knows that its first key
// record has version 1, so the keyring is written once, as it will be when the record is published.
type firstKeys struct {
	Clocks  clocks
	Item    wire.MailboxWanted
	Ring    *keystore.Ring // until it is stored
	Record  *envelope.KeyRecord
	Choices keystore.Choices
}

// keepsInCluster reports whether the request gives the keyring to the cluster.
func (k *firstKeys) inCluster() bool { return len(k.Item.Keyring) > 0 }

// generateFirstKeys makes the keys, the record and the signatures for a new mailbox.
func generateFirstKeys(owner *envelope.Identity, name string, id [16]byte, policy envelope.Policy, asked []Setting,
	now clocks) (k firstKeys, err error) {
	k.Clocks = now
	settings := ordered(append([]Setting{KeysSetting(true)}, asked...))
	k.Item = wire.MailboxWanted{Name: name, ID: id, Settings: settings}
	k.Ring = &keystore.Ring{Mailbox: id, Name: name}
	empty := &resolved{Ref: wire.MailboxRef{ID: id}, Clocks: k.Clocks}
	plan := empty.planKeys(nil)
	if err := plan.generateKeys(k.Ring); err != nil {
		return k, err
	}
	k.Record = nextRecord(name, empty, plan.epochs, plan.date, policy)
	if k.Item.Record, err = k.Record.Sign(owner); err != nil {
		return k, err
	}
	notePublished(k.Ring, &resolved{Record: k.Record, Version: k.Record.Version})
	k.Ring.Choices = withSettings(k.Ring, settings, k.Clocks.Local, true)
	k.Ring.Choices.Policy = k.Record.Policy & keystore.NotedPolicies
	k.Choices = k.Ring.Choices
	if needsConsent(settings) {
		k.Item.SetReceiptConsent(owner.SignReceiptConsent(name, id))
	}
	if life := lifeToSign(settings); life > 0 {
		noteLife(k.Ring, life.Truncate(time.Minute), keyringTime(k.Clocks, life))
		k.Item.SignedLife, err = owner.SignLife(id, life)
	}
	if err == nil && extendsKeys(settings) {
		var signed []byte
		signed, err = extendRecord(owner, k.Record, extensionLength(lifeToSign(settings), settings...))
		k.Item.SetExtension(signed)
	}
	if err == nil && valueOf(settings, wire.SettingKeys) == wire.KeysCluster {
		k.Item.Keyring, err = owner.SealKeyring(id, uploadablePart(k.Ring, nil).Marshal())
	}
	return k, err
}

// sealForExport returns the keyring, sealed to the identity, or nil if the keys must stay on the owner's hosts.
func (b *mailbox) sealForExport(ctx context.Context, known *resolved) ([]byte, error) {
	ring, err := b.loadRing(ctx, known)
	if err != nil || ring == nil || keysAreLocal(known, ring) {
		return nil, err
	}
	var exposed *keystore.Ring
	if ring.Choices.Withheld > 0 {
		kept, err := b.fetchRing(ctx, known)
		if err != nil {
			return nil, err
		}
		exposed = kept.exposed
	}
	return b.c.identity().SealKeyring(ring.Mailbox, uploadablePart(ring, exposed).Marshal())
}

// takeBackImported takes over a mailbox that a former key of the identity has imported.
func (b *mailbox) takeBackImported(ctx context.Context, known *resolved) error {
	before := *known
	before.skipEpochs = importSkipsEpochs
	return b.takeBack(ctx, &before)
}

// importRing adds keys to the mailbox's keyring. exported has those that the export has brought, sealed to the
// identity. clashes are the epochs for which the keyring has other keys.
func (b *mailbox) importRing(ctx context.Context, known *resolved, keys, exported *keystore.Ring,
) (ring *keystore.Ring, clashes []uint32, err error) {
	b.c.forgetNames(b.name) // The export says which choices the mailbox has.
	importing := *known
	importing.imported = exported
	ring, err = b.changeRing(ctx, &importing, func(k *keystore.Ring) error {
		k.Choices = k.Choices.With(keys.Choices)
		clashes = adoptKeys(k, keys, keyringTime(known.Clocks, keys.Life))
		return nil
	})
	return ring, clashes, err
}

// importRecord publishes the key record of an export as it was. A record of a former identity key or
// from the future is not published: the mailbox gets new epoch keys instead.
//
// In the cluster that the export is from, senders may have seen later records, of this mailbox or of another with its
// name, and take no older one. So a new record follows there, as after a restore. Its version is at least the current
// time, because an earlier restore or import may have made the deleted mailbox skip versions.
func (b *mailbox) importRecord(ctx context.Context, known *resolved, record *envelope.KeyRecord, raw []byte,
	sameCluster bool) (_ *resolved, err error) {
	switch owner := record.Owner(); {
	case known.Record != nil:
	case b.c.is(owner.Subject, owner.Key) && record.Signed().Sub(known.Clocks.Cluster) <= envelope.ClockSkew:
		known, err = b.publishRecord(ctx, known, record, raw)
	default:
		first := *known
		first.skipEpochs = importSkipsEpochs
		if sameCluster {
			first.minVersion = uint64(known.Clocks.running().UnixMilli())
		}
		known, err = b.rotateIfDue(ctx, &first, record.Policy)
	}
	if err == nil && sameCluster && known.Record != nil && known.Record.Hash() == record.Hash() {
		old := *known
		old.Behind, old.skipEpochs = true, importSkipsEpochs
		old.minVersion = uint64(known.Clocks.running().UnixMilli())
		known, err = b.rotateIfDue(ctx, &old, record.Policy)
	}
	return known, err
}
