package wire

import (
	"cmp"
	"slices"

	"github.com/sealmq/sealmq/internal/codec"
)

// Troubles is a set of conditions that make a mailbox unhealthy. The bit and name of a condition never change.
type Troubles uint16

// The conditions. The first three are causes of TroubleTooOld, and are only set together with it.
const (
	TroubleNoReceiver  Troubles = 1 << iota // no receiver is requesting messages
	TroubleNoProgress                       // receivers are not acknowledging messages
	TroubleNoKey                            // no receiver has the key for some of the ready messages
	TroubleTooOld                           // a message has waited for longer than SettingTargetAge
	TroubleFull                             // the mailbox has reached a limit and refuses messages
	TroubleDeadGrowing                      // a message was dead-lettered within the last hour
	// TroubleHandedBack is only set together with TroubleTooOld. It means that receivers delay an old message without
	// counting a failure, because they cannot open it or because their handler asks to retry later.
	TroubleHandedBack
	// TroubleHeldKey means that messages wait for a dead letter with the same ordering key, or for a requeued one that
	// receivers refuse as expired.
	TroubleHeldKey
	// TroubleKeysEnding means that the owner's keys expire within ten days, have expired, or are dated in the future.
	// Sends need valid keys. An empty mailbox can have this condition too.
	TroubleKeysEnding
	// TroubleOrderGap means that the cluster has left a gap in an ordering key within the last hour; see [Gaps].
	TroubleOrderGap
	// TroubleUnsigned means that the owner lacks a valid signed name or title, although services enforce signed names
	// or the mailbox matches a topic. It is also set if the organisation has signed another key for the owner.
	TroubleUnsigned
	// TroubleSignatureEnding means that the mailbox will get TroubleUnsigned soon, unless a statement is renewed.
	TroubleSignatureEnding
	// TroubleNoKeyRecord means that the owner has published no keys within an hour of creating the mailbox.
	TroubleNoKeyRecord
	// TroublePaused means that sending is paused.
	TroublePaused
	// TroubleFailing means that deliveries have been failing for over a minute, and none was acknowledged in that time.
	TroubleFailing
	// TroubleRateTooLow means that messages may expire before [SettingDeliveryRate] lets them be delivered.
	TroubleRateTooLow

	// KnownTroubles contains all conditions that this version defines.
	KnownTroubles Troubles = 1<<iota - 1
	// SendTroubles contains the conditions that stop sends, or will soon. An empty mailbox can have them too.
	SendTroubles = TroubleFull | TroubleKeysEnding | TroubleUnsigned | TroubleSignatureEnding | TroubleNoKeyRecord |
		TroublePaused
)

// troubleNames has a name for each bit, so a further condition needs an option.
var troubleNames = [16]string{
	"no_receiver", "no_progress", "no_key", "too_old", "full", "dead_growing", "handed_back", "held_key",
	"keys_ending", "order_gap", "unsigned", "signature_ending", "no_key_record", "paused", "failing", "rate_too_low",
}

