package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Lease leases up to MaxMessages of the next messages of a mailbox to a receiver. If the same attempt (its id must not
// be zero) is repeated while its lease lasts, the answer is that lease, with those of its messages that it still holds.
type Lease struct {
	Principal           string
	Mailbox             [16]byte
	Receiver, Attempt   [16]byte
	Lease               [8]byte // drawn by the leader
	MaxMessages         uint32
	MaxBytes            uint64 // of body records; the first message may be larger
	EpochLow, EpochHigh uint32 // the key epochs whose keys the receiver has, both included
	LeaseMillis         uint32 // 0 is the default
	// Workers is how many messages the receiver handles at once. If the lease runs out, only as many have failed, and
	// the others merely waited. 0 means that it has not said so, and storage.NoneAtWork that none can fail. A
	// [KindLease] does not have it.
	Workers uint16
	// Blame is what it proves if the lease runs out. Only a [KindLeaseBlame] has it, and never storage.BlameAlone.
	Blame storage.Blame

	decodes Kind // what decode reads
}

func (c *Lease) kind() Kind {
	switch {
	case c.Blame != storage.BlameUnknown:
		return KindLeaseBlame
	case c.Workers != 0:
		return KindLeaseWorkers
	}
	return KindLease
}

// Append appends the command to an entry.
func (c *Lease) Append(dst []byte) []byte {
	start, kind := len(dst), c.kind()
	dst = begin(dst, kind)
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.Mailbox[:]...)
	dst = append(dst, c.Receiver[:]...)
	dst = append(dst, c.Attempt[:]...)
	dst = append(dst, c.Lease[:]...)
	dst = codec.AppendUvarint(dst, uint64(c.MaxMessages))
	dst = codec.AppendUvarint(dst, c.MaxBytes)
	dst = codec.AppendU32(dst, c.EpochLow)
	dst = codec.AppendU32(dst, c.EpochHigh)
	dst = codec.AppendU32(dst, c.LeaseMillis)
	if kind != KindLease {
		dst = codec.AppendU16(dst, c.Workers)
	}
	if kind == KindLeaseBlame {
		dst = append(dst, byte(c.Blame))
	}
	return frame(dst, start)
}

func (c *Lease) decode(r *codec.Reader, n *names) {
	c.Principal, c.Mailbox = n.read(r), r.Array16()
	c.Receiver, c.Attempt, c.Lease = r.Array16(), r.Array16(), r.Array8()
	c.MaxMessages, c.MaxBytes = uint32(r.Length(1<<32-1)), r.Uvarint()
	c.EpochLow, c.EpochHigh, c.LeaseMillis = r.U32(), r.U32(), r.U32()
	switch c.Workers, c.Blame = 0, storage.BlameUnknown; c.decodes {
	case KindLeaseWorkers:
		if c.Workers = r.U16(); c.Workers == 0 {
			r.Fail(errRange)
		}
	case KindLeaseBlame:
		c.Workers, c.Blame = r.U16(), storage.Blame(r.U8())
		if c.Blame != storage.BlameShared && c.Blame != storage.BlameNone {
			r.Fail(errRange)
		}
	}
	if c.Principal == "" || c.MaxMessages == 0 || c.EpochLow > c.EpochHigh || c.Lease == ([8]byte{}) {
		r.Fail(errRange)
	}
}

func (m *Mail) lease(c *Lease, o *Outcome) {
	if mb, rows := m.find(c.Mailbox, o); mb != nil {
		mb.receiving = m.cache.leased
		mb.give(rows, o, c, m.names.hash(c.Principal))
	}
}

// leaseMillis returns how long a lease lasts: as long as the receiver asked for, within limits, or as long as the
// mailbox's settings say if asked is 0.
func (mb *mailbox) leaseMillis(asked uint32) int64 {
	if asked == 0 {
		return mb.settings.leaseMillis
	}
	return min(max(int64(asked), MinLeaseMillis), MaxLeaseMillis)
}
