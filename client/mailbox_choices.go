package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// This file alone decides what an owner may sign and upload. Nodes can hide a setting or show an older signature, so
// the keyring notes the owner's choices: where the keys are, the policy, keys-last, the TTL and receipts.
//
// The note only ever forbids. A signature that it does not contradict counts, because older programs note nothing. The
// note never hastens the destruction of keys, because senders follow the TTL that the nodes show them. An extension
// does not say whether it stands for keys-last=ttl or 1y, so a year needs both a signature and the note.

// allowed is what the owner may sign of the settings that the nodes show.
type allowed struct {
	ttl       time.Duration // 0 for a TTL that needs no signature
	extension bool
	keysLast  Setting // what the extension stands for
	receipts  bool
}

func allowedBy(noted keystore.Choices, known *resolved) allowed {
	return allowed{
		ttl:       limitTTL(noted, known.SignedTTL),
		extension: known.Extends && !noted.Extension.IsOff(),
		keysLast:  notedKeysLast(noted),
		receipts:  known.Consent != consentNone && !noted.Receipts.IsOff(),
	}
}

func notedKeysLast(noted keystore.Choices) Setting {
	if noted.Extension.Value == wire.KeysLastYear {
		return KeysLastYearSetting()
	}
	return KeysLastSetting(true)
}

// limitTTL returns the chosen TTL in place of a longer one that the owner may have signed before that choice.
func limitTTL(noted keystore.Choices, shown time.Duration) time.Duration {
	if minutes := uint64(shown / time.Minute); minutes > noted.TTL.Value && minutes <= noted.LongestTTL {
		return time.Duration(noted.TTL.Value) * time.Minute
	}
	return shown
}

// loadAllowed reads the keyring, and returns what it allows.
func (b *mailbox) loadAllowed(ctx context.Context, known *resolved) (allowed, error) {
	if _, err := b.loadRing(ctx, known); err != nil {
		return allowed{}, err
	}
	return allowedBy(b.recallChoices(known.Ref.ID), known), nil
}

// maySignReceipts asks for the keyring only before it refuses, because another host may have turned signing on.
func (b *mailbox) maySignReceipts(ctx context.Context, known *resolved) bool {
	may := func() bool { return allowedBy(b.recallChoices(known.Ref.ID), known).receipts }
	if known.Consent == consentNone || !b.owns(known) {
		return false
	}
	b.rememberStoredChoices(known.Ref.ID)
	if may() {
		return true
	}
	_, err := b.loadRecentRing(ctx)
	return err == nil && may()
}

// warnOfUndoneChoices says where the nodes show a weaker setting than the keyring allows.
func (b *mailbox) warnOfUndoneChoices(known *resolved, ring *keystore.Ring) {
	for _, text := range b.findUndoneChoices(known, ring) {
		b.c.report(Event{Kind: EventWarning, Mailbox: b.name, Err: errors.New(text)}, text)
	}
}

func (b *mailbox) findUndoneChoices(known *resolved, ring *keystore.Ring) (all []string) {
	const advice = "; on a host with the keyring, set the value that you want with: sealmq mailbox set"
	may := allowedBy(b.recallChoices(known.Ref.ID), known)
	if known.Keys == wire.KeysCluster && keysAreLocal(known, ring) {
		all = append(all, "the cluster shows keys=cluster, but this host keeps the mailbox's keys local; if you have "+
			"chosen keys=cluster, set it on this host too, and otherwise the identity key may be stolen")
	}
	if known.Extends && !may.extension {
		all = append(all, "the cluster shows keys-last=ttl or 1y, which the owner has turned off"+advice)
	}
	if known.Consent != consentNone && !may.receipts {
		all = append(all, "the cluster shows receipts=signed, which the owner has turned off"+advice)
	}
	if known.SignedTTL != may.ttl {
		all = append(all, "the cluster shows a TTL that the owner has shortened"+advice)
	}
	if known.Record != nil && ring.Noted().Policy&^known.Record.Policy != 0 {
		all = append(all, "the cluster shows a key record with a weaker policy than the owner has chosen; the "+
			"identity key may be stolen")
	}
	return all
}

