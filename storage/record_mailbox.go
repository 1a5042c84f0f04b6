package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"

	"github.com/sealmq/sealmq/internal/codec"
)

var errValue = errors.New("a field has an invalid value")

// Mailbox holds the properties of a mailbox that seldom change.
type Mailbox struct {
	Number        uint64 // in its group; the key
	ID            [16]byte
	Name, Owner   string
	CreatedMillis int64
	KeyVersion    uint64 // of the current key record, 0 if there is none
	KeyHash       [32]byte
	Identity      [32]byte // the owner's identity key in the current key record
	// Settings contains the settings that differ from their defaults, in ascending order of number.
	Settings []Setting
	// SignedTTL is the owner's signed statement of a TTL above 14 days, which senders verify. It may be nil.
	SignedTTL []byte
	// ReceiptConsent is the owner's signed consent to signed receipts, which its receivers verify. It may be nil.
	ReceiptConsent []byte
	// KeysUntil is when the current key record expires, in Unix minutes. It is 0 if the record was published before
	// feature level 4.
	KeysUntil uint32
	// Extension is the newest extension of a key record that the owner has signed, which senders verify. It may be nil.
	Extension []byte
	Imported  Imported
	// IdentityMillis is when Identity replaced an earlier key, or 0 if it is the original key.
	IdentityMillis int64
	Lineage        []byte // of Identity, for senders to verify; nil if there is none
}

// Imported records the progress of an import from a mailbox in another cluster. It is zero if there was no import.
type Imported struct {
	Source  [16]byte
	Through uint64 // the highest source sequence number that was processed
	Last    uint64 // the local sequence number of the last imported message
}

// Setting is the value of one mailbox setting. Package broker/machine defines the numbers.
type Setting struct {
	Number uint8 // from 1
	Value  uint64
}

func (m *Mailbox) append(dst []byte) []byte {
	if m.KeysUntil != 0 || len(m.Extension) > 0 {
		dst = codec.AppendBytes8(codec.AppendU32(append(dst, expiryVersion), m.KeysUntil), m.Extension)
	}
	if len(m.ReceiptConsent) > 0 {
		dst = codec.AppendBytes8(append(dst, consentVersion), m.ReceiptConsent)
	}
	if m.IdentityMillis != 0 || len(m.Lineage) > 0 {
		dst = codec.AppendBytes(codec.AppendUvarint(append(dst, identityVersion), uint64(m.IdentityMillis)), m.Lineage)
	}
	if i := m.Imported; i != (Imported{}) {
		dst = append(append(dst, importedVersion), i.Source[:]...)
		dst = codec.AppendUvarint(codec.AppendUvarint(dst, i.Through), i.Last)
	}
	if len(m.Settings) > 0 {
		dst = append(dst, settingsVersion)
	} else {
		dst = append(dst, rowVersion)
	}
	dst = append(dst, m.ID[:]...)
	dst = codec.AppendBytes8(dst, []byte(m.Name))
	dst = codec.AppendBytes8(dst, []byte(m.Owner))
	dst = codec.AppendUvarint(dst, uint64(m.CreatedMillis))
	dst = codec.AppendUvarint(dst, m.KeyVersion)
	if m.KeyVersion > 0 {
		dst = append(dst, m.KeyHash[:]...)
		dst = append(dst, m.Identity[:]...)
	}
	if len(m.Settings) > 0 {
		dst = codec.AppendUvarint(dst, uint64(len(m.Settings)))
		for _, s := range m.Settings {
			dst = codec.AppendUvarint(append(dst, s.Number), s.Value)
		}
		dst = codec.AppendBytes8(dst, m.SignedTTL)
	}
	return dst
}

