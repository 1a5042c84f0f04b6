package wire

// RevokedItems is the maximum number of keys of each kind in a [KeyRevoke].
const RevokedItems = 1024

// KeyRevoke revokes keys of a principal for good. It may be repeated. The reply is [Done].
type KeyRevoke struct {
	Subject      string
	TLSKeys      [][32]byte // the SHA-256 of each certificate's SubjectPublicKeyInfo
	IdentityKeys [][32]byte
	Successor    []byte // the signed name of the subject's next identity key, or empty
	// Drain says that hosts with a valid certificate may still run with one of the identity keys. They begin no further
	// session, and receivers accept the messages of their present sessions.
	Drain   bool
	Options Options
}

// infoOwnerKey is an option of a MailboxInfo, with 32 bytes.
const infoOwnerKey = 29

// SetOwnerKey sets the key that [MailboxInfo.OwnerKey] returns.
func (m *MailboxInfo) SetOwnerKey(key [32]byte) { m.Options = m.Options.Set(infoOwnerKey, key[:]) }

// OwnerKey returns the identity key of the mailbox's key record, or zero if the node names none.
func (m *MailboxInfo) OwnerKey() (key [32]byte) {
	if b := m.Options.value(infoOwnerKey); len(b) == len(key) {
		return [32]byte(b)
	}
	return key
}