// keysAreLocal reports whether a keyring, as loadRing returns it, must stay on the owner's hosts.
func keysAreLocal(known *resolved, ring *keystore.Ring) bool {
	place := ring.Noted().Place
	return known.Keys == wire.KeysLocal || place == wire.KeysLocal ||
		known.Keys == wire.KeysCluster && place != wire.KeysCluster
}

// placeKeys decides whether this host follows nodes that show keys=cluster, and up to which epoch it withholds its keys
// even so. exposed has the keys that are sealed to the identity already. A thief of the identity key can forge it, so
// only a private key in it proves that a host with the keyring has agreed.
func placeKeys(known *resolved, local, exposed *keystore.Ring) (follows bool, withheld uint32) {
	noted := local.Noted()
	_, highest, held := local.Epochs()
	isExposed := func(key keystore.Key) bool { return exposed.Entry(key.ID()) != nil }
	inUse := exposed != nil && len(exposed.Keys) > 0 &&
		(known.Record == nil || exposed.Entry(known.Record.Epochs[len(known.Record.Epochs)-1].ID()) != nil)
	switch {
	case known.releasesKeys:
		return true, 0
	case noted.Place == wire.KeysCluster:
		return true, noted.Withheld
	case !held:
		return noted.Place != wire.KeysLocal || inUse, 0
	case noted.Place == wire.KeysLocal:
		return isExposed(local.Keys[len(local.Keys)-1]), highest
	case slices.ContainsFunc(local.Keys, isExposed):
		return true, 0
	}
	// Without a note, local keys look just like an old copy of the cluster's.
	return inUse, highest
}

// uploadablePart returns the part of a keyring that may be sealed to the identity and leave this host.
func uploadablePart(ring, exposed *keystore.Ring) *keystore.Ring {
	part := ring.Clone()
	part.Choices = ring.Choices.Shared()
	part.Keys = slices.DeleteFunc(part.Keys, func(key keystore.Key) bool {
		return key.Number() <= ring.Choices.Withheld && exposed.Entry(key.ID()) == nil
	})
	return part
}

// checkRingName refuses the keyring of another mailbox. Without a key record, the id is only the nodes' word.
func (b *mailbox) checkRingName(known *resolved, ring *keystore.Ring) error {
	if known.Record == nil && ring != nil && !ring.IsFor(b.name) {
		return errs.New(CodeBadSeal, envelope.ErrWrongMailbox, "the node returned the id of another mailbox")
	}
	return nil
}

// gatherChoices returns the note that a keyring should have. It adds what this process remembers, and the strict
// choices that the nodes show, which gives the keyrings of older programs their note.
func (b *mailbox) gatherChoices(known *resolved, ring *keystore.Ring) keystore.Choices {
	noted := ring.Choices
	if !b.owns(known) {
		return noted
	}
	if known.Record != nil {
		noted.Policy |= known.Record.Policy & keystore.NotedPolicies
	}
	if known.Keys == wire.KeysLocal && noted.Place == wire.KeysUnset && len(ring.Keys) > 0 {
		noted.Place = wire.KeysLocal
	}
	return b.rememberChoices(known.Ref.ID, noted)
}

// noteBeforeNewKeys notes the choices that follow from making keys.
func noteBeforeNewKeys(k *keystore.Ring, known *resolved) {
	if len(k.Keys) == 0 && k.Choices.Place != wire.KeysLocal {
		k.Choices.Place = wire.KeysCluster
		if known.Keys == wire.KeysLocal {
			k.Choices.Place = wire.KeysLocal
		}
	}
	if known.reclaims && !known.Extends && k.Choices.Extension.At == 0 {
		// An extension that the former key signs later must not count. Every explicit choice overrides this one.
		k.Choices.Extension.At = 1
	}
}

