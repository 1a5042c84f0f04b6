package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

const (
	// epochLength is how long messages are sealed to one key.
	epochLength = 7 * 24 * time.Hour
	// recordLength is how long a key record is valid. Others can send to an owner that has been away for up to that
	// long.
	recordLength = envelope.MaxValidity
	// checkEvery is how often an owner that receives checks whether its keys are due for renewal.
	checkEvery = time.Hour
	// retryAfter is how soon it tries again while senders may be waiting for a key record.
	retryAfter = 10 * time.Second
	// takeOverAfter is how long a client leaves a key record alone that was made with another keyring. Without that
	// delay, two keyrings that share a mailbox by mistake would replace each other's records for ever.
	takeOverAfter = 24 * time.Hour
	// recordLeftLeast is for how long senders must still be able to use a key record during a clock hold.
	recordLeftLeast = 24 * time.Hour
)

// renewIfDue returns what is known about the mailbox. If this client owns the mailbox, it also renews its keys, so that one
// is always in use and the next one is already published. It destroys old keys once no message waits for them.
func (b *mailbox) renewIfDue(ctx context.Context) (known *resolved, err error) {
	b.mu.Lock()
	known = b.known
	left := b.checkAt.Sub(b.c.now()) // It is above checkEvery if the clock was set back.
	fresh := b.isCurrent(known) && b.checkedID == known.Ref.ID && b.checkedIn == known.Incarnation &&
		left > 0 && left <= checkEvery
	b.mu.Unlock()
	if fresh {
		return known, nil
	}
	err = b.c.retry(ctx, func(ctx context.Context) (err error) {
		known, err = b.checking.Do(ctx, b.c.transport, b.checkKeys)
		return err
	})
	return known, err
}

func (b *mailbox) checkKeys(ctx context.Context) (*resolved, error) {
	began := b.c.now()
	known, err := b.resolving.Fresh(ctx, b.c.transport, b.fetchRecord)
	if err != nil {
		return nil, err
	}
	if known, err = b.resumeOwnership(ctx, known); err != nil {
		return nil, err
	}
	pause := checkEvery
	if known, err = b.renewSignatures(ctx, known); err != nil {
		b.c.log.Warn("cannot renew the signature of a mailbox's settings", "error", pinstore.Nameless(err))
		pause = retryAfter
	}
	if b.owns(known) {
		next, err := b.rotateIfDue(ctx, known, envelope.PolicySealed)
		ring, _ := b.cachedRing(known)
		switch _, _, held := ring.Epochs(); {
		case err == nil:
			known = next
		case !held || known.Record == nil:
			return nil, err
		default:
			// The keys that were published before are valid for weeks, so receiving can go on.
			b.c.log.Warn("cannot renew the keys of a mailbox", "error", pinstore.Nameless(err))
			if known.Version < known.leastVersion(ring) || known.Extends || known.Clocks.misdates(known.Record) {
				pause = retryAfter
			}
		}
	}
	again := began.Add(checkEvery) // A clock that has jumped meanwhile makes the next look due.
	if pause < checkEvery {
		again = b.c.now().Add(pause)
	}
	b.mu.Lock()
	b.checkAt, b.checkedID, b.checkedIn = again, known.Ref.ID, known.Incarnation
	b.mu.Unlock()
	return known, nil
}

// owns reports whether this client owns the mailbox. The key record decides. If there is none yet, the client trusts
// what the nodes say, because they accept the first record only from the owner.
func (b *mailbox) owns(known *resolved) bool {
	id := b.c.identity()
	if id == nil {
		return false
	}
	if known.Record == nil || known.reclaims {
		return known.Owner == b.c.Principal()
	}
	return known.Record.Owner().Key == id.PublicKey()
}

