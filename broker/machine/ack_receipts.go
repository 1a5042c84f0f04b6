package machine

import (
	"cmp"
	"slices"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// AckReceipts is an [Ack] with sealed receipts for some of its messages. A receipt goes into the outbox only if this
// command acknowledges its message, and the message names Target. Otherwise it is ignored.
type AckReceipts struct {
	Ack
	Target  storage.ReceiptTarget
	Session SessionItem // its header is encrypted with the target's secret
	Items   []AckReceipt
}

// AckReceipt is the sealed receipt for one message.
type AckReceipt struct {
	Seq                    uint64 // ascending
	Epoch, NotAfterMinutes uint32
	Record                 []byte // the body record
}

// maxReceiptRecordBytes limits the body record of a receipt.
const maxReceiptRecordBytes = 16 << 10

// Append appends the command to an entry.
func (c *AckReceipts) Append(dst []byte) []byte {
	start := len(dst)
	dst = appendPrincipal(begin(dst, KindAckReceipts), c.Principal)
	dst = appendRanges(append(append(dst, c.Mailbox[:]...), c.Lease[:]...), c.Ranges)
	dst = appendSessions(c.Target.Append(dst), []SessionItem{c.Session})
	dst = codec.AppendUvarint(dst, uint64(len(c.Items)))
	for i := range c.Items {
		it := &c.Items[i]
		dst = codec.AppendU32(codec.AppendU32(codec.AppendUvarint(dst, it.Seq), it.Epoch), it.NotAfterMinutes)
		dst = codec.AppendBytes(dst, it.Record)
	}
	return frame(dst, start)
}

func (c *AckReceipts) decode(r *codec.Reader, n *names) {
	c.Ack.decode(r, n)
	c.Target.Read(r)
	if sessions := readSessions(r, nil); len(sessions) == 1 {
		c.Session = sessions[0]
	} else {
		r.Fail(errRange)
	}
	c.Items = make([]AckReceipt, r.Count(MaxRangeMessages, 1+4+4+2))
	for i := range c.Items {
		c.Items[i] = AckReceipt{r.Uvarint(), r.U32(), r.U32(), readReceiptRecord(r)}
		if c.Items[i].Epoch == ReceiptEpoch || i > 0 && c.Items[i].Seq <= c.Items[i-1].Seq {
			r.Fail(errRange)
		}
	}
}

func readReceiptRecord(r *codec.Reader) []byte {
	record := r.Bytes(maxReceiptRecordBytes)
	if len(record) == 0 || record[0] != SchemeSealed {
		r.Fail(errUnsupported)
	}
	return record
}

// findSealed returns the receipt for a message that names a target, or nil if there is none. c may be nil.
func (c *AckReceipts) findSealed(seq uint64, target *storage.ReceiptTarget) *storage.SealedReceipt {
	if c == nil || c.Target != *target {
		return nil
	}
	i, ok := slices.BinarySearchFunc(c.Items, seq, func(it AckReceipt, seq uint64) int {
		return cmp.Compare(it.Seq, seq)
	})
	if !ok {
		return nil
	}
	return &storage.SealedReceipt{
		Session: c.Session.ID, SessionNotAfterMinutes: c.Session.NotAfterMinutes, SessionHeader: c.Session.Header,
		Epoch: c.Items[i].Epoch, NotAfterMinutes: c.Items[i].NotAfterMinutes, Record: c.Items[i].Record,
	}
}

func (m *Mail) ackWithReceipts(c *AckReceipts, o *Outcome) {
	m.receipts.acking = c
	m.ackMessages(&c.Ack, o)
	m.receipts.acking = nil
}