// rememberedChoices outlast an older keyring from the nodes, on a host that cannot write its key store.
type rememberedChoices struct {
	mailbox [16]byte
	choices keystore.Choices
	readAt  time.Time // when rememberStoredChoices last read the key store
}

// rememberChoices merges choices with those that this process has seen, and returns the result.
func (b *mailbox) rememberChoices(id [16]byte, noted keystore.Choices) keystore.Choices {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.chosen != nil && b.chosen.mailbox == id {
		noted = noted.With(b.chosen.choices)
		b.chosen.choices = noted.Shared()
	} else if shared := noted.Shared(); shared != (keystore.Choices{}) {
		b.chosen = &rememberedChoices{mailbox: id, choices: shared}
	}
	return noted
}

// rememberStoredChoices reads the key store's note once in checkEvery. It does not ask the nodes, because they can make
// every loadRing fail while receiving goes on.
func (b *mailbox) rememberStoredChoices(id [16]byte) {
	b.mu.Lock()
	fresh := b.chosen != nil && b.chosen.mailbox == id && time.Since(b.chosen.readAt) < checkEvery
	b.mu.Unlock()
	if fresh {
		return
	}
	ring, err := b.c.opts.KeyStore.store.Look(id)
	b.c.warnUnnoted(err)
	noted := ring.Noted().Shared()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.chosen != nil && b.chosen.mailbox == id {
		noted = noted.With(b.chosen.choices)
	}
	b.chosen = &rememberedChoices{id, noted, time.Now()}
}

func (b *mailbox) recallChoices(id [16]byte) keystore.Choices {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.chosen == nil || b.chosen.mailbox != id {
		return keystore.Choices{}
	}
	return b.chosen.choices
}

func isChoice(s Setting) bool {
	return s.Setting == wire.SettingKeys || s.Setting == wire.SettingKeysLast || s.Setting == wire.SettingLife ||
		s.Setting == wire.SettingReceipts
}

// withSettings returns the note of a keyring after the owner has asked for settings. Unless anew is set, a value that
// is noted already keeps its date.
func withSettings(k *keystore.Ring, settings []Setting, now time.Time, anew bool) keystore.Choices {
	noted := k.Choices
	choose := func(c *keystore.Choice, value uint64) {
		if anew || c.At == 0 || c.Value != value {
			*c = c.Next(value, now)
		}
	}
	for _, s := range ordered(settings) {
		switch {
		case s == KeysSetting(true), s == KeysSetting(false):
			noted.Place, noted.Withheld = uint8(s.Value), 0
		case s.Setting == wire.SettingKeysLast:
			choose(&noted.Extension, min(s.Value, wire.KeysLastYear))
		case s.Setting == wire.SettingReceipts:
			choose(&noted.Receipts, min(s.Value, 1))
		case s.Setting == wire.SettingLife:
			choose(&noted.TTL, uint64(lifeToSign(settings)/time.Minute))
			noted.LongestTTL = max(noted.LongestTTL, noted.TTL.Value, uint64(k.Life/time.Minute))
		}
	}
	return noted
}

// chooseSettings changes settings because the program has asked for it. It notes them afterwards, so that a request that fails
// changes nothing.
func (b *mailbox) chooseSettings(ctx context.Context, id [16]byte, settings []Setting) error {
	if err := b.signAndSet(ctx, id, settings); err != nil {
		return err
	}
	if !slices.ContainsFunc(settings, isChoice) || b.c.mayOwn() != nil {
		return nil
	}
	// The nodes must not prevent the note by showing another mailbox, or none.
	pinned, _ := b.newest()
	known, err := b.resolve(ctx, 0)
	owns := err == nil && b.owns(known)
	if pinned != nil && b.c.is(pinned.Owner, pinned.Key) && (!owns || known.Record == nil) {
		b.noteOnThisHost(ctx, pinned.Mailbox, settings)
	}
	if owns {
		return b.noteSettings(ctx, known, settings, true)
	}
	b.noteOnThisHost(ctx, id, settings)
	if err != nil && (errs.As(err).Retryable || ctx.Err() != nil) {
		return errs.WithOutcome(errs.As(err), true)
	}
	return nil
}

