package client

import (
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/wire"
)

const keysYear = 365 * 24 * time.Hour

// extensionLength returns for how long settings that extend keys do so, in a mailbox with a TTL.
func extensionLength(ttl time.Duration, settings ...Setting) time.Duration {
	if valueOf(settings, wire.SettingKeysLast) == wire.KeysLastYear {
		return keysYear
	}
	return ttl
}

func extendsKeys(settings []Setting) bool {
	return valueOf(settings, wire.SettingKeysLast) != wire.KeysLastDefault
}

// learnExtension applies the extension of the key record. The extension of an earlier record, or one that a former key
// has signed, only shows that the owner once chose to extend. The setting itself is a node's word.
func (r *resolved) learnExtension(signed []byte) {
	if signed == nil || r.Record == nil {
		return
	}
	r.Extends = r.Record.Extend(signed) == nil || slices.ContainsFunc(r.Signer.Keys(), func(key [32]byte) bool {
		return envelope.VerifyExtension(signed, key, r.Ref.ID) == nil
	})
}

// lacksExtension reports whether the owner has chosen to extend its key records, and the current one lasts neither
// for the TTL nor for a year.
func (r *resolved) lacksExtension() bool {
	return r.Extends && !r.isExtendedTo(r.SignedTTL) && !r.isExtendedTo(keysYear)
}

func (r *resolved) isExtendedTo(length time.Duration) bool {
	return length > recordLength && r.Record.UsableUntil().Sub(r.Record.Signed()) == length
}

// renewExtension extends the current key record of the client's own mailbox, if it lacks that.
func (b *mailbox) renewExtension(ctx context.Context, known *resolved) (*resolved, error) {
	if !known.lacksExtension() || !b.owns(known) {
		return known, nil
	}
	may, err := b.loadAllowed(ctx, known)
	length := extensionLength(may.ttl, may.keysLast)
	if err != nil || !may.extension || length <= recordLength || known.isExtendedTo(length) {
		return known, err
	}
	m := &wire.MailboxSet{Name: b.name, ID: known.Ref.ID, Settings: []Setting{may.keysLast}}
	signed, err := extendRecord(b.c.identity(), known.Record, length)
	m.SetExtension(signed)
	if err == nil {
		err = b.c.toSlot(ctx, b.slot, m, &wire.Done{})
	}
	if err != nil {
		return known, err
	}
	fresh, err := b.resolving.Fresh(ctx, b.c.transport, b.fetchRecord)
	if err != nil {
		return known, err
	}
	return fresh, nil
}

// signExtension adds an extension to a request that sets keys-last, or that changes the TTL under keys-last=ttl.
func (b *mailbox) signExtension(ctx context.Context, m *wire.MailboxSet) error {
	sets := func(which wire.Setting) bool {
		return slices.ContainsFunc(m.Settings, func(s Setting) bool { return s.Setting == which })
	}
	asked := extendsKeys(m.Settings)
	if !asked && (sets(wire.SettingKeysLast) || !sets(wire.SettingLife) || b.c.identity() == nil) {
		return nil
	}
	known, err := b.resolve(ctx, 0)
	switch {
	case !asked && (err != nil || !known.Extends || !b.owns(known)):
		return nil
	case err != nil:
		return b.c.lacksOn(b.name, wire.ActionManage, err)
	case !b.owns(known):
		e := errs.New(CodePermissionDenied, nil, "keys-last must be signed by the mailbox owner, %q", known.Owner)
		e.Hint = "Change the setting as the owner"
		return e
	case known.Record == nil:
		e := errs.New(CodePreconditionFailed, nil, "keys-last needs a mailbox that has keys")
		e.Hint = "Receive from the mailbox once, and then change the setting"
		return e
	}
	may, err := b.loadAllowed(ctx, known)
	if err != nil || !asked && (!may.extension || may.keysLast == KeysLastYearSetting()) {
		return err
	}
	ttl := may.ttl
	if sets(wire.SettingLife) {
		ttl = lifeToSign(m.Settings)
	}
	signed, err := extendRecord(b.c.identity(), known.Record, extensionLength(ttl, m.Settings...))
	m.SetExtension(signed)
	if !asked {
		m.Settings = ordered(append(m.Settings, KeysLastSetting(true)))
	}
	return err
}

func extendRecord(owner *envelope.Identity, record *envelope.KeyRecord, ttl time.Duration) ([]byte, error) {
	if err := checkExtendable(ttl); err != nil {
		return nil, err
	}
	signed, err := owner.ExtendRecord(record, ttl.Truncate(time.Minute))
	if err != nil {
		return nil, errs.New(CodeBadRequest, err, "")
	}
	return signed, nil
}

func checkExtendable(ttl time.Duration) error {
	if ttl.Truncate(time.Minute) > recordLength {
		return nil
	}
	e := errs.New(CodeBadRequest, nil, "keys-last=ttl needs a TTL above 30 days")
	e.Hint = "Set both together, such as ttl=200d keys-last=ttl, or set keys-last=30d or keys-last=1y"
	return e
}

// restsOnExtension reports whether a listed key record has an extension with more than half of its time left. Nobody
// needs to renew such a record in the background. The extension is not verified, because it only says where to look.
func restsOnExtension(record *envelope.KeyRecord, signed []byte, now time.Time) bool {
	e, ok := lineage.ParseExtension(signed)
	return ok && e.Record == record.Hash() && halfLeft(record.Signed(), time.Unix(int64(e.Until)*60, 0), now)
}

func halfLeft(from, until, now time.Time) bool { return until.Sub(now) > until.Sub(from)/2 }
