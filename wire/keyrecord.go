package wire

import "github.com/sealmq/sealmq/internal/codec"

// KeyRecordPublish stores the next signed key record of a mailbox. It succeeds only if the record with PreviousHash is
// still the newest. The reply is [Done].
type KeyRecordPublish struct {
	Mailbox      MailboxRef
	Name         string
	Version      uint64   // version of Record; must be higher than the newest stored version
	PreviousHash [32]byte // hash of the newest stored record; zero if there is none
	OwnerKey     [32]byte // identity key that signed Record; a KeyLookup can search by it
	Record       []byte
	Options      Options
}

// Resolve requests the information that a client needs to send to a mailbox or receive from it. The reply is a
// [ResolveReply].
type Resolve struct {
	Name    string
	Options Options
}

// ResolveReply is the reply to a [Resolve]. A sender must trust only the data that the key record's signature covers.
type ResolveReply struct {
	ID            [16]byte
	Slot, Group   uint16
	Leader        Leader
	Owner         string // principal
	Policy        Policy
	LeaseMillis   uint32
	TTLMillis     uint64
	TimeMillis    int64  // the node's clock, from which a sender computes a message's expiry time
	RecordVersion uint64 // 0 if no key record has been published
	Record        []byte
	Options       Options
}

func (m *ResolveReply) checkRecord(r *codec.Reader) {
	require(r, (m.RecordVersion == 0) == (len(m.Record) == 0), "record", ErrForm)
}

// LookupBy selects the field that a [KeyLookup] searches by.
type LookupBy uint8

// The ways to search for key records.
const (
	LookupPrincipal   LookupBy = 1
	LookupIdentityKey LookupBy = 2
)

// KeyLookup requests a page of one owner's mailboxes with their key records. The reply is a [KeyLookupReply].
type KeyLookup struct {
	By          LookupBy
	Principal   string   // used if By is LookupPrincipal
	IdentityKey [32]byte // used if By is LookupIdentityKey
	Group       uint16   // 0 means all groups, merged and sorted by name
	After       string   // the page begins after this mailbox name
	Limit       uint32
	Options     Options
}

// Append appends the encoding of m to dst and returns the extended slice.
func (m *KeyLookup) Append(dst []byte) []byte {
	dst = append(dst, byte(m.By))
	if m.By == LookupPrincipal {
		dst = appendString(dst, m.Principal)
	} else {
		dst = append(dst, m.IdentityKey[:]...)
	}
	dst = codec.AppendU16(dst, m.Group)
	dst = appendString(dst, m.After)
	dst = codec.AppendUvarint(dst, uint64(m.Limit))
	return appendOptions(dst, m.Options)
}

// Decode decodes a complete payload into m. See [Message].
func (m *KeyLookup) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.By = LookupBy(r.U8())
	m.Principal, m.IdentityKey = "", [32]byte{}
	switch m.By {
	case LookupPrincipal:
		m.Principal = readString(&r, "principal", NameBytes, CheckPrincipal)
	case LookupIdentityKey:
		m.IdentityKey = r.Array32()
	default:
		r.Fail(&FieldError{"by", ErrRange})
	}
	m.Group = readGroup(&r)
	m.After = readString(&r, "after", NameBytes, checkPrefix)
	m.Limit = readU32(&r, "limit", 1, PageItems)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeKeyLookup)
}

// KeyLookupReply is a page of key records, sorted by mailbox name.
type KeyLookupReply struct {
	Items   []KeyRecordItem
	Next    string // value of After for the next page; empty if this is the last page
	Options Options
}

// KeyRecordItem is the key record of one mailbox.
type KeyRecordItem struct {
	Name          string
	ID            [16]byte
	RecordVersion uint64
	Record        []byte
	Options       Options
}

// KeyringGet requests the sealed keyring that the cluster stores for a mailbox's owner. The reply is a [KeyringReply].
type KeyringGet struct {
	Mailbox MailboxRef
	Options Options
}

// KeyringReply contains a mailbox's private keys, sealed to the owner's identity.
type KeyringReply struct {
	Version uint64 // 0 if the cluster stores no keyring for the mailbox
	Keyring []byte
	Options Options
}

func (m *KeyringReply) checkKeyring(r *codec.Reader) {
	require(r, (m.Version == 0) == (len(m.Keyring) == 0), "keyring", ErrForm)
}

// keyringKept is an option of a KeyringGet, a u8, and of its reply, an identity key.
const keyringKept = 1

// SetKept asks for the nth keyring that the cluster has kept from replaced identities, counted from 1.
func (m *KeyringGet) SetKept(n uint8) { m.Options = m.Options.Set(keyringKept, []byte{n}) }

// Kept returns the number of the kept keyring that is asked for, or 0 for the current keyring.
func (m *KeyringGet) Kept() uint8 {
	if value := m.Options.value(keyringKept); len(value) == 1 {
		return value[0]
	}
	return 0
}

// SetKeptFrom marks the keyring as that of a replaced identity key.
func (m *KeyringReply) SetKeptFrom(key [32]byte) { m.Options = m.Options.Set(keyringKept, key[:]) }

// KeptFrom returns the identity key of a kept keyring. If ok is false, the reply has the current keyring.
func (m *KeyringReply) KeptFrom() (key [32]byte, ok bool) {
	if value := m.Options.value(keyringKept); len(value) == len(key) {
		return [32]byte(value), true
	}
	return key, false
}

// KeyringPut replaces the sealed keyring that the cluster stores for a mailbox's owner. It fails if another client has
// replaced the keyring in the meantime. The reply is [Done].
type KeyringPut struct {
	Mailbox MailboxRef
	Version uint64 // the version of the stored keyring, plus one
	Keyring []byte
	Options Options
}

// resolveKeys is the option of a ResolveReply that says where the owner's private keys are: u8, a value of SettingKeys.
const resolveKeys = 6

// SetKeys sets where the owner's private keys are stored. where is a value of [SettingKeys].
func (m *ResolveReply) SetKeys(where uint8) { m.Options = m.Options.Set(resolveKeys, []byte{where}) }

// Keys returns where the owner's private keys are stored, or [KeysUnset] if the reply does not include it.
func (m *ResolveReply) Keys() uint8 {
	if value, _ := m.Options.Get(resolveKeys); len(value) == 1 {
		return value[0]
	}
	return KeysUnset
}
