package envelope

import (
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
)

// Form specifies whether a message is signed and whether it is padded. The sender writes the form into the clear
// header, and the receiver reads it from there. This package does not parse headers, so callers on both sides must also
// pass the form as an argument. The seal covers the header, so nodes cannot make a receiver assume a different form
// than the sender used.
type Form uint8

const (
	// FormSigned adds the sender's signature to the message. Without it, anyone who has the mailbox's epoch key can
	// forge messages in existing sessions to that mailbox.
	FormSigned Form = 1 << iota
	// FormPadded pads the message to the length that [PaddedLen] returns.
	FormPadded

	knownForm = FormSigned | FormPadded
)

// Form returns the form that the policy requires of every message. A receiver must compare it with [Opened.Form],
// because anyone who has the epoch key can create a message with a weaker form.
func (p Policy) Form() Form {
	var f Form
	if p&PolicySigned != 0 {
		f |= FormSigned
	}
	if p&PolicyPadded != 0 {
		f |= FormPadded
	}
	return f
}

// The size limits of a message.
const (
	MaxBodyBytes         = 1 << 20
	MaxContentTypeBytes  = 255
	MaxCorrelationBytes  = 255
	MaxTraceContextBytes = 1024

	maxOptions     = 16
	maxOptionBytes = 1024

	// MaxSealedBytes is the maximum length of a sealed message. It includes space for options that later versions may
	// add.
	MaxSealedBytes = MaxBodyBytes + 96<<10
)

// Tags of the options inside a message. A receiver that does not know a tag with the critical bit refuses the message.
const (
	tagContentType  = 1
	tagSent         = 2
	tagCorrelation  = 3
	tagReplyTo      = 4
	tagTraceContext = 5
	tagReplyKey     = 6
	tagHeaders      = 7
	tagInboxToken   = 13
	tagInboxTag     = 14

	tagCritical = 0x80

	tagCompressed = tagCritical | 8
	tagLarge      = tagCritical | 10 // 9 stays unknown: a frozen vector says so
	tagShared     = tagCritical | 12
)

// Options is the metadata that a sender sends with the body. It is sealed, so only the receiver can read it. Fields
// with zero values are not sent.
type Options struct {
	ContentType  string
	Sent         time.Time // with a resolution of one millisecond
	Correlation  []byte
	ReplyTo      string // a mailbox name
	TraceContext []byte
	ReplyKey     *[32]byte // identity key of the owner of ReplyTo; nil if the sender is the owner
	Headers      map[string]string
	InboxToken   [16]byte // identifies the message across rekeys and restores; see [InboxKey]
	InboxTag     [16]byte // tells the bodies under one idempotency key apart; see [Dedup.InboxTag]

	// CompressedFrom is the original length of a body that was compressed with [Compress], or 0. Opening a message
	// decompresses the body and resets the field to 0.
	CompressedFrom uint64
	// LargeBytes is the length of a body that is stored in pieces, or 0. If it is set, the sealed body contains only
	// the id of the last piece.
	LargeBytes uint64

	shared *sharedKey // of the own part of a message with a [Shared] body
}

// Message is a message to seal.
type Message struct {
	Form Form
	Body []byte
	Options
}

// Opened is a decrypted message. The seal authenticates all of its fields.
type Opened struct {
	Form     Form
	Sequence uint64 // position in the session, starting at 0; a message that is sealed again gets a new number
	Body     []byte
	Options
}

// check returns an error if m cannot be sealed.
func (m *Message) check() error {
	switch {
	case m.Form&^knownForm != 0:
		return fmt.Errorf("%w: form %#x", ErrUnsupported, uint8(m.Form))
	case len(m.Body) > MaxBodyBytes:
		return fmt.Errorf("body of %d bytes: %w", len(m.Body), ErrTooLarge)
	}
	return m.Options.check()
}

// check returns an error if an option is too long or malformed.
func (o *Options) check() error {
	switch {
	case len(o.ContentType) > MaxContentTypeBytes:
		return fmt.Errorf("content type: %w", ErrTooLarge)
	case !isPrintable(o.ContentType):
		return fmt.Errorf("content type: %w", ErrMalformed)
	case len(o.Correlation) > MaxCorrelationBytes:
		return fmt.Errorf("correlation: %w", ErrTooLarge)
	case len(o.TraceContext) > MaxTraceContextBytes:
		return fmt.Errorf("trace context: %w", ErrTooLarge)
	case !o.Sent.IsZero() && o.Sent.UnixMilli() < 0:
		return fmt.Errorf("sent time: %w", ErrMalformed)
	}
	if o.ReplyTo != "" {
		if err := checkName(o.ReplyTo); err != nil {
			return fmt.Errorf("reply-to: %w", err)
		}
	}
	if len(o.Headers) > 0 {
		return CheckHeaders(o.Headers)
	}
	return nil
}