// rotateIfDue renews the mailbox's keys if they are due. The first record gets policy; later ones keep it.
func (b *mailbox) rotateIfDue(ctx context.Context, known *resolved, policy envelope.Policy) (*resolved, error) {
	if known.Record == nil {
		inherited, err := b.inheritChoices(ctx, known)
		if err != nil {
			return nil, err
		}
		policy |= inherited.Policy
		known = b.choosePlace(ctx, known, KeysSetting(!inherited.Local))
	}
	ring, err := b.loadRing(ctx, known)
	if err != nil {
		return nil, err
	}
	if ring.PublishedAfter(known.Version) {
		// Either another keeper has just published a record, or the cluster has lost one.
		if fresh, err := b.resolving.Fresh(ctx, b.c.transport, b.fetchRecord); err != nil || fresh.Version != known.Version {
			return fresh, err
		}
	}
	least, last := known.leastVersion(ring), max(known.Version, ring.LastPublished())
	ring = known.markInherited(ring)
	b.c.warnOfClocks(known.Clocks)
	b.warnOfUndoneChoices(known, ring)
	lacks := known.Record != nil && !known.reclaims && last == known.Version &&
		isForeign(known.Record, ring, known.Clocks.earliest())
	if lacks && keysAreLocal(known, ring) {
		b.c.log.Warn("not creating keys for a mailbox because its private keys are on another host")
		return known, nil // new ones would take that host's messages away
	}
	if lacks {
		b.c.log.Warn("this host lacks keys that its identity published; to store them in the cluster, run: sealmq " +
			"mailbox set NAME keys=cluster")
	}
	if plan := known.planKeys(ring); plan.waits || !plan.due && known.Version >= least {
		b.tidyRing(ctx, known, ring)
		b.noteName(known, ring)
		return b.renewExtension(ctx, known)
	}
	// The private keys must be on disk, and read back from there, before anybody can seal to them.
	var plan keyPlan
	ring, err = b.changeRing(ctx, known, func(k *keystore.Ring) error {
		if k.PublishedAfter(last) {
			return errOtherKeeper
		}
		*k = *known.markInherited(k)
		noteBeforeNewKeys(k, known)
		noteInUse(k, known)
		// Note which keys the current record published before the next record replaces it: after that, no record says
		// so.
		notePublished(k, known)
		plan = known.planKeys(k)
		if plan.waits {
			return errOtherKeeper
		}
		plan.highest += known.skipEpochs
		return plan.generateKeys(k)
	})
	if errors.Is(err, errOtherKeeper) {
		if known, err = b.resolving.Fresh(ctx, b.c.transport, b.fetchRecord); err == nil {
			_, err = b.loadRing(ctx, known) // senders may be using the other's keys already
		}
		return known, err
	} else if errors.As(err, new(*Error)) {
		return nil, err
	} else if err != nil {
		return nil, errs.New(CodeConfig, err, "")
	}
	if known, err = b.publishPlan(ctx, known, plan, least, policy, ring.Choices.Policy); err != nil {
		return nil, err
	}
	b.tidyRing(ctx, known, ring)
	b.noteName(known, ring)
	return b.renewExtension(ctx, known)
}

// publishPlan publishes a record with the planned keys and at least the given version. The first record gets policy,
// and every record what the owner has chosen.
func (b *mailbox) publishPlan(ctx context.Context, known *resolved, plan keyPlan, least uint64,
	policy, chosen envelope.Policy) (*resolved, error) {
	record := nextRecord(b.name, known, plan.epochs, plan.date, policy)
	record.Policy |= chosen
	record.Version = max(record.Version, least)
	if record.Version > 1 && known.Record == nil {
		record.Previous = lostRecord
	}
	next, err := b.signAndPublish(ctx, known, record)
	if errs.Is(err, CodePreconditionFailed) && record.Version > known.Version+1 && (plan.due || known.Behind) {
		// Versions were lost, or signed for a node that claimed a restore, and this cluster lets none be skipped.
		record = nextRecord(b.name, known, plan.epochs, plan.date, policy)
		record.Policy |= chosen
		next, err = b.signAndPublish(ctx, known, record)
	}
	if err != nil {
		return nil, err
	}
	if next.Record != nil && next.Version == record.Version {
		b.c.log.Info("published a key record", "version", record.Version,
			"epoch", plan.epochs[len(plan.epochs)-1].Number)
	}
	return next, nil
}

// errOtherKeeper means that another process with the same keyring has published a key record in the meantime.
var errOtherKeeper = errors.New("another keeper was first")

// notePublished notes which keys are in a record. It assumes that keys with lower numbers were in an earlier record,
// because a process may have ended before it noted that: keeping a useless key costs less than losing one that messages
// wait for.
func notePublished(k *keystore.Ring, known *resolved) {
	if known.Record == nil {
		return
	}
	highest := known.Record.Epochs[len(known.Record.Epochs)-1].Number
	for i := range k.Keys {
		key := &k.Keys[i]
		if key.Published == 0 && key.Number() <= highest && !lostRace(known.Record, *key) {
			key.Published = known.Version
		}
	}
}

// lostRace reports whether a record has a different key under the number of this key. Only then is it certain that two
// processes made a key for the same epoch, that the other one was published, and that nobody ever sealed to this one.
func lostRace(record *envelope.KeyRecord, key keystore.Key) bool {
	e, missing := record.Epoch(key.Number())
	return missing == nil && e.ID() != key.ID()
}

func (b *mailbox) signAndPublish(ctx context.Context, known *resolved, record *envelope.KeyRecord) (*resolved, error) {
	raw, err := record.Sign(b.c.identity())
	if err != nil {
		return nil, errs.New(CodeInternal, err, "cannot sign the key record")
	}
	return b.publishRecord(ctx, known, record, raw)
}

