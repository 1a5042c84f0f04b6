package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Ack deletes messages that a lease holds. Acking a message again under the same lease returns CodeOK, as long as the
// message's page still records the lease. A message that follows a leased one in its order gets CodePredecessor, so
// the ranges must ascend.
type Ack struct {
	Principal string
	Mailbox   [16]byte
	Lease     [8]byte
	Ranges    []SeqRange
}

// Append appends the command to an entry.
func (c *Ack) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindAck)
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.Mailbox[:]...)
	dst = append(dst, c.Lease[:]...)
	dst = appendRanges(dst, c.Ranges)
	return frame(dst, start)
}

func (c *Ack) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.Lease = r.Array8()
	c.Ranges = readRanges(r, c.Ranges)
}

// ackMessages marks leased messages as done. It refuses those that the command's lease and principal do not hold,
// unless it repeats an ack that is still remembered, and those whose order requires an earlier ack first.
func (m *Mail) ackMessages(c *Ack, o *Outcome) {
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	by := holder{c.Lease, m.names.hash(c.Principal)}
	if len(c.Ranges) > 1 || !mb.ackNewest(rows, o, &by, c.Ranges[0]) {
		mb.settleMessages(rows, o, by, c.Ranges, settlement{done: true})
	}
}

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
	// NackFinal is a failure that dead-letters the message regardless of its failure count. It requires levelFinalNack.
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

// nackMessages hands leased messages back, to become ready, delayed or dead as the reason and the delay imply. It
// refuses messages that the lease does not hold, and NackFinal below levelFinalNack.
func (m *Mail) nackMessages(c *Nack, o *Outcome) {
	if c.Reason == NackFinal && m.levelAt(m.index) < levelFinalNack {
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

// NackError is a [Nack] that also replaces the last error of the messages that it returns.
type NackError struct {
	Nack
	Code   uint32 // defined by the application
	Sealed []byte // see [storage.LastError]
}

// Append appends the command to an entry.
func (c *NackError) Append(dst []byte) []byte {
	start := len(dst)
	dst = codec.AppendU32(c.appendFields(begin(dst, KindNackError)), c.Code)
	return frame(codec.AppendBytes(dst, c.Sealed), start)
}

func (c *NackError) decode(r *codec.Reader, n *names) {
	c.Nack.decode(r, n)
	c.Code = r.U32()
	c.Sealed = r.Bytes(storage.MaxSealedError)
}

// nackWithError applies a nack, and stores the receiver's error as the last error of each message that it has returned.
func (m *Mail) nackWithError(c *NackError, o *Outcome) {
	m.nackMessages(&c.Nack, o)
	if o.Code != CodeOK {
		return
	}
	if mb, rows := m.findMailbox(c.Mailbox, o); mb != nil && rows.err == nil {
		mb.noteError(rows, c.Ranges, o.Codes, storage.LastError{Code: c.Code, Sealed: string(c.Sealed)})
	}
}

// noteError stores the last error of the messages that a nack has just returned. results are the nack's results for the
// numbers in ranges. Only a parked message has a row of its own, so messages that are still in the queue are parked.
func (mb *mailbox) noteError(rows mailboxRows, ranges []SeqRange, results []CodeRun, e storage.LastError) {
	e.AtSeconds = uint32(rows.now / 1000)
	mb.changeRanges(rows, new(Outcome), acceptedRanges(ranges, results), CodeOK, func(p *page, span storage.Span) Code {
		if span.State == storage.SpanDone { // it has expired
			return CodeOK
		}
		first := p.seq(span.First)
		last := p.seq(span.Last)
		if p.parked == nil {
			mb.moveOrParkSpan(rows, p, span, span, true)
		}
		for seq := first; seq <= last; seq++ {
			mb.setLastError(rows, seq, &e)
		}
		return CodeOK
	})
}

// setLastError replaces the last error of a parked message.
func (mb *mailbox) setLastError(rows mailboxRows, seq uint64, e *storage.LastError) {
	if m := mb.parked.get(rows, seq); m != nil {
		m.lastError = e
		mb.parked.markChanged(rows, m)
	}
}

// acceptedRanges returns the numbers in ranges for which a nack has succeeded.
func acceptedRanges(ranges []SeqRange, results []CodeRun) (some []SeqRange) {
	var run CodeRun
	for _, r := range ranges {
		for r.Count > 0 && (run.Count > 0 || len(results) > 0) {
			if run.Count == 0 {
				run = results[0]
				results = results[1:]
			}
			n := min(r.Count, run.Count)
			if run.Code == CodeOK || run.Code == CodeDied {
				some = append(some, SeqRange{First: r.First, Count: n})
			}
			r.First += uint64(n)
			r.Count -= n
			run.Count -= n
		}
	}
	return some
}

// Extend moves the lease deadline of the given messages to LeaseMillis from now.
type Extend struct {
	Principal   string
	Mailbox     [16]byte
	Lease       [8]byte
	LeaseMillis uint32 // 0 means the mailbox's setting
	Ranges      []SeqRange
	// Alone means that the receiver handles nothing else until it has settled these messages, so an expiry of the lease
	// counts as their failure. It makes the command a [KindExtendAlone], and takes effect only for a lease with
	// storage.BlameNone.
	Alone bool
}

func (c *Extend) selectFormat(kind Kind, _ uint8) { c.Alone = kind == KindExtendAlone }

// Append appends the command to an entry.
func (c *Extend) Append(dst []byte) []byte {
	start, kind := len(dst), KindExtend
	if c.Alone {
		kind = KindExtendAlone
	}
	dst = begin(dst, kind)
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.Mailbox[:]...)
	dst = append(dst, c.Lease[:]...)
	dst = codec.AppendU32(dst, c.LeaseMillis)
	dst = appendRanges(dst, c.Ranges)
	return frame(dst, start)
}

func (c *Extend) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.Lease = r.Array8()
	c.LeaseMillis = r.U32()
	c.Ranges = readRanges(r, c.Ranges)
}

