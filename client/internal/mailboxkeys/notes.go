package mailboxkeys

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/client/internal/settinglist"
	"github.com/sealmq/sealmq/wire"
)

// ChooseSettings changes settings because the program has asked for it. It notes them afterwards, so that a request
// that fails changes nothing.
func (k *Keeper) ChooseSettings(ctx context.Context, id [16]byte, settings []setting) error {
	if err := k.signAndSet(ctx, id, settings); err != nil {
		return err
	}
	if !slices.ContainsFunc(settings, isChoice) || k.host.CheckMayOwn() != nil {
		return nil
	}
	// The nodes must not prevent the note by showing another mailbox, or none.
	pinned, _ := k.box.NewestRecord()
	known, err := k.resolveMailbox(ctx)
	owns := err == nil && k.Owns(known)
	if pinned != nil && k.isSelf(pinned.Owner, pinned.Key) && (!owns || known.Record == nil) {
		k.noteOnThisHost(ctx, pinned.Mailbox, settings)
	}
	if owns {
		return k.noteSettings(ctx, known, settings, true)
	}
	k.noteOnThisHost(ctx, id, settings)
	if err != nil && (errs.As(err).Retryable || ctx.Err() != nil) {
		return errs.WithOutcome(errs.As(err), true)
	}
	return nil
}

// EnsureSettings gives the owner's mailbox the settings, with their signatures, unless it has them. differs says that
// the nodes show other values.
func (k *Keeper) EnsureSettings(ctx context.Context, known *View, settings []setting, differs bool,
) (_ *View, changed bool, err error) {
	lacksSignature := NeedsConsent(settings) && known.Consent != ConsentCurrent ||
		ExtendsKeys(settings) && !known.Extends || lifeToSign(settings) > 0 && known.StaleTTL
	if differs || lacksSignature {
		if err := k.ChooseSettings(ctx, known.Ref.ID, settings); err != nil {
			return nil, false, err
		}
		known, err = k.resolveMailbox(ctx)
		return known, true, err
	}
	known, err = k.renewTTL(ctx, known)
	if err != nil {
		return nil, false, err
	}
	return known, false, k.noteSettings(ctx, known, settings, false)
}

// noteSettings notes settings that the cluster has accepted, in every copy of the keyring. For anew, see withSettings.
func (k *Keeper) noteSettings(ctx context.Context, known *View, settings []setting, anew bool) error {
	if !slices.ContainsFunc(settings, isChoice) {
		return nil
	}
	if !anew {
		ring, err := k.LoadRing(ctx, known)
		if err == nil && ring != nil && withSettings(ring, settings, k.host.Now(), false) == ring.Choices {
			return nil
		}
	}
	asked, place := *known, settinglist.ValueOf(settings, wire.SettingKeys)
	if place == wire.KeysLocal {
		asked.Keys = wire.KeysLocal
	}
	change := k.changeLocalRing // A rekey passes over a mailbox without keys, so the cluster gets no keyring yet.
	if known.Record != nil {
		change, asked.releasesKeys = k.changeRing, place == wire.KeysCluster
	}
	ring, err := change(ctx, &asked, func(stored *keystore.Ring) error {
		stored.Choices = withSettings(stored, settings, k.host.Now(), anew)
		return nil
	})
	if err != nil {
		k.noteOnThisHost(ctx, known.Ref.ID, settings)
		if asked.releasesKeys || ctx.Err() != nil {
			return errs.WithOutcome(errs.As(err), true)
		}
		if !anew {
			k.warnUnnoted(err)
			return nil
		}
		k.host.Warn(k.name, "a setting was changed, but cannot be noted in the mailbox's keyring, so a node could "+
			"undo it; set it again later: %v", pinstore.Nameless(err))
	} else if place != wire.KeysUnset {
		note := k.readNameNote(k.name)
		note.Local = ring.Noted().Place == wire.KeysLocal
		k.WriteNameNotes(map[string]keystore.NameNote{k.name: note})
		if asked.releasesKeys && isForeign(known.Record, ring, known.Clocks.Earliest()) {
			k.host.Warn(k.name, "this host lacks the mailbox's keys, so it has not uploaded them; if another host has "+
				"them, set keys=cluster there too, or that host will miss new messages")
		}
	}
	return nil
}

// noteOnThisHost notes settings without the nodes' help. It never ends keys=local.
func (k *Keeper) noteOnThisHost(ctx context.Context, id [16]byte, settings []setting) {
	note := func(stored *keystore.Ring) error {
		stored.Choices = k.RememberChoices(id, stored.Choices)
		stored.Choices = k.RememberChoices(id, stored.Choices.With(withSettings(stored, settings, k.host.Now(), true)))
		return nil
	}
	if kept := k.cached.Load(); kept != nil && kept.Mailbox == id {
		note(kept.Clone())
	}
	ring, err := k.store.Look(id)
	if ring != nil && ring.IsFor(k.name) {
		_, err = k.changeStoredRing(ctx, id, note)
	}
	k.warnUnnoted(err)
}

