package storage

import "github.com/sealmq/sealmq/internal/codec"

// Rules are the sender's instructions that stay with a message for as long as it is stored. A message with rules is
// always parked. The zero value describes an ordinary message.
type Rules struct {
	Key      [8]byte // the hash of the ordering key, if Ordered is set
	Ordered  bool
	Priority Priority // always PriorityNormal if Ordered is set
	Receipt  ReceiptRequest
}

// Priority decides which of a mailbox's ready messages is leased first.
type Priority uint8

// The priorities. The numbers are stored, and do not express a rank.
const (
	PriorityNormal Priority = iota
	PriorityLow
	PriorityHigh
	PriorityUrgent
)

// Index returns the index of the ready parked messages that have the priority.
func (p Priority) Index() ParkedOrder {
	return [...]ParkedOrder{
		PriorityNormal: ParkedReady, PriorityLow: ParkedLow, PriorityHigh: ParkedHigh, PriorityUrgent: ParkedUrgent,
	}[p]
}

// PassedOver counts for each priority how many messages of higher priorities were leased while it had a ready message,
// since its own last lease. A count is zero while its priority has no ready message.
type PassedOver struct{ High, Normal, Low uint64 }

// These flags say which fields follow in the encoding of [Rules], in this order.
const (
	rulesKey      = 1 << 0
	rulesPriority = 1 << 1
	rulesReceipt  = 1 << 2

	rulesKnown = rulesKey | rulesPriority | rulesReceipt
)

// Append appends the encoding that rows and commands share. The rules must not be zero.
func (u *Rules) Append(dst []byte) []byte {
	flags := len(dst)
	dst = append(dst, 0)
	if u.Ordered {
		dst[flags] |= rulesKey
		dst = append(dst, u.Key[:]...)
	}
	if u.Priority != PriorityNormal {
		dst[flags] |= rulesPriority
		dst = append(dst, byte(u.Priority))
	}
	if u.Receipt.Asked() {
		dst[flags] |= rulesReceipt
		dst = u.Receipt.appendFields(dst)
	}
	return dst
}

// Size returns the number of bytes that [Rules.Append] appends.
func (u *Rules) Size() int {
	var room [128]byte
	return len(u.Append(room[:0]))
}

// Read reads what [Rules.Append] appended. It fails r if the rules are zero or contradict each other.
func (u *Rules) Read(r *codec.Reader) {
	*u = Rules{}
	flags := r.U8()
	if flags == 0 || flags&^rulesKnown != 0 {
		r.Fail(errValue)
	}
	u.Ordered = flags&rulesKey != 0
	if u.Ordered {
		u.Key = r.Array8()
	}
	if flags&rulesPriority != 0 {
		u.Priority = Priority(r.U8())
		if u.Priority == PriorityNormal || u.Priority > PriorityUrgent || u.Ordered {
			r.Fail(errValue)
		}
	}
	if flags&rulesReceipt != 0 {
		u.Receipt.read(r)
	}
}
