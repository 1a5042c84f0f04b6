package wire

import (
	"encoding/binary"
	"math"
	"strconv"

	"github.com/sealmq/sealmq/internal/codec"
)

// Deliver carries messages that share one lease. A Deliver without items is the reply to a [Pull] that found no
// messages. The sender's seal authenticates only the header and the sealed bytes of an item. All other fields come from
// the node and are not authenticated end to end.
type Deliver struct {
	Mailbox     MailboxRef
	Lease       [8]byte
	LeaseMillis uint32 // remaining duration of the lease
	Sessions    []SessionRef
	Producers   [][8]byte
	Items       []DeliverItem
	Options     Options
}

// DeliverItem is one message of a [Deliver].
type DeliverItem struct {
	Session      uint8 // index into Deliver.Sessions
	Producer     uint8 // index into Deliver.Producers; unused if Whole is true
	Whole        bool  // the id is sent in full, because it is keyed or Deliver.Producers is full
	Seq          uint64
	Attempts     uint32 // number of deliveries, including this one
	StoredMillis int64
	Birth        [16]byte    // id of the mailbox that the message was sealed for; zero if it is this mailbox
	Header       ClearHeader // the complete header; its session and producer are sent once per batch
	Sealed       []byte      // nonce, ciphertext, tag
	Options      Options
}

// deliverEnd is the option of an item that the mailbox removes earlier than its header says: u32 unix minutes.
const deliverEnd = 4

// SetEnd sets the Unix minute at which the message expires. Use it if the mailbox deletes the message before the
// NotAfterMinutes of its header.
func (it *DeliverItem) SetEnd(minutes uint32) {
	it.Options = it.Options.Set(deliverEnd, codec.AppendU32(nil, minutes))
}

// End returns the Unix minute at which the message expires. That is the earlier of the header's NotAfterMinutes and the
// value from [DeliverItem.SetEnd].
func (it *DeliverItem) End() (minutes uint32) {
	if value := it.Options.value(deliverEnd); len(value) == 4 {
		r := codec.NewReader(value)
		return min(r.U32(), it.Header.NotAfterMinutes)
	}
	return it.Header.NotAfterMinutes
}

const (
	deliverWhole    = 1 << 0
	deliverOptions  = 1 << 1
	deliverSession  = 1 << 2
	deliverProducer = 1 << 3
	deliverAttempts = 1 << 4
	deliverBirth    = 1 << 5
	deliverFlags    = 1<<6 - 1

	// deliverItemLeast is the fewest bytes that an item takes: flags, seq, stored, counter, header, length, nonce, tag.
	deliverItemLeast = 1 + 1 + 1 + 1 + headerStartBytes + 1 + SealedMinBytes
)

// running holds the values from which the next item of a delivery is encoded as a difference.
type running struct {
	seq     uint64   // the sequence number that is encoded as 0
	stored  uint64   // StoredMillis of the previous item
	counter []uint64 // for each producer, the counter that is encoded as 0
}

// fewProducers is how many producers most deliveries have at most. Clearing counters for all that there may be would
// cost more than the rest of a delivery with one message.
const fewProducers = 8

// Append appends the payload to dst. It panics if the session or producer in an item's header differs from the one that
// the item's index refers to.
func (m *Deliver) Append(dst []byte) []byte {
	dst = appendMailbox(dst, &m.Mailbox)
	dst = append(dst, m.Lease[:]...)
	dst = codec.AppendUvarint(dst, uint64(m.LeaseMillis))
	dst = append(dst, byte(len(m.Sessions)))
	for i := range m.Sessions {
		dst = m.Sessions[i].append(dst)
	}
	dst = append(dst, byte(len(m.Producers)))
	for i := range m.Producers {
		dst = append(dst, m.Producers[i][:]...)
	}
	dst = codec.AppendUvarint(dst, uint64(len(m.Items)))
	at := running{seq: 1, counter: make([]uint64, fewProducers)}
	if len(m.Producers) > fewProducers {
		at.counter = make([]uint64, BatchProducers)
	}
	for i := range m.Items {
		item := &m.Items[i]
		if item.Header.Session != m.Sessions[item.Session].ID {
			panic("wire: an item's session does not match its index")
		}
		if !item.Whole && item.Header.Producer() != m.Producers[item.Producer] {
			panic("wire: an item's producer does not match its index")
		}
		dst = item.append(dst, &at)
	}
	return appendOptions(dst, m.Options)
}

func (it *DeliverItem) flags() byte {
	flags := byte(0)
	if it.Whole {
		flags |= deliverWhole
	}
	if len(it.Options) != 0 {
		flags |= deliverOptions
	}
	if it.Session != 0 {
		flags |= deliverSession
	}
	if it.Producer != 0 {
		flags |= deliverProducer
	}
	if it.Attempts != 1 {
		flags |= deliverAttempts
	}
	if it.Birth != [16]byte{} {
		flags |= deliverBirth
	}
	return flags
}

