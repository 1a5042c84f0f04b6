package wire

import "github.com/sealmq/sealmq/internal/codec"

// CapEnsure is the capability of nodes that know [MailboxEnsure].
const CapEnsure Capabilities = 1 << 10

// Limits of a [MailboxEnsure].
const (
	EnsureItems = 128

	firstRecordBytes  = 4 << 10
	firstKeyringBytes = 1 << 10
	signedLifeBytes   = 255
)

// MailboxEnsure creates mailboxes with their settings and first keys, or asks which ones are missing. All of them must
// belong to one group.
type MailboxEnsure struct {
	OwnerKey [32]byte // identity key that signed the records
	Lineage  []byte   // of that key; may be empty
	Items    []MailboxWanted
	Options  Options
}

// MailboxWanted is one mailbox of a [MailboxEnsure]. Without an id and a record, it only asks.
type MailboxWanted struct {
	Name       string
	ID         [16]byte       // drawn by the client
	Settings   []SettingValue // ascending
	SignedLife []byte         // as in a MailboxSet
	Record     []byte         // version 1
	Keyring    []byte         // if SettingKeys is KeysCluster
	Options    Options
}

// Type returns TypeMailboxEnsure.
func (m *MailboxEnsure) Type() Type { return TypeMailboxEnsure }

// Append appends the payload.
func (m *MailboxEnsure) Append(dst []byte) []byte {
	dst = codec.AppendBytes(append(dst, m.OwnerKey[:]...), m.Lineage)
	dst = codec.AppendUvarint(dst, uint64(len(m.Items)))
	for i := range m.Items {
		item := &m.Items[i]
		dst = append(appendString(dst, item.Name), item.ID[:]...)
		dst = codec.AppendBytes(appendSettings(dst, item.Settings), item.SignedLife)
		dst = codec.AppendBytes(codec.AppendBytes(dst, item.Record), item.Keyring)
		dst = appendOptions(dst, item.Options)
	}
	return appendOptions(dst, m.Options)
}

// Decode decodes a payload.
func (m *MailboxEnsure) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.OwnerKey, m.Lineage = r.Array32(), r.Bytes(OptionBytes)
	m.Items = readList(&r, m.Items, EnsureItems, 2+16+5, func(r *codec.Reader, item *MailboxWanted) {
		item.Name, item.ID = readName(r), r.Array16()
		item.Settings, item.SignedLife = readSettings(r, item.Settings), r.Bytes(signedLifeBytes)
		item.Record, item.Keyring = r.Bytes(firstRecordBytes), r.Bytes(firstKeyringBytes)
		if r.Err() == nil && (item.ID == [16]byte{}) != (len(item.Record) == 0) {
			r.Fail(&FieldError{"record", ErrForm})
		}
		item.Options = readOptions(r, item.Options)
	})
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeMailboxEnsure)
}

// MailboxEnsureReply answers a [MailboxEnsure], with a result for each item.
type MailboxEnsureReply struct {
	Items   []MailboxEnsured
	Options Options
}

// MailboxEnsured is the result for one mailbox. An item that only asks gets CodeOK if the principal owns the mailbox
// and it has the settings, CodePreconditionFailed if it has others, CodeExists if another principal owns it, and
// CodeNotFound if it can be created.
type MailboxEnsured struct {
	Code    Code
	Detail  string // for people; may be empty
	Options Options
}

// Type returns TypeMailboxEnsureReply.
func (m *MailboxEnsureReply) Type() Type { return TypeMailboxEnsureReply }

// Append appends the payload.
func (m *MailboxEnsureReply) Append(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(m.Items)))
	for _, item := range m.Items {
		dst = appendOptions(appendString(codec.AppendU16(dst, uint16(item.Code)), item.Detail), item.Options)
	}
	return appendOptions(dst, m.Options)
}

// Decode decodes a payload.
func (m *MailboxEnsureReply) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Items = readList(&r, m.Items, EnsureItems, 4, func(r *codec.Reader, item *MailboxEnsured) {
		item.Code, item.Detail = Code(r.U16()), readText(r, "detail")
		item.Options = readOptions(r, item.Options)
	})
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeMailboxEnsureReply)
}
