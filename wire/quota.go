package wire

import "github.com/sealmq/sealmq/internal/codec"

// QuotaItems limits the items of a [QuotaListReply].
const QuotaItems = 8192

// QuotaSet sets the storage quota of an owner. The reply is [Done].
type QuotaSet struct {
	Owner   string // a service, or ">" for every owner that has no quota of its own
	Bytes   uint64 // 0 removes the quota
	Options Options
}

// QuotaList requests the storage quotas, with the sizes that count towards them.
type QuotaList struct {
	Only    string // list only this owner; empty for those that have a quota of their own, and the largest others
	Options Options
}

// QuotaListReply is the reply to a [QuotaList].
type QuotaListReply struct {
	DefaultBytes uint64       // the quota of every owner that has none of its own; 0 if there is none
	Items        []OwnerUsage // the largest first
	Options      Options
}

// OwnerUsage is the total size of the messages in the mailboxes of an owner.
type OwnerUsage struct {
	Owner      string
	UsedBytes  uint64
	QuotaBytes uint64 // 0 if the owner has no quota of its own
	Options    Options
}

// conditionQuota is the option of a MailboxCondition that has a quota which the owner has reached: a varint, bytes.
const conditionQuota = 6

// SetQuotaReached reports that the mailbox refuses messages because its owner has reached a storage quota.
func (m *MailboxCondition) SetQuotaReached(bytes uint64) {
	m.Options = m.Options.Set(conditionQuota, codec.AppendUvarint(nil, bytes))
}

// QuotaReached returns the storage quota that the mailbox's owner has reached, or 0.
func (m *MailboxCondition) QuotaReached() (bytes uint64) {
	if !readOption(m.Options, conditionQuota, func(r *codec.Reader) { bytes = r.Uvarint() }) {
		return 0
	}
	return bytes
}

// conditionGrowth is the option of a MailboxCondition that has the growth for which it is refused: a varint, bytes.
const conditionGrowth = 24

// SetRefusedGrowth reports that the mailbox refuses messages because it has grown while a disk is short of space.
func (m *MailboxCondition) SetRefusedGrowth(bytes uint64) {
	m.Options = m.Options.Set(conditionGrowth, codec.AppendUvarint(nil, bytes))
}

// RefusedGrowth returns by how much the mailbox has grown while a disk is short of space, if it refuses messages for
// that reason. Otherwise it returns 0.
func (m *MailboxCondition) RefusedGrowth() (bytes uint64) {
	if !readOption(m.Options, conditionGrowth, func(r *codec.Reader) { bytes = r.Uvarint() }) {
		return 0
	}
	return bytes
}
