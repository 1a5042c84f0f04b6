package wire

import "github.com/sealmq/sealmq/internal/codec"

// The options with which an owner learns the confirmed time of a mail group, by which it dates key records.
const (
	pingSlot    = 1  // u16
	pongHeld    = 2  // varint, milliseconds
	resolveHeld = 24 // varint, milliseconds
)

// SetSlot asks for the time of the mail group that has a slot, in place of the node's own.
func (m *Ping) SetSlot(slot uint16) { m.Options = m.Options.Set(pingSlot, codec.AppendU16(nil, slot)) }

// Slot returns the value of [Ping.SetSlot]. ok is false if there is none or it is malformed.
func (m *Ping) Slot() (slot uint16, ok bool) {
	r := codec.NewReader(m.Options.value(pingSlot))
	slot = r.U16()
	return slot, r.Done() == nil && slot < Slots
}

// SetHeldMillis reports how far TimeMillis is ahead of the confirmed time, because of a clock hold.
func (m *Pong) SetHeldMillis(millis int64) {
	m.Options = m.Options.setSome(pongHeld, encodeHeld(millis))
}

// HeldMillis returns the value of [Pong.SetHeldMillis], or 0.
func (m *Pong) HeldMillis() int64 { return decodeHeld(m.Options.value(pongHeld), m.TimeMillis) }

// SetHeldMillis reports how far TimeMillis is ahead of the confirmed time, because of a clock hold.
func (m *ResolveReply) SetHeldMillis(millis int64) {
	m.Options = m.Options.setSome(resolveHeld, encodeHeld(millis))
}

// HeldMillis returns the value of [ResolveReply.SetHeldMillis], or 0.
func (m *ResolveReply) HeldMillis() int64 {
	return decodeHeld(m.Options.value(resolveHeld), m.TimeMillis)
}

func encodeHeld(millis int64) []byte {
	if millis <= 0 {
		return nil
	}
	return codec.AppendUvarint(nil, uint64(millis))
}

func decodeHeld(value []byte, timeMillis int64) int64 {
	r := codec.NewReader(value)
	if millis := r.Uvarint(); r.Done() == nil && millis < uint64(max(timeMillis, 0)) {
		return int64(millis)
	}
	return 0
}
