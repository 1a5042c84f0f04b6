package mailboxkeys

import (
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/settinglist"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// signAndSet changes settings, with the owner's signature for those that need one.
func (k *Keeper) signAndSet(ctx context.Context, id [16]byte, settings []setting) error {
	m := &wire.MailboxSet{Name: k.name, ID: id, Settings: settinglist.Ordered(settings)}
	if err := settinglist.Check(m.Settings); err != nil {
		return err
	}
	if err := k.signConsent(ctx, m); err != nil {
		return err
	}
	if err := k.signExtension(ctx, m); err != nil {
		return err
	}
	if err := k.signLife(ctx, m); err != nil {
		return err
	}
	return k.nodes.LacksOn(k.name, wire.ActionManage, k.askLeader(ctx, m, &wire.Done{}))
}

// signConsent adds the owner's consent to a request that turns signed receipts on.
func (k *Keeper) signConsent(ctx context.Context, m *wire.MailboxSet) error {
	if !NeedsConsent(m.Settings) {
		return nil
	}
	known, err := k.resolveMailbox(ctx)
	if err != nil {
		return k.nodes.LacksOn(k.name, wire.ActionManage, err)
	}
	if !k.Owns(known) {
		e := errs.New(errs.CodePermissionDenied, nil, "receipts=signed must be signed by the mailbox owner, %q",
			known.Owner)
		e.Hint = "Change the setting as the owner"
		return e
	}
	m.SetReceiptConsent(k.host.Identity().SignReceiptConsent(k.name, m.ID))
	return nil
}

// signExtension adds an extension to a request that sets keys-last, or that changes the TTL under keys-last=ttl.
func (k *Keeper) signExtension(ctx context.Context, m *wire.MailboxSet) error {
	sets := func(which wire.Setting) bool {
		return slices.ContainsFunc(m.Settings, func(s setting) bool { return s.Setting == which })
	}
	asked := ExtendsKeys(m.Settings)
	if !asked && (sets(wire.SettingKeysLast) || !sets(wire.SettingLife) || k.host.Identity() == nil) {
		return nil
	}
	known, err := k.resolveMailbox(ctx)
	switch {
	case !asked && (err != nil || !known.Extends || !k.Owns(known)):
		return nil
	case err != nil:
		return k.nodes.LacksOn(k.name, wire.ActionManage, err)
	case !k.Owns(known):
		e := errs.New(errs.CodePermissionDenied, nil, "keys-last must be signed by the mailbox owner, %q", known.Owner)
		e.Hint = "Change the setting as the owner"
		return e
	case known.Record == nil:
		e := errs.New(errs.CodePreconditionFailed, nil, "keys-last needs a mailbox that has keys")
		e.Hint = "Receive from the mailbox once, and then change the setting"
		return e
	}
	may, err := k.loadAllowed(ctx, known)
	if err != nil || !asked && (!may.extension || may.keysLast == keysLastYear) {
		return err
	}
	ttl := may.ttl
	if sets(wire.SettingLife) {
		ttl = lifeToSign(m.Settings)
	}
	signed, err := extendRecord(k.host.Identity(), known.Record, extensionLength(ttl, m.Settings...))
	m.SetExtension(signed)
	if !asked {
		m.Settings = settinglist.Ordered(append(m.Settings, keysLastTTL))
	}
	return err
}

// signLife adds the owner's signature to a life above 14 days, without which senders do not believe it.
func (k *Keeper) signLife(ctx context.Context, m *wire.MailboxSet) error {
	life := lifeToSign(m.Settings)
	if life == 0 {
		return nil
	}
	known, err := k.resolveMailbox(ctx)
	if err != nil {
		return k.nodes.LacksOn(k.name, wire.ActionManage, err)
	}
	if !k.Owns(known) {
		e := errs.New(errs.CodePermissionDenied, nil, "a TTL above 14 days must be signed by the mailbox owner, %q",
			known.Owner)
		e.Hint = "Set the TTL as the owner"
		return e
	}
	// From now on, keys must be kept for messages that live that long.
	_, err = k.changeRing(ctx, known, func(stored *keystore.Ring) error {
		noteLife(stored, life, keyringTime(known.Clocks, life))
		return nil
	})
	if err != nil {
		return errs.New(errs.CodeConfig, err, "")
	}
	// The signature names no mailbox but by its id, and the id in the request is only the nodes' word.
	signed, err := k.host.Identity().SignLife(known.Ref.ID, life)
	if err != nil {
		return errs.New(errs.CodeInternal, err, "")
	}
	m.SetSignedLife(signed)
	return nil
}

// RenewSignatures makes the current key of the client's identity sign the settings of its own mailbox that a former key
// has signed. A consent would otherwise lapse when the former key drops out of the lineage.
func (k *Keeper) RenewSignatures(ctx context.Context, known *View) (*View, error) {
	known, err := k.renewTTL(ctx, known)
	if err == nil {
		known, err = k.renewExtension(ctx, known)
	}
	if err != nil || known.Consent != ConsentFormer || !k.Owns(known) {
		return known, err
	}
	if may, err := k.loadAllowed(ctx, known); err != nil || !may.receipts {
		return known, err
	}
	if err := k.signAndSet(ctx, known.Ref.ID, []setting{signedReceipts}); err != nil {
		return known, err
	}
	fresh, err := k.box.FetchView(ctx)
	if err != nil {
		return known, err
	}
	return fresh, nil
}

// renewTTL signs the TTL of the client's own mailbox again if the signature is another key's. It signs no more than the
// keyring has noted: otherwise a node, or a thief of a former key, could make the owner keep epoch keys for longer.
func (k *Keeper) renewTTL(ctx context.Context, known *View) (*View, error) {
	if !known.StaleTTL || !k.Owns(known) {
		return known, nil
	}
	var shown wire.MailboxInfo
	if err := k.askLeader(ctx, &wire.MailboxShow{Name: k.name}, &shown); err != nil {
		return known, k.nodes.LacksOn(k.name, wire.ActionStat, err)
	}
	ring, err := k.LoadRing(ctx, known)
	if err != nil {
		return known, err
	}
	ttl := limitTTL(k.recallChoices(known.Ref.ID), lifeToSign(shown.Settings()))
	if whole := ttl.Truncate(time.Minute); ring == nil || whole > ring.Life || whole <= envelope.UsualLife {
		k.log.Warn("a mailbox's TTL is not signed by its owner, so messages expire after 14 days; if the TTL is " +
			"correct, set it again with: sealmq mailbox set NAME ttl=TIME")
		return known, nil
	}
	if err := k.signAndSet(ctx, known.Ref.ID, []setting{ttlSetting(ttl)}); err != nil {
		return known, err
	}
	fresh, err := k.box.FetchView(ctx)
	if err != nil {
		return known, err
	}
	return fresh, nil
}

// renewExtension extends the current key record of the client's own mailbox, if it lacks that.
func (k *Keeper) renewExtension(ctx context.Context, known *View) (*View, error) {
	if !known.lacksExtension() || !k.Owns(known) {
		return known, nil
	}
	may, err := k.loadAllowed(ctx, known)
	length := extensionLength(may.ttl, may.keysLast)
	if err != nil || !may.extension || length <= RecordLength || known.isExtendedTo(length) {
		return known, err
	}
	if err := k.publishExtension(ctx, known, may.keysLast, length); err != nil {
		return known, err
	}
	fresh, err := k.box.FetchView(ctx)
	if err != nil {
		return known, err
	}
	return fresh, nil
}

// publishExtension extends the current key record to a length, and stores that with the setting keysLast.
func (k *Keeper) publishExtension(ctx context.Context, known *View, keysLast setting, length time.Duration) error {
	signed, err := extendRecord(k.host.Identity(), known.Record, length)
	if err != nil {
		return err
	}
	m := &wire.MailboxSet{Name: k.name, ID: known.Ref.ID, Settings: []setting{keysLast}}
	m.SetExtension(signed)
	return k.askLeader(ctx, m, &wire.Done{})
}
