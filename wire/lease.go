package wire

import (
	"encoding/base64"
	"hash/crc32"
	"iter"
	"math"
	"strings"

	"github.com/sealmq/sealmq/internal/codec"
)

// SeqRange is Count consecutive sequence numbers, starting with First.
type SeqRange struct {
	First uint64
	Count uint32
}

// AddSeq adds seq to ranges and returns the result. Call it with ascending numbers, because the ranges in a message
// must be ascending and must not be adjacent.
func AddSeq(ranges []SeqRange, seq uint64) []SeqRange {
	if n := len(ranges); n > 0 && ranges[n-1].First+uint64(ranges[n-1].Count) == seq {
		ranges[n-1].Count++
		return ranges
	}
	return append(ranges, SeqRange{seq, 1})
}

// appendRanges appends ranges, which must ascend and not touch. It encodes the first number of a range as its distance
// from the lowest number that it could be, and the count as count minus one.
func appendRanges(dst []byte, ranges []SeqRange) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(ranges)))
	lowest := uint64(1)
	for i := range ranges {
		dst = codec.AppendUvarint(dst, ranges[i].First-lowest)
		dst = codec.AppendUvarint(dst, uint64(ranges[i].Count)-1)
		lowest = ranges[i].First + uint64(ranges[i].Count) + 1
	}
	return dst
}

func readRanges(r *codec.Reader, reuse []SeqRange) []SeqRange {
	if reuse = readSomeRanges(r, reuse); len(reuse) == 0 {
		r.Fail(&FieldError{"seqs", ErrRange})
	}
	return reuse
}

// readSomeRanges is readRanges for a list that may be empty.
func readSomeRanges(r *codec.Reader, reuse []SeqRange) []SeqRange {
	reuse = resize(reuse, r.Count(BatchItems, 2))
	lowest, left := uint64(1), uint64(BatchItems)
	for i := range reuse {
		distance, more := r.Uvarint(), r.Uvarint()
		if r.Err() != nil {
			break
		}
		if more >= left {
			r.Fail(codec.ErrLimit)
			break
		}
		left -= more + 1
		// lowest is 0 if no other range can follow the previous one.
		if lowest == 0 || distance > math.MaxUint64-lowest || more > math.MaxUint64-lowest-distance {
			r.Fail(&FieldError{"seqs", ErrRange})
			break
		}
		reuse[i] = SeqRange{lowest + distance, uint32(more) + 1}
		if end := lowest + distance + more; end >= math.MaxUint64-1 {
			lowest = 0
		} else {
			lowest = end + 2
		}
	}
	return reuse
}

// Ack acknowledges messages of one lease, so that they are never delivered again. The reply is a [LeaseReply].
type Ack struct {
	Mailbox MailboxRef
	Lease   [8]byte
	Seqs    []SeqRange
	Options Options
}

// Append appends the encoding of m to dst and returns the extended slice.
func (m *Ack) Append(dst []byte) []byte {
	dst = appendMailbox(dst, &m.Mailbox)
	dst = append(dst, m.Lease[:]...)
	dst = appendRanges(dst, m.Seqs)
	return appendOptions(dst, m.Options)
}

// Decode decodes a complete payload into m. See [Message].
func (m *Ack) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Mailbox = readMailbox(&r)
	m.Lease = r.Array8()
	m.Seqs = readRanges(&r, m.Seqs)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeAck)
}

// Nack returns messages of one lease to their mailbox. The reply is a [LeaseReply].
type Nack struct {
	Mailbox     MailboxRef
	Lease       [8]byte
	Seqs        []SeqRange
	Code        NackCode
	AppCode     uint32 // the application's own error code; used with NackReject
	DelayMillis uint32 // used with NackRetryAfter, NackReject and NackRelease
	Detail      []byte // the text of the error, sealed by the client; see LastError
	Options     Options
}

// Append appends the encoding of m to dst and returns the extended slice.
func (m *Nack) Append(dst []byte) []byte {
	dst = appendMailbox(dst, &m.Mailbox)
	dst = append(dst, m.Lease[:]...)
	dst = appendRanges(dst, m.Seqs)
	dst = append(dst, byte(m.Code))
	dst = codec.AppendUvarint(dst, uint64(m.AppCode))
	dst = codec.AppendUvarint(dst, uint64(m.DelayMillis))
	dst = codec.AppendBytes(dst, m.Detail)
	return appendOptions(dst, m.Options)
}

