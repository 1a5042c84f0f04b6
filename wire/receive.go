package wire

import (
	"math"

	"github.com/sealmq/sealmq/internal/codec"
)

// Pull requests one batch of messages. If none are ready, the node waits up to WaitMillis for the first one. The reply
// is a single [Deliver], unless [Pull.SetParts] allows more frames.
type Pull struct {
	Mailbox             MailboxRef
	Attempt             [16]byte // random; a retry with the same Attempt returns the same messages
	Receiver            [16]byte // random; a client reuses it when it reconnects
	EpochLow, EpochHigh uint32   // the range of key epochs for which the receiver has keys
	LeaseMillis         uint32   // 0 means the mailbox's default
	MaxMessages         uint32
	MaxBytes            uint32 // limits the sealed bytes; the first message is delivered even if it is larger
	WaitMillis          uint32
	Options             Options
}

// Append appends the encoding of m to dst and returns the extended slice.
func (m *Pull) Append(dst []byte) []byte {
	dst = appendMailbox(dst, &m.Mailbox)
	dst = append(dst, m.Attempt[:]...)
	dst = append(dst, m.Receiver[:]...)
	dst = codec.AppendU32(dst, m.EpochLow)
	dst = codec.AppendU32(dst, m.EpochHigh)
	dst = codec.AppendUvarint(dst, uint64(m.LeaseMillis))
	dst = codec.AppendUvarint(dst, uint64(m.MaxMessages))
	dst = codec.AppendUvarint(dst, uint64(m.MaxBytes))
	dst = codec.AppendUvarint(dst, uint64(m.WaitMillis))
	return appendOptions(dst, m.Options)
}

// Decode decodes a complete payload into m. See [Message].
func (m *Pull) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Mailbox = readMailbox(&r)
	m.Attempt = r.Array16()
	m.Receiver = r.Array16()
	m.EpochLow, m.EpochHigh = readEpochs(&r)
	m.LeaseMillis = readLeaseMillis(&r)
	m.MaxMessages = readU32(&r, "max_messages", 1, BatchItems)
	m.MaxBytes = readU32(&r, "max_bytes", 1, CreditBytes)
	m.WaitMillis = readU32(&r, "wait_millis", 0, WaitMillis)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypePull)
}

// Subscribe requests a stream of messages, which flows as long as the subscription has credit. The node sends [Deliver]
// messages with the same request id. A receiver that subscribes again with the same Receiver first gets the messages
// that are still leased to it. [Pull] describes the fields that both requests have.
type Subscribe struct {
	Mailbox             MailboxRef
	Attempt             [16]byte
	Receiver            [16]byte
	EpochLow, EpochHigh uint32
	LeaseMillis         uint32
	CreditMessages      uint32
	CreditBytes         uint32
	Options             Options
}

func (m *Subscribe) checkEpochs(r *codec.Reader) {
	require(r, m.EpochLow <= m.EpochHigh, "epoch_low", ErrRange)
}

// subscribeWorkers is the option of a subscription that says how many messages the receiver handles at once: varint.
const subscribeWorkers = 1

// SetWorkers declares that the receiver handles n messages concurrently, and always its oldest ones. If the receiver
// crashes, only these messages count as attempted.
func (m *Subscribe) SetWorkers(n int) {
	n = min(max(n, 1), workersMost)
	m.Options = m.Options.Set(subscribeWorkers, codec.AppendUvarint(nil, uint64(n)))
}

const workersMost = 1<<16 - 2

// Workers returns how many messages the receiver handles concurrently, or 0 if the request does not specify it.
func (m *Subscribe) Workers() uint16 {
	value, ok := m.Options.Get(subscribeWorkers)
	r := codec.NewReader(value)
	if n := r.Uvarint(); ok && r.Done() == nil && n <= workersMost {
		return uint16(n)
	}
	return 0
}

// Credit adds credit to the subscription that has the same request id, and replaces the range of key epochs for which
// the receiver has keys. The node sends no reply.
type Credit struct {
	Messages, Bytes     uint32
	EpochLow, EpochHigh uint32
	Options             Options
}

// Append appends the encoding of m to dst and returns the extended slice.
func (m *Credit) Append(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, uint64(m.Messages))
	dst = codec.AppendUvarint(dst, uint64(m.Bytes))
	dst = codec.AppendU32(dst, m.EpochLow)
	dst = codec.AppendU32(dst, m.EpochHigh)
	return appendOptions(dst, m.Options)
}

