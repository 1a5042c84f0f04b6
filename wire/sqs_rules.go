package wire

import "github.com/sealmq/sealmq/internal/codec"

// The options with which requests select the delivery rules of Amazon SQS.
const (
	resolveSQSRules   = 28 // no value
	pullSQSRules      = 5  // u8 flags, varint messages of one ordering key
	itemFirstReceived = 9  // of an item of a Deliver: varint Unix milliseconds
	extendRetake      = 2  // no value
	itemDedupID       = 3  // of an item of a Send, critical: 16 bytes
	replyOriginals    = 5  // of a SendReply: a varint counter and a message id for each duplicate

	rulesNamedAttempt = 1 << 0
)

// SetSQSRules reports that the mailbox's group supports [SQSRules], retakes and deduplication IDs.
func (m *ResolveReply) SetSQSRules() { m.Options = m.Options.Set(resolveSQSRules, nil) }

// SQSRules reports whether [ResolveReply.SetSQSRules] was called. Nodes always set the option, and a client that
// depends on it must refuse a reply without it.
func (m *ResolveReply) SQSRules() bool { return m.Options.has(resolveSQSRules) }

// SQSRules are the parameters of a [Pull] that selects the delivery rules of Amazon SQS.
type SQSRules struct {
	// PerKey replaces [Pull.PerKey]. The messages of a key can be settled in any order.
	PerKey int
	// NamedAttempt means that the application has chosen the attempt. It can be repeated for five minutes, and each
	// repetition restarts the lease.
	NamedAttempt bool
}

// SetSQSRules selects the delivery rules of Amazon SQS. The option is not critical, so check
// [ResolveReply.SQSRules] first.
func (m *Pull) SetSQSRules(rules SQSRules) {
	var flags byte
	if rules.NamedAttempt {
		flags |= rulesNamedAttempt
	}
	perKey := uint64(min(max(rules.PerKey, 1), BatchItems))
	m.Options = m.Options.Set(pullSQSRules, codec.AppendUvarint([]byte{flags}, perKey))
}

// SQSRules returns what [Pull.SetSQSRules] has set. ok is false if the option is missing or malformed.
func (m *Pull) SQSRules() (rules SQSRules, ok bool) {
	value := m.Options.value(pullSQSRules)
	if len(value) == 0 {
		return SQSRules{}, false
	}
	r := codec.NewReader(value[1:])
	perKey := r.Length(BatchItems)
	if r.Done() != nil {
		return SQSRules{}, false
	}
	return SQSRules{PerKey: max(perKey, 1), NamedAttempt: value[0]&rulesNamedAttempt != 0}, true
}

// SetFirstReceived adds the time of the message's first lease under the SQS rules, in Unix milliseconds.
func (it *DeliverItem) SetFirstReceived(millis int64) {
	it.Options = it.Options.Set(itemFirstReceived, codec.AppendUvarint(nil, uint64(millis)))
}

// FirstReceived returns what [DeliverItem.SetFirstReceived] has added, or 0.
func (it *DeliverItem) FirstReceived() (millis int64) {
	value := it.Options.value(itemFirstReceived)
	if len(value) == 0 {
		return 0
	}
	r := codec.NewReader(value)
	millis = int64(r.Uvarint())
	if r.Done() != nil {
		return 0
	}
	return max(millis, 0)
}

// SetRetake asks to put the messages back under the lease if it has lost them. Only the mailbox's owner can do that.
func (m *Extend) SetRetake() { m.Options = m.Options.Set(extendRetake, nil) }

// Retake reports whether [Extend.SetRetake] was called.
func (m *Extend) Retake() bool { return m.Options.has(extendRetake) }

// SetDedupID makes the item a duplicate if its sender has stored a message with the same deduplication ID in the last
// five minutes. The item must not be keyed.
func (it *SendItem) SetDedupID(id [16]byte) {
	it.Options = it.Options.Set(OptionCritical|itemDedupID, id[:])
}

// DedupID returns the item's deduplication ID, if it has one. The caller must check that it has 16 bytes.
func (it *SendItem) DedupID() (id []byte, ok bool) {
	for _, o := range it.Options {
		if o.Tag == OptionCritical|itemDedupID {
			return o.Value, true
		}
	}
	return nil, false
}

// AddOriginal records the id of the message whose deduplication ID the item with a counter has repeated. It does
// nothing if the option is full.
func (m *SendReply) AddOriginal(counter uint64, id [16]byte) {
	value := append(codec.AppendUvarint(m.Options.value(replyOriginals), counter), id[:]...)
	if len(value) <= OptionBytes {
		m.Options = m.Options.Set(replyOriginals, value)
	}
}

// Original returns what [SendReply.AddOriginal] has recorded for a counter.
func (m *SendReply) Original(counter uint64) (id [16]byte, ok bool) {
	for r := codec.NewReader(m.Options.value(replyOriginals)); r.Len() > 0 && r.Err() == nil; {
		if of, id := r.Uvarint(), r.Array16(); of == counter && r.Err() == nil {
			return id, true
		}
	}
	return id, false
}
