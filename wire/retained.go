package wire

import (
	"encoding/binary"

	"github.com/sealmq/sealmq/internal/codec"
)

const (
	// infoRetained is the option of a MailboxInfo for [MailboxInfo.Retained].
	infoRetained = 20
	// peekRetained is the empty option of a Peek for [Peek.WantsRetained].
	peekRetained = 1
	// itemsAcked is the option of a PeekReply or an Import that has a u32 for each item; see [PeekReply.Acked]. It is
	// critical, because a program that ignored it would deliver acknowledged messages again.
	itemsAcked = 10
)

// SetRetained sets the values that [MailboxInfo.Retained] returns.
func (m *MailboxInfo) SetRetained(messages, bytes uint64) {
	if messages > 0 {
		m.Options = m.Options.Set(infoRetained, codec.AppendUvarint(codec.AppendUvarint(nil, messages), bytes))
	}
}

// Retained returns the number and the total size of the acknowledged messages that the mailbox retains. Bytes and
// Waiting include them.
func (m *MailboxInfo) Retained() (messages, bytes uint64) {
	value, _ := m.Options.Get(infoRetained)
	r := codec.NewReader(value)
	if messages, bytes = r.Uvarint(), r.Uvarint(); r.Done() != nil {
		return 0, 0
	}
	return messages, bytes
}

// WantRetained makes [Peek.WantsRetained] true.
func (m *Peek) WantRetained() { m.Options = m.Options.Set(peekRetained, nil) }

// WantsRetained reports whether the reply may contain retained messages, which [PeekReply.Acked] identifies.
func (m *Peek) WantsRetained() bool {
	_, ok := m.Options.Get(peekRetained)
	return ok
}

// SetAcked sets what [PeekReply.Acked] returns. Items must be complete.
func (m *PeekReply) SetAcked(minutes map[uint64]uint32) { m.Options.setAcked(m.Items, minutes) }

// Acked returns when each retained message among Items was acknowledged, in Unix minutes and by sequence number.
func (m *PeekReply) Acked() map[uint64]uint32 { return m.Options.acked(m.Items) }

// SetAcked is like [PeekReply.SetAcked].
func (m *Import) SetAcked(minutes map[uint64]uint32) { m.Options.setAcked(m.Items, minutes) }

// Acked is like [PeekReply.Acked].
func (m *Import) Acked() map[uint64]uint32 { return m.Options.acked(m.Items) }

func (m *PeekReply) checkAcked(r *codec.Reader) { m.Options.checkAcked(r, len(m.Items)) }
func (m *Import) checkAcked(r *codec.Reader)    { m.Options.checkAcked(r, len(m.Items)) }

// ackedOption returns the option itemsAcked. Only its critical form counts, because the other one is valid with any
// value.
func (o Options) ackedOption() (value []byte, ok bool) {
	for i := range o {
		if o[i].Tag == itemsAcked|OptionCritical {
			return o[i].Value, true
		}
	}
	return nil, false
}

func (o Options) checkAcked(r *codec.Reader, items int) {
	if value, ok := o.ackedOption(); ok && len(value) != 4*items {
		r.Fail(&FieldError{"options", ErrForm})
	}
}

func (o *Options) setAcked(items []StoredItem, minutes map[uint64]uint32) {
	var value []byte
	for i := range items {
		if acked := minutes[items[i].Seq]; acked != 0 {
			if value == nil {
				value = make([]byte, 4*len(items))
			}
			binary.BigEndian.PutUint32(value[4*i:], acked)
		}
	}
	*o = o.setSome(itemsAcked|OptionCritical, value)
}

func (o Options) acked(items []StoredItem) map[uint64]uint32 {
	value, _ := o.ackedOption()
	if len(value) == 0 {
		return nil
	}
	minutes := map[uint64]uint32{}
	for i := range min(len(items), len(value)/4) {
		if acked := binary.BigEndian.Uint32(value[4*i:]); acked != 0 {
			minutes[items[i].Seq] = acked
		}
	}
	return minutes
}

// RetainedDiscard deletes retained messages that are sealed to one key epoch, whose key the owner has lost. Only the
// owner may send it. The reply is a [RetainedDiscardReply].
type RetainedDiscard struct {
	Mailbox MailboxRef
	Epoch   uint32
	After   uint64 // Next from the previous reply; 0 for the first request
	Options Options
}

// RetainedDiscardReply reports the progress of a [RetainedDiscard].
type RetainedDiscardReply struct {
	Removed uint32
	Next    uint64 // the value of After for the next request; 0 if no messages are left to examine
	Options Options
}