// extendLease sets a new deadline, counted from now, for those of the given messages that the lease holds. It refuses
// if the mailbox does not exist.
func (m *Mail) extendLease(c *Extend, o *Outcome) {
	if mb, rows := m.findMailbox(c.Mailbox, o); mb != nil {
		mb.extendLease(rows, o, holder{c.Lease, m.names.hash(c.Principal)}, c, m.now+mb.leaseMillis(c.LeaseMillis))
	}
}

// Release returns all messages of a mailbox that a receiver holds, without counting a failure. If Principal is set,
// only that principal's leases are released. Principal is empty when the node itself releases the messages of a
// disconnected receiver. The command may stop after MaxResident messages; see [PlanReleases].
type Release struct {
	Principal string
	Mailbox   [16]byte
	Receiver  [16]byte
}

// Append appends the command to an entry.
func (c *Release) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindRelease)
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.Mailbox[:]...)
	dst = append(dst, c.Receiver[:]...)
	return frame(dst, start)
}

func (c *Release) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.Receiver = r.Array16()
}

// releaseLeases hands back all messages that a receiver holds under the command's principal, or under any if that is
// empty. It refuses if the mailbox does not exist.
func (m *Mail) releaseLeases(c *Release, o *Outcome) {
	mb, rows := m.findMailbox(c.Mailbox, o)
	if mb == nil {
		return
	}
	var principal [16]byte // zero stands for all principals
	if c.Principal != "" {
		principal = m.names.hash(c.Principal)
	}
	mb.releaseLeases(rows, o, c.Receiver, principal)
}

// Expire makes messages ready whose lease or delay has expired in replicated time. The leader proposes it, using the
// deadlines from outcomes and from the store. A message that is not due gets CodeNotDue and is not changed.
type Expire struct {
	Mailbox [16]byte
	Ranges  []SeqRange
}

// Append appends the command to an entry.
func (c *Expire) Append(dst []byte) []byte {
	start := len(dst)
	return frame(c.appendFields(begin(dst, KindExpire)), start)
}

func (c *Expire) appendFields(dst []byte) []byte {
	return appendRanges(append(dst, c.Mailbox[:]...), c.Ranges)
}

func (c *Expire) decode(r *codec.Reader, _ *names) {
	c.Mailbox = r.Array16()
	c.Ranges = readRanges(r, c.Ranges)
}

// expireDeadlines ends those leases and delays of the given messages that are due. It refuses if the mailbox does not
// exist.
func (m *Mail) expireDeadlines(c *Expire, o *Outcome) {
	if mb, rows := m.findMailbox(c.Mailbox, o); mb != nil {
		mb.expireDeadlines(rows, o, c.Ranges, 0)
	}
}
