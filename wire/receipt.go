package wire

import (
	"crypto/sha256"
	"strconv"

	"github.com/sealmq/sealmq/internal/codec"
)

// HeaderReceipt is the option of a clear header that asks for a receipt. Its value is the [MailboxRef] of the mailbox
// that gets the receipt. It is not critical, so that receivers that do not know it can still open the message.
const HeaderReceipt uint8 = 7

// ReceiptEpoch is the key epoch under which the cluster's own receipts are stored. No key has this epoch, so only
// receivers that ask for receipts get them. See [Pull.SetReceipts].
const ReceiptEpoch = 0

// SetReceiptTo asks for a receipt in the mailbox to, which must belong to the sender. It requires [CapReceipts]. Set it
// on a large message, but not on its pieces.
func (h *ClearHeader) SetReceiptTo(to MailboxRef) {
	h.Options = h.Options.Set(HeaderReceipt, appendMailbox(nil, &to))
}

// ReceiptTo returns the mailbox that gets the message's receipt. ok is false if the sender asked for none.
func (h *ClearHeader) ReceiptTo() (to MailboxRef, ok bool) {
	value := h.Options.value(HeaderReceipt)
	if len(value) != mailboxBytes {
		return to, false
	}
	r := codec.NewReader(value)
	return MailboxRef{Slot: r.U16(), ID: r.Array16()}, true
}

// receiveReceipts is the empty option of a Pull, a Subscribe and a PatternSubscribe that asks for the cluster's
// receipts.
const receiveReceipts = 7

// SetReceipts asks for the cluster's receipts in addition to the messages of the listed key epochs. Such an item has
// the type [BodyReceipt] and no session, and its Sealed field contains a [ClusterReceipt].
func (m *Pull) SetReceipts() { m.Options = m.Options.Set(receiveReceipts, nil) }

// Receipts reports whether the receiver asks for the cluster's receipts.
func (m *Pull) Receipts() bool { return m.Options.has(receiveReceipts) }

// SetReceipts is like [Pull.SetReceipts].
func (m *Subscribe) SetReceipts() { m.Options = m.Options.Set(receiveReceipts, nil) }

// Receipts is like [Pull.Receipts].
func (m *Subscribe) Receipts() bool { return m.Options.has(receiveReceipts) }

// SetReceipts is like [Pull.SetReceipts].
func (m *PatternSubscribe) SetReceipts() { m.Options = m.Options.Set(receiveReceipts, nil) }

// Receipts is like [Pull.Receipts].
func (m *PatternSubscribe) Receipts() bool { return m.Options.has(receiveReceipts) }

// infoReceipts is the option of a MailboxInfo that counts the cluster's receipts in the mailbox: a varint.
const infoReceipts = 7

// SetClusterReceipts sets the count that [MailboxInfo.ClusterReceipts] returns.
func (m *MailboxInfo) SetClusterReceipts(n uint64) {
	m.Options = m.Options.Set(infoReceipts, codec.AppendUvarint(nil, n))
}

// ClusterReceipts returns how many of the mailbox's messages are the cluster's receipts. They need no key, so Waiting
// does not include them.
func (m *MailboxInfo) ClusterReceipts() (n uint64) {
	if !readOption(m.Options, infoReceipts, func(r *codec.Reader) { n = r.Uvarint() }) {
		return 0
	}
	return n
}

// ReceiptOutcome says how a message ended. The number and name of an outcome never change.
type ReceiptOutcome uint8

// The outcomes of a message.
const (
	ReceiptAcknowledged ReceiptOutcome = 1 // a receiver acknowledged it
	ReceiptExpired      ReceiptOutcome = 2 // its TTL ended
	ReceiptDead         ReceiptOutcome = 3 // it became a dead letter
	ReceiptRemoved      ReceiptOutcome = 4 // it was cancelled, purged or dropped, or its mailbox was deleted
)

var outcomeNames = [...]string{
	ReceiptAcknowledged: "acknowledged", ReceiptExpired: "expired", ReceiptDead: "dead", ReceiptRemoved: "removed",
}