// Decode decodes a complete payload into m. See [Message].
func (m *Credit) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Messages = readU32(&r, "messages", 0, CreditMessages)
	m.Bytes = readU32(&r, "bytes", 0, CreditBytes)
	m.EpochLow, m.EpochHigh = readEpochs(&r)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeCredit)
}

// Unsubscribe ends the subscription that has the same request id. The reply is a [SubscriptionEnd]. Existing leases
// remain valid. With the request id of a [Pull], it ends that pull's wait.
type Unsubscribe struct {
	Options Options
}

// SubscriptionEnd is the last message of a subscription. Its code is CodeOK if the client sent [Unsubscribe].
type SubscriptionEnd struct {
	Code             Code
	RetryAfterMillis uint32
	Leader           Leader // set with CodeNotLeader
	Detail           string // for display
	Options          Options
}

// The options with which a receiver finds the message that makes it crash. None is critical.
const (
	subscribeIsolates = 2 // no value
	patternIsolates   = 1 // no value
	extendAlone       = 1 // no value
	itemHistory       = 3 // of an item of a Deliver: varint failures, u8 flags

	historySuspect = 1 << 0
	historyLastTry = 1 << 1
	historyStageAt = 2 // the position of two bits

	historyAfterGap = 1 << 4
)

// SetIsolates declares that the receiver handles each suspected poison message ([History.Suspect]) in isolation, after
// sending an [Extend] with [Extend.SetAlone]. If the receiver then crashes, no failure is counted for other messages.
func (m *Subscribe) SetIsolates() { m.Options = m.Options.Set(subscribeIsolates, nil) }

// Isolates reports whether SetIsolates was called.
func (m *Subscribe) Isolates() bool { return m.Options.has(subscribeIsolates) }

// SetIsolates is like [Subscribe.SetIsolates].
func (m *PatternSubscribe) SetIsolates() { m.Options = m.Options.Set(patternIsolates, nil) }

// Isolates reports whether SetIsolates was called.
func (m *PatternSubscribe) Isolates() bool { return m.Options.has(patternIsolates) }

// SetAlone declares that the receiver handles no other message until it has settled this one. If the lease expires, a
// failure is counted for the message.
func (m *Extend) SetAlone() { m.Options = m.Options.Set(extendAlone, nil) }

// Alone reports whether SetAlone was called.
func (m *Extend) Alone() bool { return m.Options.has(extendAlone) }

// History summarizes the earlier deliveries of a message.
type History struct {
	Failures uint32
	Suspect  bool // receivers have crashed repeatedly while the message was leased to them
	LastTry  bool // the next failure dead-letters the message
	Stage    SuspectStage
	AfterGap bool // the cluster has removed a message that preceded this one in its ordering key or strict mailbox
}

// SuspectStage says how a mailbox keeps a suspected poison message apart from others, for receivers that do not isolate
// it themselves. All suspects that the mailbox leases at one time are in the same stage. A receiver of several
// mailboxes should apply the same rule to the messages that it holds.
type SuspectStage uint8

// The stages of a suspect, in the order in which it goes through them.
const (
	StageNone    SuspectStage = iota // the message is not kept apart
	StageGroup                       // it is leased with a limited number of other suspects
	StageTrial                       // it is leased with no other suspect
	StageFailing                     // like StageGroup, but each expired lease counts as a failure
)

// SetHistory adds the delivery history to the item.
func (it *DeliverItem) SetHistory(h History) {
	flags := byte(h.Stage&3) << historyStageAt
	if h.Suspect {
		flags |= historySuspect
	}
	if h.AfterGap {
		flags |= historyAfterGap
	}
	if h.LastTry {
		flags |= historyLastTry
	}
	it.Options = it.Options.Set(itemHistory, append(codec.AppendUvarint(nil, uint64(h.Failures)), flags))
}

// History returns the item's delivery history. ok is false if the node sent none. Nodes omit the empty history of a
// first delivery.
func (it *DeliverItem) History() (h History, ok bool) {
	if len(it.Options) == 0 {
		return History{}, false
	}
	r := codec.NewReader(it.Options.value(itemHistory)) // later versions may add something behind the flags
	failures, flags := r.Length(math.MaxInt32), r.U8()
	if r.Err() != nil {
		return History{}, false
	}
	return History{
		Failures: uint32(failures), Suspect: flags&historySuspect != 0, LastTry: flags&historyLastTry != 0,
		Stage: SuspectStage(flags >> historyStageAt & 3), AfterGap: flags&historyAfterGap != 0,
	}, true
}
