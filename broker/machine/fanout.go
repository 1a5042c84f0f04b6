package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Fanout stores one message in each of many mailboxes. Each message's body record ends with Shared, which the entry
// contains only once. Otherwise the messages behave like those of any send, and count towards limits with their full
// length.
type Fanout struct {
	Shared []byte
	// Each send has one item, whose digest comes from [storage.JoinDigests]. [Outcome.Fanout] contains the results.
	Sends []Send

	sharedAt uint32 // where Shared is in the fields of a decoded command
}

// MaxFanout is the maximum number of sends in a [Fanout].
const MaxFanout = 1_000

// Append appends the command to an entry.
func (c *Fanout) Append(dst []byte) []byte {
	start := len(dst)
	dst = codec.AppendBytes(begin(dst, KindFanout), c.Shared)
	dst = codec.AppendUvarint(dst, uint64(len(c.Sends)))
	for i := range c.Sends {
		dst = c.Sends[i].Append(dst)
	}
	return frame(dst, start)
}

// decode reads the command. The offsets of the items' records count from the start of its fields.
func (c *Fanout) decode(r *codec.Reader, n *names) {
	whole := r.Len()
	c.Shared = r.Bytes(r.Len())
	c.sharedAt = uint32(whole - r.Len() - len(c.Shared))
	c.Sends = make([]Send, r.Count(MaxFanout, minItemBytes))
	if len(c.Shared) == 0 || len(c.Sends) == 0 {
		r.Fail(errRange)
	}
	items := make([]SendItem, len(c.Sends))
	for i := 0; i < len(c.Sends) && r.Err() == nil; i++ {
		one := codec.NewReader(r.Bytes(r.Len()))
		kind, _ := readHead(&one)
		if kind != KindSend && kind != KindSendWithRules {
			one.Fail(errUnsupported)
		}
		s := &c.Sends[i]
		fields := uint32(whole - r.Len() - one.Len())
		s.Items = items[i : i : i+1]
		s.withRules = kind == KindSendWithRules
		s.decode(&one, n)
		if len(s.Items) != 1 {
			one.Fail(errRange)
		}
		if err := one.Done(); err != nil {
			r.Fail(err)
			return
		}
		s.Items[0].Record.Offset += fields
	}
}

// sendFanout applies several sends whose messages share one body, each with an outcome of its own in o.Fanout. It
// refuses all of them if one needs a higher feature level.
func (m *Mail) sendFanout(c *Fanout, o *Outcome) {
	for i := range c.Sends {
		if !m.supportsSend(&c.Sends[i], o) {
			return
		}
	}
	shared := storage.Extent{Offset: m.offset + c.sharedAt, Length: uint32(len(c.Shared))}
	if m.wantOutcomes {
		o.Fanout = make([]Outcome, len(c.Sends))
	}
	before, one := m.sharers, new(Outcome)
	for i := 0; i < len(c.Sends) && m.err == nil; i++ {
		if m.wantOutcomes {
			one = &o.Fanout[i]
		}
		s := &c.Sends[i]
		s.shared = shared
		s.Items[0].Record.Length += shared.Length
		m.sendMessages(s, one)
	}
	if m.sharers != before {
		m.sharedStored += uint64(shared.Length)
	}
}

// countSharedBody counts the shared body of a new message.
func (mb *mailbox) countSharedBody(rows mailboxRows, body storage.Extent) {
	mb.counts.shared += uint64(body.Length)
	rows.group.Shared += uint64(body.Length)
	rows.sharers++
}

// uncountSharedBodies subtracts the shared bodies of removed messages from the totals of the mailbox and the group.
func (mb *mailbox) uncountSharedBodies(rows mailboxRows, done []storage.Address) {
	for i := range done {
		mb.counts.shared -= uint64(done[i].Shared.Length)
		rows.group.Shared -= uint64(done[i].Shared.Length)
	}
}

// SharedBytes contains a state machine's totals for shared bodies. The machine does not track when the last message of
// a shared body is deleted, so use [storage.Reader.SharedBytes] for the size of the live ones.
type SharedBytes struct {
	Named  uint64 // referenced by live messages; a body counts once per message
	Stored uint64 // stored since the machine was opened; a body counts once, live or not
}

// SharedBytes returns the group's totals for shared bodies.
func (m *Mail) SharedBytes() SharedBytes { return *m.sharedBytes.Load() }