func (m *Mailbox) decode(row []byte) error {
	r := codec.NewReader(row)
	var keysUntil uint32
	var extension []byte
	if len(row) > 0 && row[0] == expiryVersion {
		r.U8()
		keysUntil = r.U32()
		extension = append(extension, r.Bytes8()...)
		if keysUntil == 0 && extension == nil {
			r.Fail(errValue)
		}
		row = row[len(row)-r.Len():]
	}
	var consent []byte
	if len(row) > 0 && row[0] == consentVersion {
		r.U8()
		consent = bytes.Clone(r.Bytes8())
		if len(consent) == 0 {
			r.Fail(errValue)
		}
		row = row[len(row)-r.Len():]
	}
	var since int64
	var lineage []byte
	if len(row) > 0 && row[0] == identityVersion {
		r.U8()
		since = int64(r.Uvarint())
		lineage = append(lineage, r.Bytes(len(row))...)
		if since == 0 && lineage == nil {
			r.Fail(errValue)
		}
		row = row[len(row)-r.Len():]
	}
	var imported Imported
	if len(row) > 0 && row[0] == importedVersion {
		r.U8()
		imported = (Imported{r.Array16(), r.Uvarint(), r.Uvarint()})
		if imported.Source == [16]byte{} {
			r.Fail(errValue)
		}
	}
	v := versionIn(&r, rowVersion, settingsVersion)
	*m = Mailbox{Number: m.Number, ID: r.Array16(), Name: string(r.Bytes8()), Owner: string(r.Bytes8())}
	m.CreatedMillis = int64(r.Uvarint())
	m.KeyVersion = r.Uvarint()
	m.Imported = imported
	m.IdentityMillis = since
	m.Lineage = lineage
	m.ReceiptConsent = consent
	m.KeysUntil = keysUntil
	m.Extension = extension
	if m.KeyVersion > 0 {
		m.KeyHash = r.Array32()
		m.Identity = r.Array32()
	}
	if v == settingsVersion {
		m.readSettings(&r)
	}
	return damaged("mailbox", r.Done())
}

func (m *Mailbox) readSettings(r *codec.Reader) {
	last := uint8(0)
	for range r.Count(math.MaxUint8, 2) {
		s := Setting{Number: r.U8(), Value: r.Uvarint()}
		if s.Number <= last || s.Value == 0 {
			r.Fail(errValue)
		}
		last = s.Number
		m.Settings = append(m.Settings, s)
	}
	if len(m.Settings) == 0 {
		r.Fail(errValue)
	}
	if signed := r.Bytes8(); len(signed) > 0 {
		m.SignedTTL = bytes.Clone(signed)
	}
}

// appendNumber appends the row that leads from a name, an id, an owner or an identity key to a mailbox.
func appendNumber(dst []byte, number uint64) []byte {
	return codec.AppendU64(append(dst, rowVersion), number)
}

func decodeNumber(row []byte) (uint64, error) {
	r := codec.NewReader(row)
	version(&r)
	number := r.U64()
	return number, damaged("mailbox number", r.Done())
}

// MailboxState holds the properties of a mailbox that change with every message.
type MailboxState struct {
	// Head is the lowest sequence number that is still in the queue, and Next is the number that the next message gets.
	// In the page that contains Base, addresses start at Base. In later pages they start at the page boundary.
	Head, Next, Base uint64
	// Message counts by state. Returned messages are ready and were leased before. Fresh messages are not counted.
	Leased, Delayed, Dead, Returned uint64
	Bytes                           uint64 // size of the body records of all live messages
	Shared                          uint64 // the part of Bytes that is in shared bodies
	Ended                           Ended
	// Parked counts the parked messages, which the counts above include. Their sequence numbers may be below Head.
	Parked ParkedCounts
	// Features contains the counts of features that most mailboxes do not use.
	Features FeatureCounts
	Passed   PassedOver
	// Bucket is the expiry bucket that is open for this mailbox, 0 if none is. All messages that expire in it are
	// between BucketFirst and BucketLast.
	Bucket                  uint32
	BucketFirst, BucketLast uint64
	// Epochs are the key epochs that live messages were sealed for, ascending.
	Epochs []EpochState

	// The fields below are in this row, too, so that a mailbox with few messages needs no other: a message that is soon
	// consumed then costs three writes of one row. Of other mailboxes, this row has the parts that are written most
	// often.

	// Producers contains the producers with counted IDs that have no row of their own.
	Producers []InlineProducer
	// Inline contains the addresses of the newest messages, which have no address row yet. All are in one page.
	Inline []Address
	// Page is the page that contains Head. It never has a row of its own.
	Page Page
}

