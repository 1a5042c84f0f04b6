package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// A reply is meant for one of the processes that share a mailbox. The leader reserves it by storing it with a short
// delay, which hides it from all receivers, and names it in the next lease of that process. Only the leader's memory
// says whom a message is reserved for. If that is lost, or the process does not come, the delay simply ends.

// ReservationMillis is the delay of a reserved message.
const ReservationMillis = 2000

// MaxReserved limits the messages that one [LeaseReserved] names.
const MaxReserved = 256

// MessageKey identifies a delayed message within its mailbox.
type MessageKey [16]byte

// KeyOfMessage returns the key of the message that a principal has sent with an ID.
func KeyOfMessage(sender string, id [16]byte) MessageKey { return senderID(storage.Hash16(sender), id) }

// LeaseReserved is a [Lease] that first takes some reserved messages. It skips those that are no longer delayed. It
// follows the native rules, and takes one message of each ordering key.
type LeaseReserved struct {
	Lease
	Reserved []MessageKey
}

// Append appends the command to an entry.
func (c *LeaseReserved) Append(dst []byte) []byte {
	start := len(dst)
	dst = c.appendFields(begin(dst, KindLeaseReserved), KindLeaseBlame)
	dst = codec.AppendUvarint(dst, uint64(len(c.Reserved)))
	for i := range c.Reserved {
		dst = append(dst, c.Reserved[i][:]...)
	}
	return frame(dst, start)
}

func (c *LeaseReserved) decode(r *codec.Reader, n *names) {
	c.decodes = KindLease
	c.Lease.decode(r, n)
	c.Workers = r.U16()
	c.Blame = storage.Blame(r.U8())
	c.Reserved = c.Reserved[:0]
	for range r.Count(MaxReserved, len(MessageKey{})) {
		c.Reserved = append(c.Reserved, r.Array16())
	}
	if c.Blame > storage.BlameNone || len(c.Reserved) == 0 {
		r.Fail(errRange)
	}
}

// leaseReserved applies a lease command that may also take the delayed messages that it names as reserved.
func (m *Mail) leaseReserved(c *LeaseReserved, o *Outcome) { m.leaseMessages(&c.Lease, c.Reserved, o) }

// pickReserved ends the delays of reserved messages and leases them, until the command has enough.
func (op *leasing) pickReserved(reserved []MessageKey) {
	mb := op.mailbox
	for _, key := range reserved {
		if op.left == 0 || op.full || mb.settings.strict {
			break
		}
		m := mb.parked.findByID(op.rows, key)
		if m == nil || !op.isReserved(m) {
			continue
		}
		ready := *m.span()
		ready.State = storage.SpanReturned
		ready.Due = 0
		mb.moveSpan(op.rows, &m.page, *m.span(), ready)
		op.leaseRange(&m.page, seqSpan{m.seq(), m.seq()})
	}
	op.highest = 0 // Messages that overtake a backlog are no reason to park the backlog.
}

// isReserved reports whether the command may take a message that it has named. A sender can repeat the ID of a message
// with a long delay, which must not come early. The margin is for an entry that got its time before the reservation.
func (op *leasing) isReserved(m *parkedMessage) bool {
	s := m.span()
	return s.State == storage.SpanDelayed && s.Due <= op.rows.now+2*ReservationMillis && !m.rules.Ordered &&
		op.keys.has(m.address[0].Epoch)
}