// encodedLen returns the length of the options and how many there are.
func (o *Options) encodedLen() (size int, count byte) {
	add := func(n int) {
		if n > 0 {
			count++
			size += 1 + codec.UvarintLen(uint64(n)) + n
		}
	}
	add(len(o.ContentType))
	if !o.Sent.IsZero() {
		add(8)
	}
	add(len(o.Correlation))
	add(len(o.ReplyTo))
	add(len(o.TraceContext))
	if o.ReplyKey != nil {
		add(len(o.ReplyKey))
	}
	if len(o.Headers) > 0 {
		add(headersLen(o.Headers))
	}
	if o.CompressedFrom > 0 {
		add(codec.UvarintLen(o.CompressedFrom))
	}
	if o.LargeBytes > 0 {
		add(codec.UvarintLen(o.LargeBytes))
	}
	if o.shared != nil {
		add(len(o.shared))
	}
	if o.InboxToken != [16]byte{} {
		add(len(o.InboxToken))
	}
	if o.InboxTag != [16]byte{} {
		add(len(o.InboxTag))
	}
	return size, count
}

// append appends the options in ascending order of their tags.
func (o *Options) append(dst []byte) []byte {
	if o.ContentType != "" {
		dst = codec.AppendUvarint(append(dst, tagContentType), uint64(len(o.ContentType)))
		dst = append(dst, o.ContentType...)
	}
	if !o.Sent.IsZero() {
		dst = codec.AppendU64(append(dst, tagSent, 8), uint64(o.Sent.UnixMilli()))
	}
	if len(o.Correlation) > 0 {
		dst = codec.AppendBytes(append(dst, tagCorrelation), o.Correlation)
	}
	if o.ReplyTo != "" {
		dst = codec.AppendUvarint(append(dst, tagReplyTo), uint64(len(o.ReplyTo)))
		dst = append(dst, o.ReplyTo...)
	}
	if len(o.TraceContext) > 0 {
		dst = codec.AppendBytes(append(dst, tagTraceContext), o.TraceContext)
	}
	if o.ReplyKey != nil {
		dst = codec.AppendBytes(append(dst, tagReplyKey), o.ReplyKey[:])
	}
	if len(o.Headers) > 0 {
		dst = codec.AppendUvarint(append(dst, tagHeaders), uint64(headersLen(o.Headers)))
		dst = appendHeaders(dst, o.Headers)
	}
	if o.CompressedFrom|o.LargeBytes != 0 {
		dst = appendLengthOption(appendLengthOption(dst, tagCompressed, o.CompressedFrom), tagLarge, o.LargeBytes)
	}
	if o.shared != nil {
		dst = codec.AppendBytes(append(dst, tagShared), o.shared[:])
	}
	if o.InboxToken != [16]byte{} {
		dst = codec.AppendBytes(append(dst, tagInboxToken), o.InboxToken[:])
	}
	if o.InboxTag != [16]byte{} {
		dst = codec.AppendBytes(append(dst, tagInboxTag), o.InboxTag[:])
	}
	return dst
}

// read reads count options into o. It skips unknown options, but refuses them if they are critical.
func (o *Options) read(r *codec.Reader, count int) error {
	if count > maxOptions {
		return codec.ErrLimit
	}
	last := -1
	for range count {
		tag := r.U8()
		value := r.Bytes(maxOptionBytes)
		if err := r.Err(); err != nil {
			return err
		}
		number := int(tag &^ tagCritical)
		if number <= last {
			return fmt.Errorf("options are not in ascending order")
		}
		last = number
		if err := o.setOption(tag, value); err != nil {
			return err
		}
	}
	return o.check()
}

// setOption decodes the value of the option with a tag into o. It ignores an unknown option, unless that is critical.
func (o *Options) setOption(tag byte, value []byte) error {
	switch tag {
	case tagContentType:
		o.ContentType = string(value)
	case tagSent:
		r := codec.NewReader(value)
		o.Sent = time.UnixMilli(int64(r.U64())).UTC()
		return r.Done()
	case tagCompressed:
		return readLengthOption(value, &o.CompressedFrom)
	case tagLarge:
		return readLengthOption(value, &o.LargeBytes)
	case tagCorrelation:
		o.Correlation = value
	case tagReplyTo:
		o.ReplyTo = string(value)
	case tagTraceContext:
		o.TraceContext = value
	case tagReplyKey:
		if len(value) != len(o.ReplyKey) {
			return fmt.Errorf("option %d is not a key", tag)
		}
		o.ReplyKey = new([32]byte(value)) // a copy, because it outlives the body
	case tagHeaders:
		var err error
		o.Headers, err = readHeaders(value)
		if err != nil {
			return err
		}
	case tagShared:
		if len(value) != len(o.shared) {
			return fmt.Errorf("option %d is not a key and a hash", tag)
		}
		o.shared = (*sharedKey)(value)
	case tagInboxToken:
		return readArrayOption(value, &o.InboxToken)
	case tagInboxTag:
		return readArrayOption(value, &o.InboxTag)
	default:
		if tag&tagCritical != 0 {
			return fmt.Errorf("%w: critical option %d", ErrUnsupported, tag)
		}
		return nil
	}
	if len(value) == 0 {
		return fmt.Errorf("option %d is empty", tag)
	}
	return nil
}