// Ended counts the messages of a mailbox that were deleted without an ack. Counting starts when the mailbox is created
// or when its group reaches feature level 3, whichever is later.
type Ended struct {
	Expired uint64 // their TTL passed
	Dropped uint64 // deleted to free capacity for newer messages
}

// Add adds the counts of other to e.
func (e *Ended) Add(other Ended) {
	e.Expired += other.Expired
	e.Dropped += other.Dropped
}

// ParkedCounts counts the parked messages of a mailbox by state.
type ParkedCounts struct {
	Ready, Leased, Delayed, Dead, Pieces uint64
	UploadBytes                          uint64 // size of the pieces of unfinished uploads
	Behind                               uint64 // messages that wait for an earlier message with the same ordering key
}

func (c ParkedCounts) anyPieces() bool { return c.Pieces > 0 || c.UploadBytes > 0 }

// Any reports whether any count is nonzero.
func (c ParkedCounts) Any() bool { return c != ParkedCounts{} }

// InlineProducer is a producer's record that is stored inside the state of its mailbox.
type InlineProducer struct {
	Sender   [16]byte // hash of the principal
	Producer [8]byte
	Window   uint32 // deduplication window of its last send
	State    Producer
}

// EpochState counts the messages of one key epoch.
type EpochState struct {
	Epoch   uint32
	Waiting uint64 // live messages in any state
	Ready   uint64 // live messages that can be leased now
	Parked  uint64 // ready messages that are parked
	Fresh   uint64 // the epoch's messages below this sequence number were leased, parked or deleted
}

// Ready counts the messages that can be leased now.
func (s *MailboxState) Ready() (n uint64) {
	for i := range s.Epochs {
		n += s.Epochs[i].Ready
	}
	return n
}

// Waiting counts all live messages and pieces.
func (s *MailboxState) Waiting() (n uint64) {
	for i := range s.Epochs {
		n += s.Epochs[i].Waiting
	}
	return n
}

// InlineFirst returns the number of the first message whose address is in Inline.
func (s *MailboxState) InlineFirst() uint64 { return s.Next - uint64(len(s.Inline)) }

// NewMailboxState returns the state of a mailbox that never had a message. Sequence numbers begin at 1.
func NewMailboxState() MailboxState { return MailboxState{Head: 1, Next: 1, Base: 1} }

func (s *MailboxState) append(dst []byte) []byte {
	dst = s.appendTagged(dst)
	more := s.Ended != Ended{} || s.Parked.Any() || s.Shared > 0
	if more {
		version := byte(endedVersion)
		if s.Parked.anyPieces() {
			version = piecesVersion
		}
		dst = append(dst, version)
		all := s.optionalCounts()
		for _, v := range all[:moreCounts(version)] {
			dst = codec.AppendUvarint(dst, *v)
		}
	} else {
		dst = append(dst, addressVersion)
	}
	for _, v := range [...]uint64{
		s.Base, s.Head - s.Base, s.Next - s.Head, s.Leased, s.Delayed, s.Dead, s.Returned, s.Bytes, uint64(s.Bucket),
	} {
		dst = codec.AppendUvarint(dst, v)
	}
	if s.Bucket != 0 {
		dst = codec.AppendUvarint(dst, s.BucketFirst)
		dst = codec.AppendUvarint(dst, s.BucketLast-s.BucketFirst)
	}
	dst = codec.AppendUvarint(dst, uint64(len(s.Epochs)))
	for i := range s.Epochs {
		e := &s.Epochs[i]
		dst = codec.AppendU32(dst, e.Epoch)
		dst = codec.AppendUvarint(dst, e.Waiting)
		dst = codec.AppendUvarint(dst, e.Ready)
		dst = codec.AppendUvarint(dst, e.Fresh)
		if more {
			dst = codec.AppendUvarint(dst, e.Parked)
		}
	}
	return appendShared(s.appendInline(dst), s.Shared)
}

