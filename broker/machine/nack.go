package machine

import "github.com/sealmq/sealmq/internal/codec"

// NackReason is the reason why a receiver returns messages.
type NackReason uint8

const (
	// NackNoKey means that the receiver lacks the epoch's key. It is not a failure.
	NackNoKey NackReason = 1
	// NackBadSeal means that the receiver has the key, but the message fails authentication. The message is
	// dead-lettered immediately.
	NackBadSeal NackReason = 2
	// NackNoSession means that the receiver never got the session's header. It is not a failure.
	NackNoSession NackReason = 3
	// NackRetry requests redelivery, immediately or after the delay. It is not a failure.
	NackRetry NackReason = 4
	// NackReject means that the application failed to handle the message. It is a failure, and the message is
	// dead-lettered when its failures reach SettingFailures.
	NackReject NackReason = 5
	// NackRelease means that the receiver never started to handle the message. It is not a failure, and it is the only
	// reason that does not count as an attempt.
	NackRelease NackReason = 6
	// NackFinal is a failure that dead-letters the message regardless of its failure count. It requires LevelFinalNack.
	NackFinal NackReason = 7
)

// Nack returns messages that a lease holds. They become ready again immediately, or after DelayMillis if it is set.
type Nack struct {
	Principal   string
	Mailbox     [16]byte
	Lease       [8]byte
	Reason      NackReason
	DelayMillis uint32
	Ranges      []SeqRange
}

// Append appends the command to an entry.
func (c *Nack) Append(dst []byte) []byte {
	start := len(dst)
	return frame(c.appendFields(begin(dst, KindNack)), start)
}

func (c *Nack) appendFields(dst []byte) []byte {
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.Mailbox[:]...)
	dst = append(dst, c.Lease[:]...)
	dst = append(dst, byte(c.Reason))
	dst = codec.AppendU32(dst, c.DelayMillis)
	return appendRanges(dst, c.Ranges)
}

func (c *Nack) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.Lease = r.Array8()
	c.Reason = NackReason(r.U8())
	c.DelayMillis = r.U32()
	if c.Reason < NackNoKey || c.Reason > NackFinal {
		r.Fail(errUnsupported)
	}
	c.Ranges = readRanges(r, c.Ranges)
}

func (m *Mail) nackMessages(c *Nack, o *Outcome) {
	if c.Reason == NackFinal && m.levelAt(m.index) < LevelFinalNack {
		o.Code = CodeUnsupported
		return
	}
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	how := settlement{
		badSeal:     c.Reason == NackBadSeal,
		failed:      c.Reason == NackReject,
		unattempted: c.Reason == NackRelease,
	}
	if c.Reason == NackFinal {
		how.failed = true
		how.final = true
	}
	if c.DelayMillis > 0 {
		how.dueMillis = m.now + min(int64(c.DelayMillis), MaxDelayMillis)
	}
	mb.settleMessages(rows, o, holder{c.Lease, m.names.hash(c.Principal)}, c.Ranges, how)
}