// loadAllowed reads the keyring, and returns what it allows.
func (k *Keeper) loadAllowed(ctx context.Context, known *View) (allowed, error) {
	if _, err := k.LoadRing(ctx, known); err != nil {
		return allowed{}, err
	}
	return allowedBy(k.recallChoices(known.Ref.ID), known), nil
}

// MaySignReceipts asks for the keyring only before it refuses, because another host may have turned signing on.
func (k *Keeper) MaySignReceipts(ctx context.Context, known *View) bool {
	may := func() bool { return allowedBy(k.recallChoices(known.Ref.ID), known).receipts }
	if known.Consent == ConsentNone || !k.Owns(known) {
		return false
	}
	k.rememberStoredChoices(known.Ref.ID)
	if may() {
		return true
	}
	_, err := k.LoadRecentRing(ctx)
	return err == nil && may()
}

// WarnOfUndoneChoices says where the nodes show a weaker setting than the keyring allows.
func (k *Keeper) WarnOfUndoneChoices(known *View, ring *keystore.Ring) {
	for _, text := range k.findUndoneChoices(known, ring) {
		k.host.Warn(k.name, text)
	}
}

// findUndoneChoices returns a warning for each setting that the nodes show as weaker than the owner has chosen.
func (k *Keeper) findUndoneChoices(known *View, ring *keystore.Ring) (all []string) {
	const advice = "; on a host with the keyring, set the value that you want with: sealmq mailbox set NAME KEY=VALUE"
	may := allowedBy(k.recallChoices(known.Ref.ID), known)
	if known.Keys == wire.KeysCluster && keysAreLocal(known, ring) {
		all = append(all, "the cluster shows keys=cluster, but this host keeps the mailbox's keys local; if you have "+
			"chosen keys=cluster, set it on this host too, and otherwise the identity key may be stolen")
	}
	if known.Extends && !may.extension {
		all = append(all, "the cluster shows keys-last=ttl or 1y, which the owner has turned off"+advice)
	}
	if known.Consent != ConsentNone && !may.receipts {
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

// gatherChoices returns the note that a keyring should have. It adds what this process remembers, and the strict
// choices that the nodes show, which gives the keyrings of older programs their note.
func (k *Keeper) gatherChoices(known *View, ring *keystore.Ring) keystore.Choices {
	noted := ring.Choices
	if !k.Owns(known) {
		return noted
	}
	if known.Record != nil {
		noted.Policy |= known.Record.Policy & keystore.NotedPolicies
	}
	if known.Keys == wire.KeysLocal && noted.Place == wire.KeysUnset && len(ring.Keys) > 0 {
		noted.Place = wire.KeysLocal
	}
	return k.RememberChoices(known.Ref.ID, noted)
}

// ChoiceMemory has the choices that a process has seen for a mailbox. They outlast a [Keeper], and an older keyring
// from the nodes on a host that cannot write its key store.
type ChoiceMemory struct {
	mu     sync.Mutex
	chosen *rememberedChoices // may be nil
}

type rememberedChoices struct {
	mailbox [16]byte
	choices keystore.Choices
	readAt  time.Time // when rememberStoredChoices last read the key store
}

// RememberChoices merges choices with those that this process has seen, and returns the result.
func (k *Keeper) RememberChoices(id [16]byte, noted keystore.Choices) keystore.Choices {
	k.memory.mu.Lock()
	defer k.memory.mu.Unlock()
	if k.memory.chosen != nil && k.memory.chosen.mailbox == id {
		noted = noted.With(k.memory.chosen.choices)
		k.memory.chosen.choices = noted.Shared()
	} else if shared := noted.Shared(); shared != (keystore.Choices{}) {
		k.memory.chosen = &rememberedChoices{mailbox: id, choices: shared}
	}
	return noted
}

// rememberStoredChoices reads the key store's note once in CheckEvery. It does not ask the nodes, because they can make
// every LoadRing fail while receiving goes on.
func (k *Keeper) rememberStoredChoices(id [16]byte) {
	k.memory.mu.Lock()
	chosen := k.memory.chosen
	fresh := chosen != nil && chosen.mailbox == id && time.Since(chosen.readAt) < CheckEvery
	k.memory.mu.Unlock()
	if fresh {
		return
	}
	ring, err := k.store.Look(id)
	k.warnUnnoted(err)
	noted := ring.Noted().Shared()
	k.memory.mu.Lock()
	defer k.memory.mu.Unlock()
	if k.memory.chosen != nil && k.memory.chosen.mailbox == id {
		noted = noted.With(k.memory.chosen.choices)
	}
	k.memory.chosen = &rememberedChoices{id, noted, time.Now()}
}

// recallChoices returns the choices that this process has seen for a mailbox.
func (k *Keeper) recallChoices(id [16]byte) keystore.Choices {
	k.memory.mu.Lock()
	defer k.memory.mu.Unlock()
	if k.memory.chosen == nil || k.memory.chosen.mailbox != id {
		return keystore.Choices{}
	}
	return k.memory.chosen.choices
}