// appendShared ends a row of endedVersion with the bytes of shared bodies, if there are any.
func appendShared(dst []byte, bytes uint64) []byte {
	if bytes == 0 {
		return dst
	}
	return codec.AppendUvarint(dst, bytes)
}

// readShared reads the shared bytes that appendShared wrote, which cannot exceed the total. needed means that they must
// be present, because nothing else requires the row's version.
func readShared(r *codec.Reader, all uint64, needed bool) (bytes uint64) {
	if r.Len() > 0 || needed {
		bytes = r.Uvarint()
		if bytes == 0 || bytes > all {
			r.Fail(errValue)
		}
	}
	return bytes
}

// piecesVersion is endedVersion with the counts of pieces.
const piecesVersion = endedVersion + 1

// moreCounts returns how many of the counts of [MailboxState.optionalCounts] a state row has.
func moreCounts(version byte) int {
	switch version {
	case endedVersion:
		return 6
	case piecesVersion:
		return 8
	}
	return 0
}

// optionalCounts returns the counts that a row of addressVersion does not have, because all of them are 0.
func (s *MailboxState) optionalCounts() [8]*uint64 {
	a := &s.Parked
	return [...]*uint64{
		&s.Ended.Expired, &s.Ended.Dropped, &a.Ready, &a.Leased, &a.Delayed, &a.Dead, &a.Pieces, &a.UploadBytes,
	}
}

func (s *MailboxState) appendInline(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(s.Producers)))
	for i := range s.Producers {
		p := &s.Producers[i]
		dst = append(dst, p.Sender[:]...)
		dst = append(dst, p.Producer[:]...)
		dst = codec.AppendUvarint(dst, uint64(p.Window))
		dst = p.State.appendFields(dst)
	}
	dst = appendAddresses(dst, s.Inline)
	return s.Page.appendFields(dst)
}

// These limits only protect memory from a damaged row. The limits that package broker/machine sets are lower.
const (
	maxEpochs = 1 << 16
	maxInline = 1 << 16
)

func (s *MailboxState) decode(row []byte) error {
	r := codec.NewReader(row)
	epochs := s.Epochs[:0:0]
	*s = MailboxState{}
	s.readTagged(&r)
	version := versionIn(&r, addressVersion, endedVersion, piecesVersion)
	all := s.optionalCounts()
	more := version >= endedVersion
	for _, v := range all[:moreCounts(version)] {
		*v = r.Uvarint()
	}
	if version == piecesVersion && !s.Parked.anyPieces() {
		r.Fail(errValue)
	}
	s.Base = r.Uvarint()
	s.Head = s.Base + r.Uvarint()
	s.Next = s.Head + r.Uvarint()
	s.Leased = r.Uvarint()
	s.Delayed = r.Uvarint()
	s.Dead = r.Uvarint()
	s.Returned = r.Uvarint()
	s.Bytes = r.Uvarint()
	s.Bucket = uint32(r.Length(1<<32 - 1))
	if s.Bucket != 0 {
		s.BucketFirst = r.Uvarint()
		s.BucketLast = s.BucketFirst + r.Uvarint()
	}
	if s.Base == 0 || s.Head < s.Base || s.Next < s.Head || s.BucketLast < s.BucketFirst {
		r.Fail(errValue)
	}
	parked := uint64(0)
	for i := range r.Count(maxEpochs, 7) {
		e := EpochState{Epoch: r.U32(), Waiting: r.Uvarint(), Ready: r.Uvarint(), Fresh: r.Uvarint()}
		if more {
			e.Parked = r.Uvarint()
		}
		if i > 0 && e.Epoch <= epochs[i-1].Epoch || e.Parked > e.Ready {
			r.Fail(errValue)
		}
		parked += e.Parked
		epochs = append(epochs, e)
	}
	if parked != s.Parked.Ready {
		r.Fail(errValue)
	}
	s.Epochs = epochs
	s.readInline(&r)
	if more {
		s.Shared = readShared(&r, s.Bytes, s.Ended == Ended{} && !s.Parked.Any())
	}
	return damaged("mailbox state", r.Done())
}