// Decode decodes a complete payload into m. See [Message].
func (m *Nack) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Mailbox = readMailbox(&r)
	m.Lease = r.Array8()
	m.Seqs = readRanges(&r, m.Seqs)
	if m.Code = NackCode(r.U8()); r.Err() == nil && !m.Code.valid() {
		r.Fail(&FieldError{"code", ErrRange})
	}
	m.AppCode = readU32(&r, "app_code", 0, math.MaxUint32)
	m.DelayMillis = readU32(&r, "delay_millis", 0, NackDelayMillis)
	m.Detail = r.Bytes(NackDetailBytes)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeNack)
}

// Extend extends the lease of messages. The reply is a [LeaseReply].
type Extend struct {
	Mailbox     MailboxRef
	Lease       [8]byte
	Seqs        []SeqRange
	LeaseMillis uint32 // counted from when the node grants the extension; 0 means the mailbox's default
	Options     Options
}

// Append appends the encoding of m to dst and returns the extended slice.
func (m *Extend) Append(dst []byte) []byte {
	dst = appendMailbox(dst, &m.Mailbox)
	dst = append(dst, m.Lease[:]...)
	dst = appendRanges(dst, m.Seqs)
	dst = codec.AppendUvarint(dst, uint64(m.LeaseMillis))
	return appendOptions(dst, m.Options)
}

// Decode decodes a complete payload into m. See [Message].
func (m *Extend) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Mailbox = readMailbox(&r)
	m.Lease = r.Array8()
	m.Seqs = readRanges(&r, m.Seqs)
	m.LeaseMillis = readLeaseMillis(&r)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeExtend)
}

// LeaseReply is the reply to an [Ack], a [Nack], an [Extend] and other requests that list sequence numbers. It has one
// result for each sequence number, in the order of the request.
type LeaseReply struct {
	Runs        []LeaseRun
	LeaseMillis uint32 // remaining duration of the lease after an Extend
	Options     Options
}

// LeaseRun is the result that Count consecutive sequence numbers of the request share.
type LeaseRun struct {
	Count uint32
	Code  Code
}

// Add appends the result of the next count sequence numbers.
func (m *LeaseReply) Add(code Code, count uint32) {
	if n := len(m.Runs); n > 0 && m.Runs[n-1].Code == code {
		m.Runs[n-1].Count += count
		return
	}
	m.Runs = append(m.Runs, LeaseRun{count, code})
}

// Results yields the result of each sequence number, with its position in the request.
func (m *LeaseReply) Results() iter.Seq2[int, Code] {
	return func(yield func(int, Code) bool) {
		i := 0
		for _, run := range m.Runs {
			for range run.Count {
				if !yield(i, run.Code) {
					return
				}
				i++
			}
		}
	}
}

// Append appends the encoding of m to dst and returns the extended slice.
func (m *LeaseReply) Append(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(m.Runs)))
	for i := range m.Runs {
		dst = codec.AppendUvarint(dst, uint64(m.Runs[i].Count))
		dst = codec.AppendU16(dst, uint16(m.Runs[i].Code))
	}
	dst = codec.AppendUvarint(dst, uint64(m.LeaseMillis))
	return appendOptions(dst, m.Options)
}

// Decode decodes a complete payload into m. See [Message].
func (m *LeaseReply) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Runs = resize(m.Runs, r.Count(BatchItems, 3))
	left := uint32(BatchItems)
	for i := range m.Runs {
		m.Runs[i] = LeaseRun{readU32(&r, "count", 1, left), Code(r.U16())}
		if r.Err() != nil {
			break
		}
		left -= m.Runs[i].Count
	}
	m.LeaseMillis = readU32(&r, "lease_millis", 0, LeaseMaxMillis)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeLeaseReply)
}

// nackFinal is the option of a nack that makes a failure the last one. It has no value. It is not critical.
const nackFinal = 1

// SetFinal makes a [NackReject] dead-letter the messages immediately.
func (m *Nack) SetFinal() { m.Options = m.Options.Set(nackFinal, nil) }

