package machine

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Send stores messages in a mailbox. Each item gets its own result. If any item sets DueMillis, Link or Rules, the
// command is a [KindSendWithRules].
type Send struct {
	Principal string
	Mailbox   [16]byte
	// Producer and Lowest apply to counted IDs. Lowest is the lowest counter for which the producer awaits a reply.
	Producer [8]byte
	Lowest   uint64
	// NewSessions contains the session headers that the items need and that the client has not registered yet.
	NewSessions []SessionItem
	// Sessions are the sessions that items refer to by index, including the new ones.
	Sessions [][16]byte
	Items    []SendItem

	withRules bool           // decode reads a KindSendWithRules
	shared    storage.Extent // of a send that is part of a Fanout
}

// SendItem is one message. Header (the exact unencrypted header) and Sealed (nonce, ciphertext, tag) are the parts of
// the body record, which Append writes contiguously. In a decoded item both are nil, and Record locates the body
// record.
type SendItem struct {
	Keyed           bool
	Counter         uint64   // counted id
	ID, Tag         [16]byte // keyed id and its body tag
	Session         uint8    // index in Sessions
	Epoch           uint32
	NotAfterMinutes uint32
	DueMillis       int64          // earliest delivery, in replicated time; 0 means immediately
	Link            *Link          // set for a large message or a piece; a piece must be keyed and have no DueMillis
	Rules           *storage.Rules // nil for an ordinary message and for a piece
	Digest          [16]byte       // RecordDigest(Header, Sealed)
	Options         []byte         // (u8 tag, u8 length, value)*, tags ascending; unknown critical ones are refused
	Header, Sealed  []byte
	Record          RecordAddress
}

// RecordAddress is where a body record is in its entry.
type RecordAddress struct {
	Offset, Length uint32
}

// SchemeSealed is the first byte of a body record that a client sealed.
const SchemeSealed = 0

// RecordDigest returns the digest that the leader stores with a body record. Every node verifies the digest when it
// reads the record, so it never delivers a corrupt record or a record from another entry:
//
//	xxHash64 of the record, u64 | its last 8 bytes, which are half of the AEAD's tag
//
// The digest does not protect against tampering. End-to-end encryption does, when the receiver opens the message.
func RecordDigest(header, sealed []byte) (digest [16]byte) {
	var h xxhash.Digest
	h.Reset()
	h.Write([]byte{SchemeSealed})
	h.Write(header)
	h.Write(sealed)
	return finishDigest(h.Sum64(), sealed)
}

// StoredDigest returns the [RecordDigest] of a whole body record as it is stored.
func StoredDigest(record []byte) (digest [16]byte) { return finishDigest(xxhash.Sum64(record), record) }

// finishDigest returns a body record's digest: the checksum sum, followed by the last 8 bytes of the record.
func finishDigest(sum uint64, record []byte) (digest [16]byte) {
	binary.BigEndian.PutUint64(digest[:], sum)
	copy(digest[8:], record[max(0, len(record)-8):])
	return digest
}

const (
	itemKeyed   = 1 << 0
	itemOptions = 1 << 1
	itemDue     = 1 << 2 // only in a KindSendWithRules
	itemLink    = 1 << 3 // likewise
	itemRules   = 1 << 4 // likewise, and only from levelRules on
)

func (c *Send) kind() Kind {
	for i := range c.Items {
		if it := &c.Items[i]; it.DueMillis != 0 || it.Link != nil || it.Rules != nil {
			return KindSendWithRules
		}
	}
	return KindSend
}

func (c *Send) selectFormat(kind Kind, _ uint8) { c.withRules = kind == KindSendWithRules }

// Append appends the command to an entry. Bodies are copied only here.
func (c *Send) Append(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, uint64(c.size()))
	dst = begin(dst, c.kind())
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.Mailbox[:]...)
	dst = append(dst, c.Producer[:]...)
	dst = codec.AppendUvarint(dst, c.Lowest)
	dst = appendSessions(dst, c.NewSessions)
	dst = append(dst, byte(len(c.Sessions)))
	for i := range c.Sessions {
		dst = append(dst, c.Sessions[i][:]...)
	}
	dst = codec.AppendUvarint(dst, uint64(len(c.Items)))
	for i := range c.Items {
		dst = c.Items[i].append(dst, c.Lowest)
	}
	return dst
}

