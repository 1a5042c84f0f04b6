package wire

// The options that carry the owner's consent to signed receipts, which envelope.Identity.SignReceiptConsent creates.
// Nodes store the consent for as long as SettingReceipts is ReceiptsSigned. Only clients verify it.
const (
	wantedConsent  = 1
	setConsent     = 2
	resolveConsent = 13
	infoConsent    = 16
)

// SetReceiptConsent adds the owner's consent, which [ReceiptsSigned] requires.
func (m *MailboxWanted) SetReceiptConsent(signed []byte) {
	m.Options = m.Options.Set(wantedConsent, signed)
}

// ReceiptConsent returns the owner's consent to signed receipts, or nil.
func (m *MailboxWanted) ReceiptConsent() []byte {
	signed, _ := m.Options.Get(wantedConsent)
	return signed
}

// SetReceiptConsent adds the owner's consent, which [ReceiptsSigned] requires.
func (m *MailboxSet) SetReceiptConsent(signed []byte) { m.Options = m.Options.Set(setConsent, signed) }

// ReceiptConsent returns the owner's consent to signed receipts, or nil.
func (m *MailboxSet) ReceiptConsent() []byte {
	signed, _ := m.Options.Get(setConsent)
	return signed
}

// SetReceiptConsent adds the owner's consent to signed receipts.
func (m *ResolveReply) SetReceiptConsent(signed []byte) {
	m.Options = m.Options.Set(resolveConsent, signed)
}

// ReceiptConsent returns the owner's consent to signed receipts, or nil.
func (m *ResolveReply) ReceiptConsent() []byte {
	signed, _ := m.Options.Get(resolveConsent)
	return signed
}

// SetReceiptConsent adds the owner's consent to signed receipts, so that an export contains it.
func (m *MailboxInfo) SetReceiptConsent(signed []byte) {
	m.Options = m.Options.Set(infoConsent, signed)
}

// ReceiptConsent returns the owner's consent to signed receipts, or nil.
func (m *MailboxInfo) ReceiptConsent() []byte {
	signed, _ := m.Options.Get(infoConsent)
	return signed
}