func (it *DeliverItem) append(dst []byte, at *running) []byte {
	dst = append(dst, it.flags())
	if it.Session != 0 {
		dst = append(dst, it.Session)
	}
	if it.Producer != 0 {
		dst = append(dst, it.Producer)
	}
	dst = codec.AppendUvarint(dst, zigzag(it.Seq, at.seq))
	if it.Attempts != 1 {
		dst = codec.AppendUvarint(dst, uint64(it.Attempts))
	}
	dst = codec.AppendUvarint(dst, zigzag(uint64(it.StoredMillis), at.stored))
	if it.Birth != [16]byte{} {
		dst = append(dst, it.Birth[:]...)
	}
	if it.Whole {
		dst = append(dst, it.Header.ID[:]...)
	} else {
		counter := it.Header.Counter()
		dst = codec.AppendUvarint(dst, zigzag(counter, at.counter[it.Producer]))
		at.counter[it.Producer] = counter + 1
	}
	at.seq, at.stored = it.Seq+1, uint64(it.StoredMillis)
	dst = appendHeaderStart(dst, &it.Header)
	dst = appendHeaderOptions(dst, it.Header.Options)
	dst = codec.AppendBytes(dst, it.Sealed)
	if len(it.Options) != 0 {
		dst = appendOptions(dst, it.Options)
	}
	return dst
}

// Decode decodes a complete payload into m. The client must not trust the session ids until it has checked them against
// the session headers with [SessionID].
func (m *Deliver) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.read(&r, BatchItems)
	return finish(&r, TypeDeliver)
}

func (m *Deliver) read(r *codec.Reader, mostItems int) {
	m.Mailbox = readMailbox(r)
	m.Lease = r.Array8()
	m.LeaseMillis = readU32(r, "lease_millis", 0, LeaseMaxMillis)
	m.readTables(r)
	m.Items = resize(m.Items, r.Count(mostItems, deliverItemLeast))
	at := running{seq: 1, counter: make([]uint64, fewProducers)}
	if len(m.Producers) > fewProducers {
		at.counter = make([]uint64, BatchProducers)
	}
	for i := range m.Items {
		m.readItem(r, &m.Items[i], &at)
		if r.Err() != nil {
			break
		}
	}
	m.Options = readOptions(r, m.Options)
}

func (m *Deliver) readTables(r *codec.Reader) {
	n := int(r.U8())
	if n > BatchSessions {
		r.Fail(codec.ErrLimit)
		n = 0
	}
	m.Sessions = resize(m.Sessions, n)
	for i := range m.Sessions {
		m.Sessions[i].read(r)
	}
	m.Producers = resize(m.Producers, int(r.U8()))
	for i := range m.Producers {
		m.Producers[i] = r.Array8()
	}
}

func (m *Deliver) readItem(r *codec.Reader, it *DeliverItem, at *running) {
	flags := readFlags(r, deliverFlags)
	it.Session = readIndex(r, flags&deliverSession != 0, len(m.Sessions))
	it.Whole = flags&deliverWhole != 0
	it.Producer = 0
	if !it.Whole {
		it.Producer = readIndex(r, flags&deliverProducer != 0, len(m.Producers))
	} else if flags&deliverProducer != 0 {
		r.Fail(&FieldError{"flags", ErrForm})
	}
	it.Seq = unzigzag(r.Uvarint(), at.seq)
	if r.Err() == nil && it.Seq == 0 {
		r.Fail(&FieldError{"seq", ErrRange})
	}
	it.Attempts = 1
	if flags&deliverAttempts != 0 {
		it.Attempts = readU32(r, "attempts", 2, math.MaxUint32)
	}
	it.StoredMillis = int64(unzigzag(r.Uvarint(), at.stored))
	it.Birth = [16]byte{}
	if flags&deliverBirth != 0 {
		it.Birth = r.Array16()
		if it.Birth == [16]byte{} {
			r.Fail(&FieldError{"birth", ErrForm})
		}
	}
	m.readID(r, it, at)
	at.seq, at.stored = it.Seq+1, uint64(it.StoredMillis)
	readHeaderStart(r, &it.Header, true)
	readHeaderOptions(r, &it.Header)
	it.Sealed = readSealed(r)
	it.Options = readItemOptions(r, it.Options, flags&deliverOptions != 0)
	if r.Err() == nil {
		it.Header.Session = m.Sessions[it.Session].ID
	}
}