func (s *MailboxState) readInline(r *codec.Reader) {
	for range r.Count(maxInline, 27) {
		p := InlineProducer{Sender: r.Array16()}
		copy(p.Producer[:], r.Take(8))
		p.Window = uint32(r.Length(1<<32 - 1))
		p.State.read(r)
		s.Producers = append(s.Producers, p)
	}
	s.Inline = readAddresses(r, PageSeqs)
	if n := uint64(len(s.Inline)); n > s.Next-s.Base || n > 0 && s.InlineFirst()/PageSeqs != (s.Next-1)/PageSeqs {
		r.Fail(errValue)
	}
	s.Page.read(r)
}

// AppendPacked appends a mailbox and its state in the encoding of their rows, for a cache that holds many mailboxes.
func AppendPacked(dst []byte, m *Mailbox, s *MailboxState) []byte {
	dst = codec.AppendUvarint(dst, m.Number)
	at := len(dst)
	dst = m.append(append(dst, 0, 0))
	binary.BigEndian.PutUint16(dst[at:], uint16(len(dst)-at-2))
	return s.append(dst)
}

// ReadPacked reads what [AppendPacked] appended.
func ReadPacked(packed []byte) (m Mailbox, s MailboxState, err error) {
	r := codec.NewReader(packed)
	m.Number = r.Uvarint()
	row := r.Take(int(r.U16()))
	if err = m.decode(row); err == nil {
		err = s.decode(r.Rest())
	}
	return m, s, err
}

// GroupState holds the group-wide state of a mail group.
type GroupState struct {
	NextMailbox uint64
	// These fields track the progress of cleanup. The IDs of earlier windows, the sessions of earlier days and the
	// expired messages of earlier buckets have been deleted. In the bucket ExpiryBucket, cleanup is complete for the
	// mailboxes below ExpiryMailbox, and possibly for ExpiryMailbox itself.
	DedupWindow, SessionDay, ExpiryBucket uint32
	ExpiryMailbox                         uint64
	// Bytes and Shared are the totals of the [MailboxState] fields with the same names.
	Bytes, Shared uint64
	// Ended is the total for all mailboxes, including deleted ones.
	Ended Ended
}

func (g *GroupState) append(dst []byte) []byte {
	if g.Ended == (Ended{}) && g.Shared == 0 {
		dst = append(dst, groupVersion)
	} else {
		dst = codec.AppendU64(append(dst, endedVersion), g.Ended.Expired)
		dst = codec.AppendU64(dst, g.Ended.Dropped)
	}
	dst = codec.AppendU64(dst, g.NextMailbox)
	dst = codec.AppendU32(dst, g.DedupWindow)
	dst = codec.AppendU32(dst, g.SessionDay)
	dst = codec.AppendU32(dst, g.ExpiryBucket)
	dst = codec.AppendU64(dst, g.ExpiryMailbox)
	return appendShared(codec.AppendU64(dst, g.Bytes), g.Shared)
}

func (g *GroupState) decode(row []byte) error {
	r := codec.NewReader(row)
	*g = GroupState{}
	more := versionIn(&r, groupVersion, endedVersion) == endedVersion
	if more {
		g.Ended = Ended{r.U64(), r.U64()}
	}
	g.NextMailbox = r.U64()
	g.DedupWindow = r.U32()
	g.SessionDay = r.U32()
	g.ExpiryBucket = r.U32()
	g.ExpiryMailbox = r.U64()
	g.Bytes = r.U64()
	if more {
		g.Shared = readShared(&r, g.Bytes, g.Ended == Ended{})
	}
	return damaged("group", r.Done())
}
