package wire

import (
	"strings"
	"unicode"

	"github.com/sealmq/sealmq/internal/codec"
)

const (
	// ClientLabelBytes limits each text that a node keeps of what a client says about itself.
	ClientLabelBytes = 128
	// ConnectionItems limits the items of a [ConnectionListReply].
	ConnectionItems = 8192
	// ConnectionSources limits the mailboxes and patterns that are named for one connection.
	ConnectionSources = 4
)

// CleanClientLabel turns what a client says about itself into one printable line of at most [ClientLabelBytes].
func CleanClientLabel(text string) string {
	text = strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '?'
	}, strings.ToValidUTF8(text, "?"))
	return strings.Clone(strings.ToValidUTF8(text[:min(len(text), ClientLabelBytes)], ""))
}

// helloInstance is the option of a Hello that says where the client runs: text.
const helloInstance = 8

// SetInstance tells the node where the client runs, such as the name of its host.
func (m *Hello) SetInstance(instance string) {
	m.Options = m.Options.setSome(helloInstance, []byte(CleanClientLabel(instance)))
}

// Instance returns the value of [Hello.SetInstance], or "". The result is safe to print.
func (m *Hello) Instance() string { return CleanClientLabel(string(m.Options.value(helloInstance))) }

// ConnectionList asks a node for a page of its client connections, sorted by id. The reply is a [ConnectionListReply].
type ConnectionList struct {
	Only string // a principal; empty for all that the caller may see
	// Mailbox, if set, selects the connections that receive from this mailbox or hold its leases. The node must lead
	// the mailbox's group, and the counts cover only this mailbox.
	Mailbox string
	After   uint64 // Next from the previous page; 0 for the first page
	Options Options
}

// ConnectionListReply is a page of connections.
type ConnectionListReply struct {
	Node    string
	OwnOnly bool // the caller may not see the connections of other principals
	Items   []ConnectionItem
	Next    uint64 // value of After for the next page; 0 if this is the last page
	Options Options
}

// ConnectionItem is one connection. If the caller may see it only as a receiver of a mailbox, it has nothing but the
// principal and the counts.
type ConnectionItem struct {
	ID               uint64
	Principal        string
	Address          string // the IP address and port that the node sees
	Client, Instance string // as the client has stated them
	AgeMillis        uint64
	Subscriptions    uint64   // including waiting pulls
	Leases           uint64   // number of leased messages
	Sources          []string // the first mailboxes and patterns from which it receives, in alphabetical order
	Options          Options
}

// ReceiverState says why a receiver of a mailbox gets fewer messages than others.
type ReceiverState struct {
	Failures  uint64 // since its last acknowledgement; 0 if none was recent
	Silent    bool   // it has not answered the node's ping
	Isolating bool   // it is handling a suspected poison message alone
	// HasSuspect means that it holds a suspected poison message, which it handles alone when its other jobs have ended.
	HasSuspect bool
	// Spared means that its rejects of late tries do not count as failures, because a healthier worker subscribes.
	Spared bool
	// HoldingMillis is how long ago a worker that holds messages has got the last of them. Its jobs are at least that
	// old. It is 0 for a receiver that is no worker.
	HoldingMillis uint64
}

// The options of a ConnectionItem.
const (
	connectionReceiver = 1 // a u8 with the flags below, and a u64 for Failures
	connectionHolding  = 2 // a varint
)

const (
	receiverSilent = 1 << iota
	receiverIsolating
	receiverHasSuspect
	receiverSpared
)

// SetReceiverState adds the state of a receiver, unless it is the zero value.
func (m *ConnectionItem) SetReceiverState(s ReceiverState) {
	var flags byte
	for bit, isSet := range [...]bool{s.Silent, s.Isolating, s.HasSuspect, s.Spared} {
		if isSet {
			flags |= 1 << bit
		}
	}
	if flags != 0 || s.Failures != 0 {
		m.Options = m.Options.Set(connectionReceiver, codec.AppendU64([]byte{flags}, s.Failures))
	}
	if s.HoldingMillis != 0 {
		m.Options = m.Options.Set(connectionHolding, codec.AppendUvarint(nil, s.HoldingMillis))
	}
}

// ReceiverState returns the value of [ConnectionItem.SetReceiverState], without the parts that are malformed.
func (m *ConnectionItem) ReceiverState() (s ReceiverState) {
	var flags byte
	var failures, holding uint64
	if readOption(m.Options, connectionReceiver, func(r *codec.Reader) { flags, failures = r.U8(), r.U64() }) {
		s = ReceiverState{
			Failures: failures, Silent: flags&receiverSilent != 0, Isolating: flags&receiverIsolating != 0,
			HasSuspect: flags&receiverHasSuspect != 0, Spared: flags&receiverSpared != 0,
		}
	}
	if readOption(m.Options, connectionHolding, func(r *codec.Reader) { holding = r.Uvarint() }) {
		s.HoldingMillis = holding
	}
	return s
}

// ConnectionClose makes a node close one of its client connections. The reply is [Done].
type ConnectionClose struct {
	ID      uint64
	Options Options
}

// LastAck is what the leader of a group knows about the last acknowledgement in a mailbox.
type LastAck struct {
	Seen bool
	// Millis is the time of the acknowledgement. If none was seen, there has been none since that time.
	Millis int64
}

// conditionLastAck is an option of a MailboxCondition: a u8 for Seen, and an i64.
const conditionLastAck = 20

// SetLastAck adds the last acknowledgement.
func (m *MailboxCondition) SetLastAck(a LastAck) {
	value := []byte{0}
	if a.Seen {
		value[0] = 1
	}
	m.Options = m.Options.Set(conditionLastAck, codec.AppendU64(value, uint64(a.Millis)))
}

// LastAck returns the value of [MailboxCondition.SetLastAck]. ok is false if there is none or it is malformed.
func (m *MailboxCondition) LastAck() (a LastAck, ok bool) {
	ok = readOption(m.Options, conditionLastAck, func(r *codec.Reader) { a = LastAck{r.U8() == 1, int64(r.U64())} })
	return a, ok
}

// These options of a MailboxCondition are texts that describe the connection of the last acknowledgement.
const conditionLastInstance, conditionLastAddress = 21, 22

// SetLastReceiver adds where the last acknowledgement came from.
func (m *MailboxCondition) SetLastReceiver(instance, address string) {
	m.Options = m.Options.setSome(conditionLastInstance, []byte(instance))
	m.Options = m.Options.setSome(conditionLastAddress, []byte(address))
}

// LastReceiver returns the values of [MailboxCondition.SetLastReceiver], or "". They are safe to print.
func (m *MailboxCondition) LastReceiver() (instance, address string) {
	read := func(option uint8) string { return CleanClientLabel(string(m.Options.value(option))) }
	return read(conditionLastInstance), read(conditionLastAddress)
}