// noteSettings notes settings that the cluster has accepted, in every copy of the keyring. For anew, see withSettings.
func (b *mailbox) noteSettings(ctx context.Context, known *resolved, settings []Setting, anew bool) error {
	if !slices.ContainsFunc(settings, isChoice) {
		return nil
	}
	if !anew {
		ring, err := b.loadRing(ctx, known)
		if err == nil && ring != nil && withSettings(ring, settings, b.c.now(), false) == ring.Choices {
			return nil
		}
	}
	asked, place := *known, valueOf(settings, wire.SettingKeys)
	if place == wire.KeysLocal {
		asked.Keys = wire.KeysLocal
	}
	change := b.changeLocalRing // A rekey passes over a mailbox without keys, so the cluster gets no keyring yet.
	if known.Record != nil {
		change, asked.releasesKeys = b.changeRing, place == wire.KeysCluster
	}
	ring, err := change(ctx, &asked, func(k *keystore.Ring) error {
		k.Choices = withSettings(k, settings, b.c.now(), anew)
		return nil
	})
	if err != nil {
		b.noteOnThisHost(ctx, known.Ref.ID, settings)
		if asked.releasesKeys || ctx.Err() != nil {
			return errs.WithOutcome(errs.As(err), true)
		}
		b.c.warn(b.name, "a setting was changed, but cannot be noted in the mailbox's keyring, so a node could undo "+
			"it; set it again later: %v", pinstore.Nameless(err))
	} else if place != wire.KeysUnset {
		note := b.c.readNameNote(b.name)
		note.Local = ring.Noted().Place == wire.KeysLocal
		b.c.writeNameNotes(map[string]keystore.NameNote{b.name: note})
		if asked.releasesKeys && isForeign(known.Record, ring, known.Clocks.earliest()) {
			b.c.warn(b.name, "this host lacks the mailbox's keys, so it has not uploaded them; if another host has "+
				"them, set keys=cluster there too, or that host will miss new messages")
		}
	}
	return nil
}

// noteOnThisHost notes settings without the nodes' help. It never ends keys=local.
func (b *mailbox) noteOnThisHost(ctx context.Context, id [16]byte, settings []Setting) {
	note := func(k *keystore.Ring) error {
		k.Choices = b.rememberChoices(id, k.Choices)
		k.Choices = b.rememberChoices(id, k.Choices.With(withSettings(k, settings, b.c.now(), true)))
		return nil
	}
	if kept := b.cached.Load(); kept != nil && kept.Mailbox == id {
		note(kept.Clone())
	}
	ring, err := b.c.opts.KeyStore.store.Look(id)
	if ring != nil && ring.IsFor(b.name) {
		_, err = b.changeStoredRing(ctx, id, note)
	}
	b.c.warnUnnoted(err)
}

// A node can claim that a mailbox was deleted, and so have it made anew with another id. So keys=local and the policy
// pass to the next mailbox with the name, unless this host deletes the old one or is told to create a new one.

func nameNoteOf(noted keystore.Choices) keystore.NameNote {
	return keystore.NameNote{Local: noted.Place == wire.KeysLocal, Policy: noted.Policy}
}

// noteName notes the choices of a mailbox that has a key record under its name.
func (b *mailbox) noteName(known *resolved, ring *keystore.Ring) {
	if known.Record != nil && ring != nil && b.owns(known) {
		b.c.writeNameNotes(map[string]keystore.NameNote{b.name: nameNoteOf(b.gatherChoices(known, ring))})
	}
}