func (c *Send) size() int {
	n := 2 + 1 + len(c.Principal) + 16 + 8 + codec.UvarintLen(c.Lowest) + sessionsSize(c.NewSessions)
	n += 1 + 16*len(c.Sessions) + codec.UvarintLen(uint64(len(c.Items)))
	for i := range c.Items {
		n += c.Items[i].size(c.Lowest)
	}
	return n
}

func (it *SendItem) append(dst []byte, lowest uint64) []byte {
	flags := byte(0)
	if it.Keyed {
		flags |= itemKeyed
	}
	if len(it.Options) > 0 {
		flags |= itemOptions
	}
	if it.DueMillis != 0 {
		flags |= itemDue
	}
	if it.Link != nil {
		flags |= itemLink
	}
	if it.Rules != nil {
		flags |= itemRules
	}
	dst = append(dst, flags, it.Session)
	if it.Keyed {
		dst = append(dst, it.ID[:]...)
		dst = append(dst, it.Tag[:]...)
	} else {
		dst = codec.AppendUvarint(dst, it.Counter-lowest)
	}
	dst = codec.AppendU32(dst, it.Epoch)
	dst = codec.AppendU32(dst, it.NotAfterMinutes)
	if it.DueMillis != 0 {
		dst = codec.AppendU64(dst, uint64(it.DueMillis))
	}
	if it.Link != nil {
		dst = it.Link.append(dst)
	}
	if it.Rules != nil {
		dst = it.Rules.Append(dst)
	}
	dst = append(dst, it.Digest[:]...)
	if len(it.Options) > 0 {
		dst = codec.AppendBytes8(dst, it.Options)
	}
	dst = codec.AppendUvarint(dst, uint64(1+len(it.Header)+len(it.Sealed)))
	dst = append(dst, SchemeSealed)
	dst = append(dst, it.Header...)
	return append(dst, it.Sealed...)
}

func (it *SendItem) size(lowest uint64) int {
	n := 2 + 4 + 4 + 16
	if it.Keyed {
		n += 32
	} else {
		n += codec.UvarintLen(it.Counter - lowest)
	}
	if it.DueMillis != 0 {
		n += 8
	}
	if it.Link != nil {
		n += linkBytes
	}
	if it.Rules != nil {
		n += it.Rules.Size()
	}
	if len(it.Options) > 0 {
		n += 1 + len(it.Options)
	}
	record := 1 + len(it.Header) + len(it.Sealed)
	return n + codec.UvarintLen(uint64(record)) + record
}

// minItemBytes is the size of the smallest possible item.
const minItemBytes = 2 + 1 + 4 + 4 + 16 + 1 + 1

// decode reads the command. The offsets of the items' records count from where r is when decode is called: the start of
// the command's fields. sending.addMessage makes them count from the start of the entry.
func (c *Send) decode(r *codec.Reader, n *names) {
	whole := r.Len()
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.Producer = r.Array8()
	c.Lowest = r.Uvarint()
	c.NewSessions = readSessions(r, c.NewSessions)
	c.Sessions = c.Sessions[:0]
	for range int(r.U8()) {
		if r.Err() != nil {
			return
		}
		c.Sessions = append(c.Sessions, r.Array16())
	}
	count := r.Count(MaxSendItems, minItemBytes)
	if cap(c.Items) < count {
		c.Items = make([]SendItem, 0, max(count, 64))
	}
	c.Items = c.Items[:count]
	for i := range c.Items {
		before := r.Len()
		c.Items[i].decode(r, c, whole)
		if i+4 < count {
			prefetchLater(r, before-r.Len())
		}
	}
	if c.Principal == "" || count == 0 || c.withRules && r.Err() == nil && c.kind() == KindSend {
		r.Fail(errRange)
	}
	if r.Err() != nil {
		c.Items = c.Items[:0]
	}
}

