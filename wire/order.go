package wire

import "github.com/sealmq/sealmq/internal/codec"

// ClientCodePredecessor means that the client supports [CodePredecessorFailed].
const ClientCodePredecessor Capabilities = 1 << 1

// The options of ordered delivery. None is critical.
const (
	pullPerKey      = 1  // varint
	subscribePerKey = 3  // varint
	patternPerKey   = 2  // varint
	resolveStrict   = 18 // no value
	sendStrict      = 2  // no value
	infoOrder       = 18 // varint messages that wait behind a key, varint held keys
	conditionOrder  = 5  // like infoOrder, then (u8 length, key, varint seq, varint waiting) for some held keys
)

// SetPerKey allows a lease to contain up to n consecutive messages of each ordering key, instead of one. The receiver
// must handle them one after another. If it returns one of them, the node takes back those behind it.
func (m *Pull) SetPerKey(n int) { m.Options = setPerKey(m.Options, pullPerKey, n) }

// PerKey returns how many messages of one ordering key a lease may contain, from 1 to [BatchItems].
func (m *Pull) PerKey() int { return perKey(m.Options, pullPerKey) }

// SetPerKey is like [Pull.SetPerKey].
func (m *Subscribe) SetPerKey(n int) { m.Options = setPerKey(m.Options, subscribePerKey, n) }

// PerKey is like [Pull.PerKey].
func (m *Subscribe) PerKey() int { return perKey(m.Options, subscribePerKey) }

// SetPerKey is like [Pull.SetPerKey].
func (m *PatternSubscribe) SetPerKey(n int) { m.Options = setPerKey(m.Options, patternPerKey, n) }

// PerKey is like [Pull.PerKey].
func (m *PatternSubscribe) PerKey() int { return perKey(m.Options, patternPerKey) }

func setPerKey(o Options, number uint8, n int) Options {
	return o.Set(number, codec.AppendUvarint(nil, uint64(min(max(n, 1), BatchItems))))
}

func perKey(o Options, number uint8) int {
	r := codec.NewReader(o.value(number))
	if r.Len() == 0 {
		return 1
	}
	if n := r.Uvarint(); r.Done() == nil {
		return int(min(max(n, 1), BatchItems))
	}
	return 1
}

// SetStrict reports that the mailbox has the setting [OrderStrict].
func (m *ResolveReply) SetStrict() { m.Options = m.Options.Set(resolveStrict, nil) }

// Strict reports whether the mailbox has the setting [OrderStrict].
func (m *ResolveReply) Strict() bool { return m.Options.has(resolveStrict) }

// SetStrict tells a sender that the mailbox has the setting [OrderStrict], which may be newer than its [ResolveReply].
func (m *SendReply) SetStrict() { m.Options = m.Options.Set(sendStrict, nil) }

// Strict reports whether [SendReply.SetStrict] was called.
func (m *SendReply) Strict() bool { return m.Options.has(sendStrict) }

// deliverStrict is the option of a Deliver from a mailbox with the setting OrderStrict. It has no value.
const deliverStrict = 2

// SetStrict reports that the mailbox has the setting [OrderStrict], so that the items must be handled one after
// another.
func (m *Deliver) SetStrict() { m.Options = m.Options.Set(deliverStrict, nil) }

// Strict reports whether [Deliver.SetStrict] was called.
func (m *Deliver) Strict() bool { return m.Options.has(deliverStrict) }

// Ordering describes the messages of a mailbox that wait for earlier messages.
type Ordering struct {
	// Behind is the number of messages that wait for an earlier message. They do not count as ready.
	Behind uint64
	// HeldKeys is the number of ordering keys whose messages wait for a dead letter.
	HeldKeys uint64
	// Held lists up to [HeldKeyItems] of these keys, the oldest dead letter first. A [MailboxInfo] has no list.
	Held []HeldKey
}

// HeldKeyItems is the maximum length of [Ordering.Held].
const HeldKeyItems = 20

// HeldKey is an ordering key whose messages wait until a dead letter is requeued, discarded or expired.
type HeldKey struct {
	Strict  bool    // the dead letter holds a whole mailbox with the setting OrderStrict, and Key is zero
	Key     [8]byte // the hash of the key
	Seq     uint64  // the sequence number of the dead letter
	Waiting uint64  // the number of messages behind the dead letter
}

// SetOrdering adds the counts of o, unless they are zero.
func (m *MailboxInfo) SetOrdering(o Ordering) {
	o.Held = nil
	m.Options = m.Options.setSome(infoOrder, o.encode())
}

// Ordering returns the counts that [MailboxInfo.SetOrdering] added.
func (m *MailboxInfo) Ordering() Ordering { return decodeOrdering(m.Options.value(infoOrder)) }

// SetOrdering adds o, unless its counts are zero.
func (m *MailboxCondition) SetOrdering(o Ordering) {
	m.Options = m.Options.setSome(conditionOrder, o.encode())
}

// Ordering returns what [MailboxCondition.SetOrdering] added.
func (m *MailboxCondition) Ordering() Ordering {
	return decodeOrdering(m.Options.value(conditionOrder))
}

func (o Ordering) encode() []byte {
	if o.Behind == 0 && o.HeldKeys == 0 {
		return nil
	}
	value := codec.AppendUvarint(codec.AppendUvarint(nil, o.Behind), o.HeldKeys)
	for _, held := range o.Held[:min(len(o.Held), HeldKeyItems)] {
		key := held.Key[:]
		if held.Strict {
			key = nil
		}
		value = codec.AppendUvarint(codec.AppendUvarint(codec.AppendBytes8(value, key), held.Seq), held.Waiting)
	}
	return value
}

func decodeOrdering(value []byte) Ordering {
	if len(value) == 0 {
		return Ordering{}
	}
	r := codec.NewReader(value)
	o := Ordering{Behind: r.Uvarint(), HeldKeys: r.Uvarint()}
	for r.Len() > 0 && r.Err() == nil && len(o.Held) < HeldKeyItems {
		key := r.Bytes8()
		held := HeldKey{Strict: len(key) == 0, Seq: r.Uvarint(), Waiting: r.Uvarint()}
		copy(held.Key[:], key)
		o.Held = append(o.Held, held)
	}
	if r.Err() != nil {
		return Ordering{}
	}
	return o
}