// String returns the outcome's name.
func (o ReceiptOutcome) String() string {
	if o != 0 && int(o) < len(outcomeNames) {
		return outcomeNames[o]
	}
	return "outcome_" + strconv.Itoa(int(o))
}

// ClusterReceipt is the cluster's statement of how a message ended. It is neither sealed nor signed, so any node could
// forge it.
type ClusterReceipt struct {
	Outcome    ReceiptOutcome
	Mailbox    [16]byte // the id of the mailbox that had the message
	Message    [16]byte // the id of the message
	TimeMillis int64    // when the message ended
	Name       string   // the name of the mailbox; empty if the mailbox was deleted before the receipt was stored
}

const clusterReceiptVersion = 1

// Append appends the bytes that follow the receipt's clear header.
func (c *ClusterReceipt) Append(dst []byte) []byte {
	dst = append(dst, clusterReceiptVersion, byte(c.Outcome))
	dst = append(append(dst, c.Mailbox[:]...), c.Message[:]...)
	return appendString(codec.AppendU64(dst, uint64(c.TimeMillis)), c.Name)
}

// Header returns the clear header under which the receipt is stored. Its id depends only on the mailbox, the message
// and the outcome.
func (c *ClusterReceipt) Header(notAfterMinutes uint32) ClearHeader {
	sum := sha256.Sum256(codec.PAE("sealmq/receipt-id/v1", c.Mailbox[:], c.Message[:], []byte{byte(c.Outcome)}))
	return ClearHeader{Type: BodyReceipt, NotAfterMinutes: notAfterMinutes, Epoch: ReceiptEpoch, ID: [16]byte(sum[:16])}
}

// ParseClusterReceipt parses the bytes that follow a clear header of the type [BodyReceipt].
func ParseClusterReceipt(b []byte) (ClusterReceipt, error) {
	r := codec.NewReader(b)
	if version := r.U8(); r.Err() == nil && version != clusterReceiptVersion {
		r.Fail(&FieldError{"receipt version", ErrVersion})
	}
	c := ClusterReceipt{
		Outcome: ReceiptOutcome(r.U8()), Mailbox: r.Array16(), Message: r.Array16(), TimeMillis: int64(r.U64()),
	}
	require(&r, c.Outcome != 0, "outcome", ErrRange)
	c.Name = readString(&r, "name", NameBytes, func(name string) error {
		if name == "" {
			return nil
		}
		return CheckName(name)
	})
	if err := r.Done(); err != nil {
		return ClusterReceipt{}, err
	}
	return c, nil
}

// ReceiptResolve requests what a receiver needs to seal a receipt for a message that it has leased. The lease is its
// authority, so it needs no permission on the receipt mailbox. The reply is the [ResolveReply] of that mailbox.
type ReceiptResolve struct {
	Mailbox MailboxRef // the mailbox that has the message
	Lease   [8]byte
	Seq     uint64
	Options Options
}

// AckReceipts is an [Ack] that carries a sealed receipt for each message. All receipts go to one mailbox. If the node
// cannot use a receipt, it still acknowledges the message, and the cluster's own receipt takes the place of the sealed
// one. The reply is a [LeaseReply].
type AckReceipts struct {
	Mailbox MailboxRef
	Lease   [8]byte
	Target  MailboxRef   // the receipt mailbox that the messages name
	Init    []byte       // the header of the session in which the receipts are sealed
	Items   []AckReceipt // in ascending order of Seq
	Options Options
}

// AckReceipt is one message of an [AckReceipts].
type AckReceipt struct {
	Seq  uint64
	Body []byte // the clear header of the receipt, which has no options, followed by its sealed bytes
}

func (m *AckReceipts) checkItems(r *codec.Reader) {
	require(r, len(m.Items) > 0, "items", ErrRange)
	for i := 1; i < len(m.Items); i++ {
		require(r, m.Items[i-1].Seq < m.Items[i].Seq, "items", ErrForm)
	}
}

// SetLineage is like [Send.SetLineage].
func (m *AckReceipts) SetLineage(b []byte) { m.Options = m.Options.setSome(sendLineage, b) }

// Lineage returns the lineage of the key that sealed the receipts, or nil.
func (m *AckReceipts) Lineage() []byte { return m.Options.value(sendLineage) }
