package mailboxkeys

import (
	"context"
	"slices"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/settinglist"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// A node can claim that a mailbox was deleted, and so have it made anew with another id. So keys=local and the policy
// pass to the next mailbox with the name, unless this host deletes the old one or is told to create a new one.

// NameNoteOf returns the choices that pass to the next mailbox with the name.
func NameNoteOf(noted keystore.Choices) keystore.NameNote {
	return keystore.NameNote{Local: noted.Place == wire.KeysLocal, Policy: noted.Policy}
}

// NoteName notes the choices of a mailbox that has a key record under its name.
func (k *Keeper) NoteName(known *View, ring *keystore.Ring) {
	if known.Record != nil && ring != nil && k.Owns(known) {
		k.WriteNameNotes(map[string]keystore.NameNote{k.name: NameNoteOf(k.gatherChoices(known, ring))})
	}
}

// ForgetNames lets the next mailboxes with these names start with the defaults.
func (o *Owner) ForgetNames(names ...string) {
	notes := make(map[string]keystore.NameNote, len(names))
	for _, name := range names {
		notes[name] = keystore.NameNote{}
	}
	o.WriteNameNotes(notes)
}

// AddInheritedChoices returns the policy and the settings for a mailbox that the nodes report as missing.
func (o *Owner) AddInheritedChoices(name string, policy envelope.Policy, settings []setting,
) (envelope.Policy, []setting) {
	note := o.readNameNote(name)
	staysLocal := note.Local && settinglist.ValueOf(settings, wire.SettingKeys) == wire.KeysUnset
	if staysLocal {
		settings = append(slices.Clone(settings), keysOnHosts)
	}
	if staysLocal || note.Policy&^policy != 0 {
		o.warnInherited(name)
	}
	return policy | note.Policy, settings
}

// InheritsShortKeys reports whether a mailbox that the nodes report as missing goes without the default of
// keys-last=1y, because the key store shows that its predecessor, which had the given id, did so.
func (o *Owner) InheritsShortKeys(name string, predecessor [16]byte, settings []setting) bool {
	ring, err := o.store.Look(predecessor)
	o.warnUnnoted(err)
	if ring == nil || notedKeysLast(ring.Choices) == keysLastYear || !wantsYearByDefault(settings) {
		return false
	}
	o.host.Warn(name, "a mailbox that was not deleted on this host is being made anew, so it gets keys-last=1y only "+
		"if you set that")
	return true
}

// inheritChoices returns the choices for the first keys of a mailbox that the nodes show without a key record.
func (k *Keeper) inheritChoices(ctx context.Context, known *View) (keystore.NameNote, error) {
	note := k.readNameNote(k.name)
	ring, _ := k.store.Look(known.Ref.ID) // The caller's next look reports an error.
	if ring == nil && note != (keystore.NameNote{}) {
		k.warnInherited(k.name)
	}
	if _, _, held := ring.Epochs(); held || !note.Local {
		note.Local = ring.Noted().Place == wire.KeysLocal
		return note, nil
	}
	if _, err := k.changeLocalRing(ctx, known, func(stored *keystore.Ring) error {
		stored.Choices.Place = wire.KeysLocal
		return nil
	}); err != nil {
		return note, errs.New(errs.CodeConfig, err, "")
	}
	return note, nil
}

// warnInherited warns that a mailbox that is created again keeps the choices of its predecessor.
func (o *Owner) warnInherited(name string) {
	o.host.Warn(name, "a mailbox that was not deleted on this host is being made anew, so it keeps its policy and the "+
		"place of its keys")
}

// readNameNote returns the choices that are noted under a mailbox's name. It only logs an error, which no node can
// cause: keys in the cluster need no working key store.
func (o *Owner) readNameNote(name string) keystore.NameNote {
	note, err := o.store.ReadNameNote(o.host.Cluster(), name)
	o.warnUnnoted(err)
	return note
}

// WriteNameNotes stores notes by mailbox name. It only warns of an error.
func (o *Owner) WriteNameNotes(notes map[string]keystore.NameNote) {
	o.warnUnnoted(o.store.WriteNameNotes(o.host.Cluster(), notes))
}

// warnUnnoted logs a failure to read or write choices in the key store. It ignores nil and a read-only store.
func (o *Owner) warnUnnoted(err error) {
	if err != nil && !store.IsReadOnly(err) {
		o.log.Warn("cannot keep the owner's choices in the key store", "error", err)
	}
}