func (it *SendItem) decode(r *codec.Reader, c *Send, whole int) {
	*it = SendItem{}
	flags := r.U8()
	known := uint8(itemKeyed | itemOptions)
	if c.withRules {
		known |= itemDue | itemLink | itemRules
	}
	if flags&^known != 0 {
		r.Fail(errUnsupported)
	}
	it.Session = r.U8()
	if int(it.Session) >= len(c.Sessions) {
		r.Fail(errRange)
	}
	it.Keyed = flags&itemKeyed != 0
	if it.Keyed {
		it.ID = r.Array16()
		it.Tag = r.Array16()
	} else {
		// The end of a run of counters must not overflow, or the row that has the run would not parse any more.
		it.Counter = c.Lowest + r.Uvarint()
		if it.Counter > MaxCounter {
			r.Fail(errRange)
		}
	}
	it.Epoch = r.U32()
	it.NotAfterMinutes = r.U32()
	if flags&itemDue != 0 {
		it.DueMillis = int64(r.U64())
		if it.DueMillis <= 0 {
			r.Fail(errRange)
		}
	}
	if flags&itemLink != 0 {
		it.Link = readLink(r)
		if it.Link == nil || it.Link.Piece && (!it.Keyed || it.DueMillis != 0) {
			r.Fail(errRange)
		}
	}
	if flags&itemRules != 0 {
		it.Rules = readRules(r, it.Link)
	}
	it.Digest = r.Array16()
	if flags&itemOptions != 0 {
		it.Options = r.Bytes8()
		checkOptions(r, it.Options)
	}
	length := r.Length(r.Len())
	it.Record = RecordAddress{Offset: uint32(whole - r.Len()), Length: uint32(length)}
	record := r.Take(length)
	if len(record) == 0 || record[0] != SchemeSealed {
		r.Fail(errUnsupported)
	}
}

// optionSenderTTL has no value, and the lowest tag that an option can have. It says that the sender chose the TTL.
// Below levelDeadExpiry it is ignored, like every option that is not critical.
const optionSenderTTL = 0

// SenderTTLOptions are the Options of a [SendItem] whose sender chose its TTL. They must not be changed.
var SenderTTLOptions = []byte{optionSenderTTL, 0}

// optionCritical marks options that must be refused if they are not known.
const optionCritical = 0x80

// checkOptions refuses options that do not parse, and every critical option, because none is known yet.
func checkOptions(r *codec.Reader, area []byte) {
	options := codec.NewReader(area)
	last := -1
	for options.Len() > 0 {
		tag := options.U8()
		options.Bytes8()
		if tag&optionCritical != 0 {
			options.Fail(errUnsupported)
		}
		if int(tag) <= last {
			options.Fail(errRange)
		}
		last = int(tag)
	}
	if len(area) == 0 {
		options.Fail(errRange)
	}
	if err := options.Done(); err != nil {
		r.Fail(err)
	}
}

// findOption returns the value of an option among those that have passed checkOptions, or nil.
func findOption(options []byte, tag uint8) []byte {
	for r := codec.NewReader(options); r.Len() > 0; {
		if found, value := r.U8(), r.Bytes8(); found == tag {
			return value
		}
	}
	return nil
}

// sendMessages stores the messages of a send, and refuses if the mailbox does not exist. Any send also opens a group
// that a restore has closed.
func (m *Mail) sendMessages(c *Send, o *Outcome) {
	m.setClosed(false)
	if mb, rows := m.findMailbox(c.Mailbox, o); mb != nil {
		mb.storeMessages(rows, o, c, m.names.hash(c.Principal))
	}
}

// readRules reads the rules of an item that has the given link. Only messages have rules; their pieces have none.
func readRules(r *codec.Reader, link *Link) *storage.Rules {
	rules := new(storage.Rules)
	rules.Read(r)
	if link.IsPiece() {
		r.Fail(errRange)
	}
	return rules
}

// supportsSend reports whether the group's feature level allows the items of a send. If it does not, the whole command
// is rejected, as it is by replicas that do not know rules.
func (m *Mail) supportsSend(c *Send, o *Outcome) bool {
	if !c.withRules || m.level >= levelRules {
		return true
	}
	for i := range c.Items {
		if c.Items[i].Rules != nil {
			o.Code = CodeUnsupported
			return false
		}
	}
	return true
}