func readArrayOption(value []byte, to *[16]byte) error {
	r := codec.NewReader(value)
	*to = r.Array16()
	return r.Done()
}

// plaintextLen returns the length of the message's plaintext, including any signature, without and with padding.
func (m *Message) plaintextLen(sequence uint64) (plain, padded int) {
	options, _ := m.Options.encodedLen()
	plain = codec.UvarintLen(sequence) + 1 + options + codec.UvarintLen(uint64(len(m.Body))) + len(m.Body)
	if m.Form&FormSigned != 0 {
		plain += signatureBytes
	}
	if m.Form&FormPadded != 0 {
		return plain, PaddedLen(plain)
	}
	return plain, plain
}

// MaxSealedLen returns the maximum length of m after sealing. [SendSession.Seal] does not allocate if dst has that much
// spare capacity.
func (m *Message) MaxSealedLen() int {
	_, padded := m.plaintextLen(MaxSessionMessages - 1)
	return padded + Overhead
}

// appendPlaintext appends the sequence number, the options and the body, which are the plaintext without its signature
// and padding.
func (m *Message) appendPlaintext(dst []byte, sequence uint64) []byte {
	_, count := m.Options.encodedLen()
	dst = m.Options.append(append(codec.AppendUvarint(dst, sequence), count))
	return codec.AppendBytes(dst, m.Body)
}

// seal encodes a message, pads and signs it as its form requires, encrypts it, and appends the result to dst.
func (s *sealer) seal(dst, header []byte, sequence uint64, m *Message) []byte {
	_, size := m.plaintextLen(sequence)
	dst = slices.Grow(dst, Overhead+size)

	// The inside is written where the sealed bytes will begin, and sealed in place.
	start := len(dst)
	inside := dst[start:start:cap(dst)]
	if m.Form&FormSigned != 0 {
		inside = inside[:signatureBytes]
	}
	inside = m.appendPlaintext(inside, sequence)
	written := len(inside)
	inside = inside[:size]
	clear(inside[written:])
	if m.Form&FormSigned != 0 {
		copy(inside, s.sign(header, inside[signatureBytes:]))
	}

	aad := takeAAD(s.mailboxID, header)
	dst = s.aead().Seal(dst, nil, inside, aad.b)
	aad.release()
	return dst
}

// open decrypts a message, appending its plaintext to dst, verifies its signature if the form has one, and decodes it
// into o.
func (s *sealer) open(o *Opened, dst, header, sealed []byte, form Form) error {
	if form&^knownForm != 0 {
		return fmt.Errorf("%w: form %#x", ErrUnsupported, uint8(form))
	}
	if len(sealed) > MaxSealedBytes {
		return fmt.Errorf("sealed message: %w", ErrTooLarge)
	}
	aad := takeAAD(s.mailboxID, header)
	opened, err := s.aead().Open(dst, nil, sealed, aad.b)
	aad.release()
	if err != nil {
		return badSeal("message")
	}
	inside := opened[len(dst):]
	rest := inside
	if form&FormSigned != 0 {
		if len(inside) < signatureBytes {
			return badSeal("message is too short for its signature")
		}
		rest = inside[signatureBytes:]
		if !s.verify(header, rest, inside[:signatureBytes]) {
			return badSeal("message signature")
		}
	}
	*o = Opened{Form: form}
	return o.readPlaintext(rest, len(inside))
}

// readPlaintext decodes the plaintext that follows a message's signature, checks its padding, and decompresses the
// body. size is the length of the plaintext including the signature.
func (o *Opened) readPlaintext(rest []byte, size int) error {
	r := codec.NewReader(rest)
	o.Sequence = r.Uvarint()
	count := int(r.U8())
	if r.Err() == nil {
		if err := o.Options.read(&r, count); err != nil {
			return invalidContentError("options", err)
		}
	}
	o.Body = r.Bytes(MaxBodyBytes)
	if r.Err() != nil {
		return badSeal("malformed message content")
	}
	if o.Sequence >= MaxSessionMessages {
		return badSeal("sequence number exceeds the session limit")
	}
	padding := r.Rest()
	want := 0
	if o.Form&FormPadded != 0 {
		plain := size - len(padding)
		want = PaddedLen(plain) - plain
	}
	if len(padding) != want {
		return badSeal("wrong padding length")
	}
	if !isZero(padding) {
		return badSeal("padding is not zero")
	}
	var err error
	if o.CompressedFrom > 0 {
		o.Body, err = Decompress(o.Body, o.CompressedFrom)
		o.CompressedFrom = 0
	}
	return err
}
