package wire

import "github.com/sealmq/sealmq/internal/codec"

// MailboxCreate creates mailboxes, which must all belong to the same group. The reply is a [MailboxCreateReply].
type MailboxCreate struct {
	Items   []MailboxNew
	Options Options
}

// MailboxNew is a mailbox to create.
type MailboxNew struct {
	Name    string
	ID      [16]byte // chosen at random by the client
	Options Options
}

// MailboxCreateReply is the reply to a [MailboxCreate]. It has one result for each item.
type MailboxCreateReply struct {
	Items   []MailboxCreated
	Options Options
}

// MailboxCreated is the result for one mailbox. Code is also CodeOK if the mailbox already exists with this id and
// owner.
type MailboxCreated struct {
	Code    Code
	Group   uint16
	Options Options
}

// MailboxShow requests the state of a mailbox. The reply is a [MailboxInfo].
type MailboxShow struct {
	Name    string
	Options Options
}

// Policy is the set of requirements that a mailbox places on messages. A bit never changes its meaning.
type Policy uint32

// The bits of a policy.
const (
	PolicySealedOnly Policy = 1 << 0
	PolicySigned     Policy = 1 << 1
	PolicyPadded     Policy = 1 << 2
)

// EpochCount is the number of messages in a mailbox that are sealed to the key of one epoch.
type EpochCount struct {
	Epoch    uint32
	Messages uint64
}

// MailboxInfo is the state of a mailbox. It is the reply to a [MailboxShow], and an item of a [MailboxListReply].
type MailboxInfo struct {
	Name          string
	ID            [16]byte
	Slot, Group   uint16
	Owner         string // principal
	Policy        Policy
	Ready         uint64
	Leased        uint64
	Parked        uint64 // number of delayed messages, plus those in [Ordering.Behind]
	Dead          uint64 // number of dead letters
	Bytes         uint64
	CreatedMillis int64
	OldestMillis  int64 // when the oldest message was stored; 0 if there is none
	NextSeq       uint64
	RecordVersion uint64 // version of the key record; 0 if there is none
	LeaseMillis   uint32
	TTLMillis     uint64
	Waiting       []EpochCount
	Options       Options
}

// MailboxList requests a page of mailboxes, sorted by name.
type MailboxList struct {
	Prefix  string
	After   string // the page begins after this name
	Limit   uint32
	Group   uint16 // 0 means all groups, merged and sorted by name
	Options Options
}

// listTopic is a critical option of a MailboxList that has a pattern.
const listTopic = 1

// SetTopic limits the list to the mailboxes that match a pattern, and to which the client may send. The client needs no
// other permission, so the items have no counts and no settings.
func (m *MailboxList) SetTopic(pattern string) {
	m.Options = m.Options.Set(OptionCritical|listTopic, []byte(pattern))
}

// Topic returns the pattern of [MailboxList.SetTopic], or "".
func (m *MailboxList) Topic() string { return string(m.Options.value(listTopic)) }

// MailboxListReply is a page of mailboxes.
type MailboxListReply struct {
	Items   []MailboxInfo
	Next    string // value of After for the next page; empty if this is the last page
	Options Options
}

// MailboxDelete deletes a mailbox and its messages, provided that the mailbox still has this id. The reply is [Done].
type MailboxDelete struct {
	Name    string
	ID      [16]byte
	Options Options
}

// CapEnsure is the capability of nodes that support [MailboxEnsure].
const CapEnsure Capabilities = 1 << 10

// The limits of a [MailboxEnsure].
const (
	EnsureItems = 128 // maximum number of mailboxes in one request

	firstRecordBytes  = 4 << 10
	firstKeyringBytes = 1 << 10
	signedLifeBytes   = 255
)

// MailboxEnsure creates mailboxes together with their settings and first keys, or checks which mailboxes are missing.
// All mailboxes must belong to the same group. The reply is a [MailboxEnsureReply].
type MailboxEnsure struct {
	OwnerKey [32]byte // identity key that signed the records
	Lineage  []byte   // lineage of OwnerKey; may be empty
	Items    []MailboxWanted
	Options  Options
}

// MailboxWanted is one mailbox of a [MailboxEnsure]. If ID is zero and Record is empty, the node only checks the
// mailbox and does not create it.
type MailboxWanted struct {
	Name       string
	ID         [16]byte       // chosen at random by the client
	Settings   []SettingValue // sorted by setting number
	SignedLife []byte         // see MailboxSet.SetSignedLife
	Record     []byte         // the first key record, with version 1
	Keyring    []byte         // set if SettingKeys is KeysCluster
	Options    Options
}

func (m *MailboxWanted) checkRecord(r *codec.Reader) {
	require(r, (m.ID == [16]byte{}) == (len(m.Record) == 0), "record", ErrForm)
}

// MailboxEnsureReply is the reply to a [MailboxEnsure]. It has one result for each item.
type MailboxEnsureReply struct {
	Items   []MailboxEnsured
	Options Options
}

// MailboxEnsured is the result for one mailbox. For an item that is only checked, Code is [CodeOK] if the principal
// owns the mailbox and the settings match, and [CodePreconditionFailed] if the settings differ. It is [CodeExists] if
// another principal owns the mailbox, and [CodeNotFound] if the mailbox can be created.
type MailboxEnsured struct {
	Code    Code
	Detail  string // for display; may be empty
	Options Options
}
