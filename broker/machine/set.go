package machine

import (
	"bytes"
	"slices"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// MailboxSet changes the settings of a mailbox. The changes apply from the next command on, and do not affect existing
// messages or leases, except that retained messages end by the new settings, and that SettingOrder and SettingOnDead
// also cover the messages that are already stored.
type MailboxSet struct {
	Principal string
	Mailbox   [16]byte
	Settings  []storage.Setting // ascending by number; 0 is the default
	// SignedTTL is the owner's signed statement of a TTL above 14 days. It is set only if Settings contains such a
	// TTL, and is then required.
	SignedTTL []byte
	// ReceiptConsent is the owner's signed consent to signed receipts. It is set if and only if Settings turns them on.
	ReceiptConsent []byte
	// Extension is the owner's extension of a key record. It is set if and only if Settings extends the keys.
	Extension []byte
}

// Append appends the command to an entry.
func (c *MailboxSet) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindMailboxSet)
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.Mailbox[:]...)
	dst = appendSettings(dst, c.Settings, c.SignedTTL)
	return frame(appendSigned(dst, c.ReceiptConsent, c.Extension), start)
}

func (c *MailboxSet) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.Settings, c.SignedTTL = readSettings(r, c.Settings)
	if len(c.Settings) == 0 {
		r.Fail(errRange)
	}
	c.ReceiptConsent, c.Extension = readSigned(r, c.Settings)
}

func appendSettings(dst []byte, all []storage.Setting, signedTTL []byte) []byte {
	dst = append(dst, byte(len(all)))
	for _, s := range all {
		dst = codec.AppendUvarint(append(dst, s.Number), s.Value)
	}
	return codec.AppendBytes8(dst, signedTTL)
}

func readSettings(r *codec.Reader, reuse []storage.Setting) (all []storage.Setting, signedTTL []byte) {
	all = reuse[:0]
	last := uint8(0)
	for range int(r.U8()) {
		s := storage.Setting{Number: r.U8(), Value: r.Uvarint()}
		switch {
		case r.Err() != nil:
			return all, nil
		case s.Number <= last:
			r.Fail(errRange)
		case !known(s.Number):
			r.Fail(errUnsupported)
		case s.Value != 0 && (s.Value < settingBounds[s.Number].min || s.Value > settingBounds[s.Number].max):
			r.Fail(errRange)
		}
		last = s.Number
		all = append(all, s)
	}
	long := len(all) > 0 && all[0].Number == SettingLife && all[0].Value > MaxTimeToLiveMillis
	signedTTL = r.Bytes8()
	if (len(signedTTL) > 0) != long {
		r.Fail(errRange)
	}
	return all, signedTTL
}

// appendSigned appends the owner's signatures that some settings require.
func appendSigned(dst, consent, extension []byte) []byte {
	for _, signed := range [...][]byte{consent, extension} {
		if len(signed) > 0 {
			dst = codec.AppendBytes8(dst, signed)
		}
	}
	return dst
}

// readSigned reads the signatures that follow settings, if they turn signed receipts on or extend the keys.
func readSigned(r *codec.Reader, settings []storage.Setting) (consent, extension []byte) {
	read := func(number uint8) (signed []byte) {
		if slices.ContainsFunc(settings, func(s storage.Setting) bool { return s.Number == number && s.Value != 0 }) {
			signed = r.Bytes8()
			if len(signed) == 0 {
				r.Fail(errRange)
			}
		}
		return signed
	}
	return read(SettingReceipts), read(SettingKeysLast)
}

// HasSettings reports whether the mailbox already has the given settings at a feature level. They must be valid.
func HasSettings(row *storage.Mailbox, settings []storage.Setting, level uint8) bool {
	wanted := storage.Mailbox{Settings: changed(row.Settings, settings, level)}
	return slices.Equal(wanted.Settings, row.Settings) ||
		slices.Equal(ReportedSettings(&wanted, level), ReportedSettings(row, level))
}

// changeSettings changes a mailbox's settings, and applies them to its retained and ordered messages. It refuses
// settings above the feature level, more retention from anyone but the owner, a service that turns auditing off, and an
// end to keeping the keys in the cluster once a key record exists.
func (m *Mail) changeSettings(c *MailboxSet, o *Outcome) {
	if SettingsLevel(c.Settings) > m.level {
		o.Code = CodeUnsupported
		return
	}
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	if mb.row.Owner != c.Principal && RetainsMore(mb.row, c.Settings) {
		o.Code = CodeNotOwner
		return
	}
	before := mb.countReady()
	old := mb.settings
	row := *mb.row
	row.Settings = changed(row.Settings, c.Settings, m.level)
	if old.audited && !Audited(&row) && IsService(c.Principal) {
		o.Code = CodePrecondition
		return
	}
	if c.Settings[0].Number == SettingLife {
		row.SignedTTL = bytes.Clone(c.SignedTTL)
	}
	if len(c.ReceiptConsent) > 0 || SettingsOf(&row)[SettingReceipts] != ReceiptsSigned {
		row.ReceiptConsent = bytes.Clone(c.ReceiptConsent)
	}
	if len(c.Extension) > 0 || SettingsOf(&row)[SettingKeysLast] == KeysLastDefault {
		row.Extension = bytes.Clone(c.Extension)
	}
	if SettingsOf(mb.row)[SettingKeys] == KeysCluster && SettingsOf(&row)[SettingKeys] != KeysCluster {
		if row.KeyVersion > 0 { // messages are sealed to keys that may be nowhere else
			o.Code = CodePrecondition
			return
		}
		m.putKeyring(row.Number, storage.Keyring{})
	}
	m.batch.PutMailbox(&row)
	wasStrict := mb.settings.strict
	mb.setRow(&row)
	if mb.settings.deliveryNanos == 0 && mb.features.PaidNanos != 0 {
		mb.features.PaidNanos = 0
		mb.dirty = true
	}
	mb.retentionChanged(rows, old)
	if wasStrict || mb.settings.strict || mb.features.Order.HeldKeys > 0 {
		order := mb.touchOrder(rows)
		order.strictFrom = 0
		order.freed = wasStrict
		mb.resumeOrder(rows)
	}
	m.staleLookups = append(m.staleLookups, row.ID)
	o.Ready = mb.countReady()
	// Receiving is no longer paused, or more messages may be leased.
	o.Wake = o.Ready > before || o.Ready > 0 && mb.settings.deliveryNanos != old.deliveryNanos
}
