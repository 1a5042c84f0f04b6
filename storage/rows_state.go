package storage

import (
	"encoding/binary"
	"errors"

	"github.com/sealmq/sealmq/internal/codec"
)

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
		for _, v := range all[:numOptionalCounts(version)] {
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

// numOptionalCounts returns how many of the counts of [MailboxState.optionalCounts] a state row has.
func numOptionalCounts(version byte) int {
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

// appendInline appends the producers, addresses and head page that are stored inside the state row.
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
	version := readVersion(&r, addressVersion, endedVersion, piecesVersion)
	all := s.optionalCounts()
	more := version >= endedVersion
	for _, v := range all[:numOptionalCounts(version)] {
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
	return wrapDamaged("mailbox state", r.Done())
}

// readInline decodes the producers, addresses and head page that are stored inside the state row.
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

// FeatureCounts contains the counts of features that most mailboxes do not use. In a mailbox that stores nothing,
// all are zero except for the [Trim], the [Gaps], PurgedBefore and PaidNanos.
type FeatureCounts struct {
	// Low, High and Urgent count the ready messages of each priority. [ParkedCounts.Ready] includes them.
	Low, High, Urgent uint64

	Retained RetainedCounts
	Order    OrderCounts
	Gaps     Gaps
	// Receipts counts the messages whose senders get a receipt when they end.
	Receipts uint64

	Retries RetryLanes
	// PurgedBefore is the sequence number below which a purge has made the mailbox forget deduplication IDs.
	PurgedBefore uint64

	Spilled SpilledCounts
	// PaidNanos is the Unix time up to which deliveries have used the mailbox's delivery rate, or 0.
	PaidNanos uint64
}

// taggedVersion begins a state row that has tagged counts. A row of an earlier version follows the counts.
const taggedVersion = piecesVersion + 1

// openKeysTag is the last tag. Bytes follow it instead of a count.
const openKeysTag = 255

// taggedCount is a count that a state row contains only while it is not zero.
type taggedCount struct {
	tag   uint8
	count *uint64
}

// updateTaggedCounts calls fn with each tagged count, in ascending order of their tags, and stores the result in the
// count if it differs. A tag never changes its meaning.
func (s *MailboxState) updateTaggedCounts(fn func(tag uint8, count uint64) uint64) {
	for _, c := range [...]taggedCount{
		// Priorities have the tags 1 to 9.
		{1, &s.Features.Low},
		{2, &s.Features.High},
		{3, &s.Features.Urgent},
		{4, &s.Passed.Low},
		{5, &s.Passed.Normal},
		{6, &s.Passed.High},

		// Ordering keys have the tags 10 to 19.
		{10, &s.Parked.Behind},
		{11, &s.Features.Order.Keys},
		{12, &s.Features.Order.HeldKeys},
		{13, &s.Features.Order.StrictDead},
		{14, &s.Features.Order.StrictDelayed},
		{15, &s.Features.Order.StrictRun},
		{16, &s.Features.Order.StrictStalledUntil},
		{17, &s.Features.Order.Skipped},
		{18, &s.Features.Order.SkipFrom},

		// Retention has the tags 20 to 29.
		{20, &s.Features.Retained.Messages},
		{21, &s.Features.Retained.Bytes},
		{22, &s.Features.Retained.First},
		{23, &s.Features.Retained.CheckMinutes},
		{24, &s.Features.Retained.TrimmedSeq},
		{25, &s.Features.Retained.TrimmedMillis},
		{26, &s.Features.Retained.Highest},

		// Receipts have the tags 30 to 39.
		{30, &s.Features.Receipts},

		// Gaps have the tags 40 to 49.
		{40, &s.Features.Gaps.Removed},
		{41, &s.Features.Gaps.LastSeq},
		{42, &s.Features.Gaps.LastMillis},
		{43, &s.Features.Gaps.StrictOpen},
		{44, &s.Features.Gaps.Imported},

		// The SQS rules have the tags 50 to 59.
		{50, &s.Features.Retries.Messages},
		{51, &s.Features.Retries.Odd},
		{52, &s.Features.Retries.Passed[PriorityNormal]},
		{53, &s.Features.Retries.Passed[PriorityLow]},
		{54, &s.Features.Retries.Passed[PriorityHigh]},
		{55, &s.Features.Retries.Passed[PriorityUrgent]},
		{56, &s.Features.PurgedBefore},

		// Spilled leases have the tags 60 to 69.
		{60, &s.Features.Spilled.Messages},
		{61, &s.Features.Spilled.Bytes},
		{62, &s.Features.Spilled.PieceBytes},

		// Delivery limits have the tags 70 to 79.
		{70, &s.Features.PaidNanos},
	} {
		if v := fn(c.tag, *c.count); v != *c.count {
			*c.count = v
		}
	}
}

// appendTagged appends the tagged counts that are not zero, and a zero byte. It appends nothing if there are none.
func (s *MailboxState) appendTagged(dst []byte) []byte {
	start := len(dst)
	s.updateTaggedCounts(func(tag uint8, count uint64) uint64 {
		if count != 0 {
			if len(dst) == start {
				dst = append(dst, taggedVersion)
			}
			dst = codec.AppendUvarint(append(dst, tag), count)
		}
		return count
	})
	if keys := s.Features.Gaps.OpenKeys; keys != "" {
		if len(dst) == start {
			dst = append(dst, taggedVersion)
		}
		dst = codec.AppendBytes(append(dst, openKeysTag), []byte(keys))
	}
	if len(dst) > start {
		dst = append(dst, 0)
	}
	return dst
}

// readTagged reads what appendTagged appended, if that was anything.
func (s *MailboxState) readTagged(r *codec.Reader) {
	if ahead := *r; ahead.U8() != taggedVersion {
		return
	}
	r.U8()
	next := r.U8()
	if next == 0 {
		r.Fail(errValue)
	}
	s.updateTaggedCounts(func(tag uint8, _ uint64) (count uint64) {
		if tag == next {
			count = r.Uvarint()
			next = r.U8()
			if count == 0 {
				r.Fail(errValue)
			}
		}
		return count
	})
	if next == openKeysTag {
		s.Features.Gaps.OpenKeys.read(r)
		next = r.U8()
	}
	if next != 0 { // The tag is unknown or out of order.
		r.Fail(errValue)
	}
}

// PutState writes the state of a mailbox.
func (b *Batch) PutState(number uint64, s *MailboxState) {
	b.v = s.append(b.v[:0])
	b.set(b.key(tableState).u64(number))
}

// MailboxState returns the state of a mailbox, or [NewMailboxState] if the mailbox has never had a message.
func (r Reader) MailboxState(number uint64) (MailboxState, error) {
	var k [maxKey]byte
	var s MailboxState
	err := getRow(r.state, r.key(k[:], tableState).u64(number), s.decode)
	if errors.Is(err, ErrNotFound) {
		return NewMailboxState(), nil
	}
	return s, err
}