// forgetNames lets the next mailboxes with these names start with the defaults.
func (c *Client) forgetNames(names ...string) {
	notes := make(map[string]keystore.NameNote, len(names))
	for _, name := range names {
		notes[name] = keystore.NameNote{}
	}
	c.writeNameNotes(notes)
}

// inheritChoices returns the choices for the first keys of a mailbox that the nodes show without a key record.
func (b *mailbox) inheritChoices(ctx context.Context, known *resolved) (keystore.NameNote, error) {
	note := b.c.readNameNote(b.name)
	ring, _ := b.c.opts.KeyStore.store.Look(known.Ref.ID) // The caller's next look reports an error.
	if ring == nil && note != (keystore.NameNote{}) {
		b.c.warnInherited(b.name)
	}
	if _, _, held := ring.Epochs(); held || !note.Local {
		note.Local = ring.Noted().Place == wire.KeysLocal
		return note, nil
	}
	if _, err := b.changeLocalRing(ctx, known, func(k *keystore.Ring) error {
		k.Choices.Place = wire.KeysLocal
		return nil
	}); err != nil {
		return note, errs.New(CodeConfig, err, "")
	}
	return note, nil
}

func (c *Client) warnInherited(name string) {
	c.warn(name, "a mailbox that was not deleted on this host is being made anew, so it keeps its policy and the "+
		"place of its keys")
}

// readNameNote only warns of an error, which no node can cause: keys in the cluster need no working key store.
func (c *Client) readNameNote(name string) keystore.NameNote {
	note, err := c.opts.KeyStore.store.ReadNameNote(c.Cluster(), name)
	c.warnUnnoted(err)
	return note
}

func (c *Client) writeNameNotes(notes map[string]keystore.NameNote) {
	c.warnUnnoted(c.opts.KeyStore.store.WriteNameNotes(c.Cluster(), notes))
}

func (c *Client) warnUnnoted(err error) {
	if err != nil && !store.IsReadOnly(err) {
		c.log.Warn("cannot keep the owner's choices in the key store", "error", err)
	}
}

// addInheritedChoices returns the policy and the settings for a mailbox that the nodes report as missing.
func (c *Client) addInheritedChoices(name string, policy envelope.Policy, settings []Setting,
) (envelope.Policy, []Setting) {
	note := c.readNameNote(name)
	staysLocal := note.Local && valueOf(settings, wire.SettingKeys) == wire.KeysUnset
	if staysLocal {
		settings = append(slices.Clone(settings), KeysSetting(false))
	}
	if staysLocal || note.Policy&^policy != 0 {
		c.warnInherited(name)
	}
	return policy | note.Policy, settings
}

// ensureSettings gives the owner's mailbox the settings, with their signatures, unless it has them. differs says that
// the nodes show other values.
func (b *mailbox) ensureSettings(ctx context.Context, known *resolved, settings []Setting, differs bool,
) (_ *resolved, changed bool, err error) {
	lacksSignature := needsConsent(settings) && known.Consent != consentCurrent ||
		extendsKeys(settings) && !known.Extends || lifeToSign(settings) > 0 && known.StaleTTL
	if differs || lacksSignature {
		if err := b.chooseSettings(ctx, known.Ref.ID, settings); err != nil {
			return nil, false, err
		}
		known, err = b.resolve(ctx, 0)
		return known, true, err
	}
	known, err = b.renewTTL(ctx, known)
	if err != nil {
		return nil, false, err
	}
	return known, false, b.noteSettings(ctx, known, settings, false)
}

// mayBeDue reports whether the owner may have to replace or extend the key record, which must exist.
func (r *resolved) mayBeDue(now time.Time) bool {
	return r.Behind || r.lacksExtension() || r.Clocks.misdates(r.Record) ||
		!halfLeft(r.Record.Signed(), r.Record.UsableUntil(), now)
}