func (m *Deliver) readID(r *codec.Reader, it *DeliverItem, at *running) {
	if it.Whole {
		it.Header.ID = r.Array16()
		return
	}
	z := r.Uvarint()
	if r.Err() != nil {
		return
	}
	counter := unzigzag(z, at.counter[it.Producer])
	at.counter[it.Producer] = counter + 1
	copy(it.Header.ID[:8], m.Producers[it.Producer][:])
	binary.BigEndian.PutUint64(it.Header.ID[8:], counter)
}

// Place sets the item's indexes from its header, and adds the session and the producer to m if they are missing. Set
// keyed if the message id comes from an idempotency key and not from a producer's counter. Place returns false if m
// cannot take another session. The item must then go into the next delivery.
func (m *Deliver) Place(it *DeliverItem, keyed bool) bool {
	var i int
	if m.Sessions, i = sessionIndex(m.Sessions, it.Header.Session); i < 0 {
		return false
	}
	it.Session, it.Producer, it.Whole = uint8(i), 0, keyed
	if keyed {
		return true
	}
	producer := it.Header.Producer()
	for i := len(m.Producers) - 1; i >= 0; i-- {
		if m.Producers[i] == producer {
			it.Producer = uint8(i)
			return true
		}
	}
	if len(m.Producers) == BatchProducers {
		it.Whole = true
		return true
	}
	it.Producer = uint8(len(m.Producers))
	m.Producers = append(m.Producers, producer)
	return true
}

// SizeBound returns an upper bound for the item's size in a frame, including its entry in Deliver.Producers.
func (it *DeliverItem) SizeBound() int {
	return 3 + 10 + 5 + 10 + 16 + 8 + 16 + headerBound(&it.Header) + 4 + len(it.Sealed) + optionsBound(it.Options)
}

// SizeBound returns an upper bound for the size of the frame, including its length field but without the items and
// producers.
func (m *Deliver) SizeBound() int {
	n := FrameHeaderBytes + mailboxBytes + 8 + 5 + 1 + 1 + 4 + optionsBound(m.Options)
	for i := range m.Sessions {
		n += 16 + 4 + len(m.Sessions[i].Init)
	}
	return n
}

// Empty is the reason why a receiver got no message. The number and name of a reason never change.
type Empty uint8

// The reasons for an empty delivery. If several apply, a node sends the first one in this list.
const (
	EmptyNotSaid Empty = 0 // no reason was given: messages have only just arrived
	EmptyPaused  Empty = 1 // receiving is paused
	EmptyLimit   Empty = 2 // the mailbox has reached its limit of leased messages
	EmptyNoKey   Empty = 3 // the ready messages are sealed for key epochs that the receiver did not list
	EmptyLeased  Empty = 4 // messages are leased, and all others are delayed or dead letters
	EmptyDelayed Empty = 5 // messages are delayed, and all others are dead letters
	EmptyDead    Empty = 6 // all messages are dead letters
	EmptyNothing Empty = 7 // the mailbox has no messages
	EmptyHeld    Empty = 8 // replaces EmptyDead if messages wait behind a dead letter with the same ordering key

	// These two take precedence over EmptyNoKey and the reasons after it.
	EmptyMaxLeased Empty = 9  // messages are ready, but as many are leased as SettingMaxLeased allows
	EmptyRate      Empty = 10 // messages are ready, but SettingDeliveryRate allows no delivery yet
)

var emptyNames = [...]string{
	EmptyNotSaid: "", EmptyPaused: "paused", EmptyLimit: "limit", EmptyNoKey: "no_key", EmptyLeased: "leased",
	EmptyDelayed: "delayed", EmptyDead: "dead", EmptyNothing: "nothing", EmptyHeld: "held",
	EmptyMaxLeased: "max_leased", EmptyRate: "delivery_rate",
}

// String returns the reason's name, or "" for [EmptyNotSaid].
func (e Empty) String() string {
	if int(e) < len(emptyNames) {
		return emptyNames[e]
	}
	return "empty_" + strconv.Itoa(int(e))
}

// deliverEmpty is the option of a delivery without items that says why: u8.
const deliverEmpty = 1

// SetEmpty records why the delivery has no items.
func (m *Deliver) SetEmpty(why Empty) {
	if why != EmptyNotSaid {
		m.Options = m.Options.Set(deliverEmpty, []byte{byte(why)})
	}
}

// Empty returns the reason why the delivery has no items. It returns [EmptyNotSaid] if the delivery has items or the
// node gave no reason.
func (m *Deliver) Empty() Empty {
	if value, ok := m.Options.Get(deliverEmpty); ok && len(value) == 1 && len(m.Items) == 0 {
		return Empty(value[0])
	}
	return EmptyNotSaid
}