// Final reports whether the nack dead-letters the messages immediately.
func (m *Nack) Final() bool {
	_, ok := m.Options.Get(nackFinal)
	return ok && m.Code == NackReject
}

// leaseDied is the option of a lease reply that says which messages died of a nack: a bit for each number of the
// request, from the lowest bit of the first byte on.
const leaseDied = 1

// AddDied is like [LeaseReply.Add] with [CodeOK], and also marks the messages as dead-lettered.
func (m *LeaseReply) AddDied(count uint32) {
	var first uint32
	for _, run := range m.Runs {
		first += run.Count
	}
	bits, _ := m.Options.Get(leaseDied)
	for i := first; i < first+count; i++ {
		for len(bits) <= int(i/8) {
			bits = append(bits, 0)
		}
		bits[i/8] |= 1 << (i % 8)
	}
	m.Options = m.Options.Set(leaseDied, bits)
	m.Add(CodeOK, count)
}

// Died reports whether the message at position i of the request was dead-lettered.
func (m *LeaseReply) Died(i int) bool {
	bits, _ := m.Options.Get(leaseDied)
	return i >= 0 && i/8 < len(bits) && bits[i/8]&(1<<(i%8)) != 0
}

// Handle identifies one leased message. [EncodeHandle] converts it to text that people and programs can pass on. The
// principal that holds the lease can use the handle on any connection. A restore from a backup invalidates all handles.
type Handle struct {
	Incarnation uint64
	Mailbox     MailboxRef
	Lease       [8]byte
	Seq         uint64
}

// handlePrefix is the version of the text form.
const handlePrefix = "h1."

var handleSums = crc32.MakeTable(crc32.Castagnoli)

// EncodeHandle returns h as text: a version prefix, followed by the fields and their CRC-32C in base64. The checksum
// detects typing errors. It does not protect against forgery.
func EncodeHandle(h Handle) string {
	b := codec.AppendU64(make([]byte, 0, 48), h.Incarnation)
	b = appendMailbox(b, &h.Mailbox)
	b = append(b, h.Lease[:]...)
	b = codec.AppendUvarint(b, h.Seq)
	b = codec.AppendU32(b, crc32.Checksum(b, handleSums))
	return handlePrefix + base64.RawURLEncoding.EncodeToString(b)
}

// HandleDigestBytes is the length of the digest in a handle, before it is written in base64.
const HandleDigestBytes = 12

// JoinHandle adds the digest of a message, in base64, to the output of [EncodeHandle]. digest may be empty.
func JoinHandle(short, digest string) string {
	if digest == "" {
		return short
	}
	return short + "." + digest
}

// CutHandle is the reverse of [JoinHandle]. If text does not end in a digest, it returns text and "".
func CutHandle(text string) (short, digest string) {
	dot := len(text) - base64.RawURLEncoding.EncodedLen(HandleDigestBytes) - 1
	if dot < len(handlePrefix) || text[dot] != '.' {
		return text, ""
	}
	var raw [HandleDigestBytes]byte
	if n, err := base64.RawURLEncoding.Decode(raw[:], []byte(text[dot+1:])); err != nil || n != len(raw) {
		return text, ""
	}
	return text[:dot], text[dot+1:]
}

// ParseHandle parses the output of [EncodeHandle] or [JoinHandle]. It returns [ErrHandle] for any other text. The
// result does not include the digest.
func ParseHandle(text string) (Handle, error) {
	short, _ := CutHandle(text)
	encoded, ok := strings.CutPrefix(short, handlePrefix)
	if !ok || len(encoded) > 96 || strings.ContainsAny(encoded, "\r\n") {
		return Handle{}, ErrHandle
	}
	b, err := base64.RawURLEncoding.Strict().DecodeString(encoded)
	if err != nil || len(b) < 4 {
		return Handle{}, ErrHandle
	}
	r := codec.NewReader(b)
	h := Handle{Incarnation: r.U64(), Mailbox: readMailbox(&r), Lease: r.Array8(), Seq: r.Uvarint()}
	sum := r.U32()
	if r.Done() != nil || sum != crc32.Checksum(b[:len(b)-4], handleSums) || h.Seq == 0 {
		return Handle{}, ErrHandle
	}
	return h, nil
}