// Names returns the names of the conditions, lowest bit first.
func (t Troubles) Names() (names []string) {
	for bit, name := range troubleNames {
		if t&(1<<bit) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// MailboxExplain requests a diagnosis of why a mailbox's messages are waiting. Send it to the leader of the mailbox's
// group. The reply is a [MailboxCondition].
type MailboxExplain struct {
	Name    string
	Options Options
}

// explainForSender is an option of a MailboxExplain, without a value.
const explainForSender = 1

// SetForSender asks only for the [SendTroubles], for which the send permission is enough. [TroubleFull] then also
// stands for a full disk.
func (m *MailboxExplain) SetForSender() { m.Options = m.Options.Set(explainForSender, nil) }

// ForSender reports whether [MailboxExplain.SetForSender] was called.
func (m *MailboxExplain) ForSender() bool { return m.Options.has(explainForSender) }

// MailboxCondition describes the state of a mailbox's messages and receivers.
type MailboxCondition struct {
	Name                                string
	Troubles                            Troubles
	Ready, Leased, Delayed, Dead, Bytes uint64

	Receivers   uint64 // number of waiting pulls and subscriptions
	Keyless     uint64 // ready messages for which no waiting receiver has the key; 0 if there are no receivers
	QuietMillis uint64 // time since the last ack, or a lower bound if the leader has not seen that
	DueMillis   uint64 // time until the next delayed message is due, if known

	// Seq is the sequence number of the message that has waited longest, or 0. The other three fields describe that
	// message. Dead letters and messages that were sent with a delay and are not due yet do not count as waiting.
	Seq, WaitedMillis, Attempts, Failures uint64
	// HeldMillis is the remaining duration of that message's lease, or 0 if the message is not leased.
	HeldMillis uint64
	Holder     string // the principal that holds the lease, if known
	Options    Options
}

// conditionHandedBack is the option of a MailboxCondition that names a message which was handed back: three varints.
const conditionHandedBack = 4

// SetHandedBack records the longest-waiting message that a receiver has delayed without counting a failure.
func (m *MailboxCondition) SetHandedBack(seq, waitedMillis, attempts uint64) {
	value := codec.AppendUvarint(codec.AppendUvarint(codec.AppendUvarint(nil, seq), waitedMillis), attempts)
	m.Options = m.Options.Set(conditionHandedBack, value)
}

// HandedBack returns the values that [MailboxCondition.SetHandedBack] added. seq is 0 if there is no such message.
func (m *MailboxCondition) HandedBack() (seq, waitedMillis, attempts uint64) {
	value, _ := m.Options.Get(conditionHandedBack)
	r := codec.NewReader(value)
	if seq, waitedMillis, attempts = r.Uvarint(), r.Uvarint(), r.Uvarint(); r.Done() != nil {
		return 0, 0, 0
	}
	return seq, waitedMillis, attempts
}

// conditionWholeRate is an option of a MailboxCondition, without a value.
const conditionWholeRate = 23

// SetUsesWholeRate records that receivers take messages as fast as [SettingDeliveryRate] allows.
func (m *MailboxCondition) SetUsesWholeRate() { m.Options = m.Options.Set(conditionWholeRate, nil) }

// UsesWholeRate reports whether [MailboxCondition.SetUsesWholeRate] was called.
func (m *MailboxCondition) UsesWholeRate() bool { return m.Options.has(conditionWholeRate) }

// infoRateTooLow is an option of a MailboxInfo, without a value.
const infoRateTooLow = 41

// SetRateTooLow records that the mailbox has [TroubleRateTooLow].
func (m *MailboxInfo) SetRateTooLow() { m.Options = m.Options.Set(infoRateTooLow, nil) }

// RateTooLow reports whether [MailboxInfo.SetRateTooLow] was called.
func (m *MailboxInfo) RateTooLow() bool { return m.Options.has(infoRateTooLow) }

// Order is the sort order of a [MailboxSurvey].
type Order uint8

// The sort orders. OrderName is ascending, and the others are descending.
const (
	OrderName Order = iota
	OrderReady
	OrderBytes
	OrderAge
	OrderDead
)

func (o Order) value(m *MailboxCondition) uint64 {
	switch o {
	case OrderReady:
		return m.Ready
	case OrderBytes:
		return m.Bytes
	case OrderAge:
		return m.WaitedMillis
	case OrderDead:
		return m.Dead
	}
	return 0
}

// First sorts all in place and returns at most its first n items.
func (o Order) First(all []MailboxCondition, n int) []MailboxCondition {
	slices.SortFunc(all, func(a, b MailboxCondition) int {
		return cmp.Or(cmp.Compare(o.value(&b), o.value(&a)), cmp.Compare(a.Name, b.Name))
	})
	return all[:min(n, len(all))]
}

// MailboxSurvey makes a group's leader scan one part of the group's mailboxes. The [MailboxSurveyReply] lists the first
// Limit matching mailboxes, sorted by By. It has empty mailboxes only if they have one of the Troubles.
type MailboxSurvey struct {
	Group    uint16
	From     uint64 // start of the part: 0, or Rest from the previous reply
	Prefix   string
	After    string   // only names after this one
	Troubles Troubles // only mailboxes with at least one of these conditions; 0 for all
	By       Order
	Limit    uint32
	Options  Options
}

// MailboxSurveyReply is the reply to a [MailboxSurvey].
type MailboxSurveyReply struct {
	Items   []MailboxCondition
	Found   uint64   // number of matching mailboxes in the part, regardless of the limit
	Counts  []uint64 // number of matching mailboxes with each condition, indexed by its bit in Troubles
	Rest    uint64   // value of From for the next part; 0 if this is the last part
	Options Options
}

// Count adds a mailbox with the conditions t to Found and Counts.
func (m *MailboxSurveyReply) Count(t Troubles) {
	m.Found++
	for bit := 0; t>>bit != 0; bit++ {
		if bit == len(m.Counts) {
			m.Counts = append(m.Counts, 0)
		}
		m.Counts[bit] += uint64(t >> bit & 1)
	}
}

// ServiceCount is a number of services, with the name of the first one.
type ServiceCount struct {
	Count uint64
	First string
}

// SenderNames counts the services whose messages receivers refuse for lack of a signed name, and those whose signed
// names expire soon.
type SenderNames struct{ Unsigned, Ending ServiceCount }

// nodeSenderNames is an option of a NodeInfo: a varint and a bytes8 for each count.
const nodeSenderNames = 44

// SetSenderNames adds the counts of services.
func (m *NodeInfo) SetSenderNames(n SenderNames) {
	var value []byte
	for _, c := range []ServiceCount{n.Unsigned, n.Ending} {
		value = codec.AppendBytes8(codec.AppendUvarint(value, c.Count), []byte(c.First))
	}
	m.Options = m.Options.Set(nodeSenderNames, value)
}

// SenderNames returns the value of [NodeInfo.SetSenderNames], or zero if there is none or it is malformed.
func (m *NodeInfo) SenderNames() (n SenderNames) {
	r := codec.NewReader(m.Options.value(nodeSenderNames))
	for _, c := range []*ServiceCount{&n.Unsigned, &n.Ending} {
		*c = ServiceCount{r.Uvarint(), string(r.Bytes8())}
		if r.Err() != nil || c.Count > 0 && CheckPrincipal(c.First) != nil {
			return SenderNames{}
		}
	}
	return n
}