// publishRecord stores a record if the one before it is still the newest. If another process published a record first,
// publishRecord returns that one.
func (b *mailbox) publishRecord(ctx context.Context, known *resolved, record *envelope.KeyRecord, raw []byte,
) (*resolved, error) {
	message := &wire.KeyRecordPublish{
		Mailbox: known.Ref, Name: b.name, Version: record.Version, OwnerKey: record.Owner().Key, Record: raw,
	}
	if known.Record != nil {
		message.PreviousHash = record.Previous
	} else {
		b.repin(true)
	}
	message.SetLineage(b.c.identity().Lineage())
	var done wire.Done
	err := b.c.toSlot(ctx, b.slot, message, &done)
	if err != nil && !errs.Is(err, CodePreconditionFailed) {
		return nil, err
	}
	fresh, asked := b.resolving.Fresh(ctx, b.c.transport, b.fetchRecord)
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

// keyPlan says which epochs the next key record has.
type keyPlan struct {
	epochs  []envelope.EpochPublic
	missing []epochSpan // later epochs, whose keys must still be generated
	highest uint32      // the highest number ever used
	date    time.Time   // of the record
	due     bool        // a new record must be published
	waits   bool        // the record is of another keyring, and is left alone for now
}

type epochSpan struct{ from, until time.Time }

// planKeys decides what the next key record holds, and how it is dated.
func (r *resolved) planKeys(ring *keystore.Ring) keyPlan {
	now, running := r.Clocks.earliest(), r.Clocks.running()
	date, misdated := now, r.Clocks.misdates(r.Record)
	if r.Record != nil && !misdated {
		// Senders take a record that is dated before the previous one for a rollback.
		date = laterOf(now, r.Record.Signed())
		now = laterOf(now, r.Record.Epochs[0].NotBefore)
		if !r.reclaims && isYoungAndForeign(r.Record, ring, now) {
			return keyPlan{waits: true}
		}
	}
	plan := planEpochs(r.Record, ring, now)
	plan.date = date
	needed := running.Add(recordLeftLeast)
	switch {
	case misdated, r.Record == nil, r.Record.UsableUntil().Before(needed), ring.Noted().Policy&^r.Record.Policy != 0:
		plan.due = true
	case date.After(now.Add(epochLength)) && !r.Clocks.agree():
		plan.due = r.reclaims || isForeign(r.Record, ring, now) // The record was made for this clock hold, as below.
	}
	if date.Add(recordLength).Before(needed) {
		// The clock hold is so long that a record of the confirmed time would have expired. This one serves whichever
		// time is right. Its keys are new, or nodes could have old ones signed for ever by claiming a hold.
		plan.date = running
		plan.epochs = nil
		plan.missing = []epochSpan{epochFrom(now), epochFrom(running)}
	}
	return plan
}

func epochFrom(t time.Time) epochSpan {
	begin := t.Truncate(time.Minute)
	return epochSpan{begin, begin.Add(epochLength)}
}

// isYoungAndForeign reports whether a record was made with another keyring, and must be left alone for now.
func isYoungAndForeign(record *envelope.KeyRecord, ring *keystore.Ring, now time.Time) bool {
	return ring != nil && len(ring.Keys) > 0 && isForeign(record, ring, now) &&
		now.Before(record.Signed().Add(takeOverAfter)) && !ring.PublishedAfter(record.Version)
}

// planEpochs decides what the next key record holds: the current epoch and the next one, both with keys in this
// keyring. Epoch numbers go up and are never reused.
func planEpochs(record *envelope.KeyRecord, ring *keystore.Ring, now time.Time) keyPlan {
	var plan keyPlan
	usable, highest := usableEpochs(record, ring, now)
	plan.highest = highest
	current := -1
	for i := range usable {
		if !usable[i].NotBefore.After(now) {
			current = i
		}
	}
	if current < 0 {
		// No epoch covers the present. A later one may exist, but a new epoch for the present would get a higher number
		// than that one, so both are made anew.
		plan.missing = []epochSpan{epochFrom(now), epochFrom(now.Add(epochLength))}
	} else {
		plan.epochs = []envelope.EpochPublic{usable[current]}
		// A key that begins only after a gap was made by a wrong clock, and is passed over.
		end, later := usable[current].NotAfter, usable[current+1:]
		if i := slices.IndexFunc(later, func(e envelope.EpochPublic) bool { return !e.NotBefore.After(end) }); i >= 0 {
			plan.epochs = append(plan.epochs, later[i])
		} else {
			plan.missing = []epochSpan{epochFrom(end)}
		}
	}
	plan.due = len(plan.missing) > 0 || record == nil || record.NotAfter.Sub(now) < recordLength/2 ||
		!hasEpochs(record, plan.epochs)
	return plan
}

// usableEpochs returns the epochs that have not ended, in ascending order: those in the record whose private keys are
// in the keyring, and those whose keys were generated but not published yet. highest is the highest number ever used.
func usableEpochs(record *envelope.KeyRecord, ring *keystore.Ring, now time.Time,
) (usable []envelope.EpochPublic, highest uint32) {
	if record != nil {
		highest = record.Epochs[len(record.Epochs)-1].Number
		for _, e := range record.Epochs {
			if e.NotAfter.After(now) && ring.Present(e.ID()) != nil {
				usable = append(usable, e)
			}
		}
	}
	if ring == nil {
		return usable, highest
	}
	for _, key := range ring.Keys {
		if key.Number() > highest && key.Published == 0 && key.Former == ([32]byte{}) &&
			key.Public().NotAfter.After(now) {
			usable = append(usable, key.Public())
		}
	}
	if n := len(ring.Keys); n > 0 {
		highest = max(highest, ring.Keys[n-1].Number())
	}
	return usable, highest
}

// isForeign reports whether a record has an epoch that has not ended and whose private key is not in the keyring.
func isForeign(record *envelope.KeyRecord, ring *keystore.Ring, now time.Time) bool {
	return slices.ContainsFunc(record.Epochs, func(e envelope.EpochPublic) bool {
		return e.NotAfter.After(now) && ring.Find(e.ID(), e.Number) == nil
	})
}

// hasEpochs reports whether a record holds all these epochs.
func hasEpochs(record *envelope.KeyRecord, epochs []envelope.EpochPublic) bool {
	for _, e := range epochs {
		if _, err := record.Epoch(e.Number); err != nil {
			return false
		}
	}
	return true
}

// generateKeys generates the missing keys and adds them to the keyring.
func (p *keyPlan) generateKeys(k *keystore.Ring) error {
	for _, span := range p.missing {
		p.highest++
		key, err := envelope.GenerateEpochKey(p.highest, span.from, span.until)
		if err != nil {
			return err
		}
		k.Keys = append(k.Keys, keystore.Key{EpochKey: key})
		p.epochs = append(p.epochs, key.Public())
	}
	p.missing = nil
	return nil
}

// nextRecord returns the record that follows the known one, without its signature.
func nextRecord(name string, known *resolved, epochs []envelope.EpochPublic, now time.Time, policy envelope.Policy,
) *envelope.KeyRecord {
	r := &envelope.KeyRecord{
		MailboxID: known.Ref.ID, Name: name, Version: known.Version + 1, NotAfter: now.Add(recordLength),
		Policy: policy, Epochs: epochs,
	}
	if known.Record != nil {
		r.Previous = known.Record.Hash()
		r.Policy = known.Record.Policy
	}
	if known.Behind && known.Newest.Mailbox == known.Ref.ID {
		r.Policy = known.Newest.Policy
	}
	return r
}

// renewTTL signs the TTL of the client's own mailbox again if the signature is another key's. It signs no more than the
// keyring has noted: otherwise a node, or a thief of a former key, could make the owner keep epoch keys for longer.
func (b *mailbox) renewTTL(ctx context.Context, known *resolved) (*resolved, error) {
	if !known.StaleTTL || !b.owns(known) {
		return known, nil
	}
	var shown wire.MailboxInfo
	if err := b.c.toSlot(ctx, b.slot, &wire.MailboxShow{Name: b.name}, &shown); err != nil {
		return known, b.c.lacksOn(b.name, wire.ActionStat, err)
	}
	ring, err := b.loadRing(ctx, known)
	if err != nil {
		return known, err
	}
	ttl := limitTTL(b.recallChoices(known.Ref.ID), lifeToSign(shown.Settings()))
	if whole := ttl.Truncate(time.Minute); ring == nil || whole > ring.Life || whole <= envelope.UsualLife {
		b.c.log.Warn("a mailbox's TTL is not signed by its owner, so messages expire after 14 days; if the TTL is " +
			"correct, set it again with: sealmq mailbox set NAME ttl=TIME")
		return known, nil
	}
	if err := b.signAndSet(ctx, known.Ref.ID, []Setting{LifeSetting(ttl)}); err != nil {
		return known, err
	}
	fresh, err := b.resolving.Fresh(ctx, b.c.transport, b.fetchRecord)
	if err != nil {
		return known, err
	}
	return fresh, nil
}

// checkSoon has the next call of renewIfDue ask the cluster and look at the keys.
func (b *mailbox) checkSoon() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.checkAt = time.Time{}
}
