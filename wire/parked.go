package wire

import "github.com/sealmq/sealmq/internal/codec"

// DeadReason is the reason why a message became a dead letter. A number never changes its meaning.
type DeadReason uint8

// The reasons for dead-lettering a message.
const (
	DeadFailures DeadReason = 1 // the message reached the mailbox's limit of failures
	DeadBadSeal  DeadReason = 2 // the message's seal does not verify
	DeadVerdict  DeadReason = 3 // a receiver dead-lettered the message explicitly
	DeadExpired  DeadReason = 4 // the message expired after a receiver had returned it, or while its key was held up
)

// String returns the reason's name.
func (r DeadReason) String() string {
	return nameOf("reason_", uint8(r), "", "failures", "bad_seal", "verdict", "expired")
}

// DeadList requests a page of a mailbox's dead letters, sorted by sequence number.
type DeadList struct {
	Name    string
	After   uint64 // only sequence numbers above this one
	Limit   uint32
	Options Options
}

// DeadListReply is a page of dead letters.
type DeadListReply struct {
	Items   []DeadItem
	Next    uint64 // value of After for the next page; 0 if this is the last page
	Options Options
}

// DeadItem is the metadata that nodes have about a dead letter.
type DeadItem struct {
	Seq             uint64
	Reason          DeadReason
	Attempts        uint32 // number of deliveries
	Failures        uint32
	StoredMillis    int64
	NotAfterMinutes uint32 // when the dead letter is deleted, in Unix minutes
	Bytes           uint32 // stored size
	Options         Options
}

// deadFailed is the option of a dead message that says when it failed: two u32, unix seconds.
const deadFailed = 1

// SetFailed sets the times of the message's first and last failure, in Unix seconds.
func (it *DeadItem) SetFailed(first, last uint32) {
	it.Options = it.Options.Set(deadFailed, codec.AppendU32(codec.AppendU32(nil, first), last))
}

// Failed returns the times of the message's first and last failure, in Unix seconds. It returns zeros if they are
// unknown.
func (it *DeadItem) Failed() (first, last uint32) {
	value, _ := it.Options.Get(deadFailed)
	r := codec.NewReader(value)
	if first, last = r.U32(), r.U32(); r.Done() != nil {
		return 0, 0
	}
	return first, last
}

// DeadMove requeues dead letters, or deletes them if Remove is true. The reply is a [LeaseReply], which has
// [CodeNotFound] for each message that is not a dead letter.
type DeadMove struct {
	Mailbox MailboxRef
	Remove  bool
	Seqs    []SeqRange
	Options Options
}

// leaseRequeued is the option of a LeaseReply that answers a DeadMove which requeues: two varints.
const leaseRequeued = 2

// SetRequeued adds two counts to the reply to a [DeadMove]. expired is the number of requeued messages that are past
// the expiry time in their clear header. Nodes always send 0 for shortened.
func (m *LeaseReply) SetRequeued(expired, shortened uint32) {
	value := codec.AppendUvarint(codec.AppendUvarint(nil, uint64(expired)), uint64(shortened))
	m.Options = m.Options.Set(leaseRequeued, value)
}

// Requeued returns the counts that [LeaseReply.SetRequeued] added. ok is false if the reply does not include them.
func (m *LeaseReply) Requeued() (expired, shortened uint32, ok bool) {
	value, _ := m.Options.Get(leaseRequeued)
	r := codec.NewReader(value)
	if expired, shortened = uint32(r.Length(BatchItems)), uint32(r.Length(BatchItems)); r.Done() != nil {
		return 0, 0, false
	}
	return expired, shortened, true
}

// ScheduledList requests a page of a mailbox's delayed messages, sorted by due time.
type ScheduledList struct {
	Name    string
	After   ScheduledPlace // Next from the previous page; zero for the first page
	Limit   uint32
	Options Options
}

// ScheduledPlace is the position of a message in the list of delayed messages.
type ScheduledPlace struct {
	DueMillis int64
	Seq       uint64
}

// ScheduledListReply is a page of delayed messages.
type ScheduledListReply struct {
	Items   []ScheduledItem
	Next    ScheduledPlace // value of After for the next page; zero if this is the last page
	Options Options
}

// ScheduledItem is the metadata that nodes have about a delayed message.
type ScheduledItem struct {
	Place           ScheduledPlace
	StoredMillis    int64
	NotAfterMinutes uint32 // when the message expires, in Unix minutes
	Bytes           uint32 // stored size
	Options         Options
}

// ScheduledCancel deletes delayed messages before they are due. It selects them by sequence number, or by the message
// ids that this client assigned. The reply is a [LeaseReply] with the results for Seqs, followed by the results for
// IDs. The result is [CodeNotFound] for a message that does not exist or is already due.
type ScheduledCancel struct {
	Mailbox MailboxRef
	Seqs    []SeqRange
	IDs     [][16]byte
	Options Options
}

func (m *ScheduledCancel) checkNotEmpty(r *codec.Reader) {
	require(r, len(m.Seqs)+len(m.IDs) > 0, "ids", ErrRange)
}
