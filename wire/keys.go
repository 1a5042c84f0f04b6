package wire

import "github.com/sealmq/sealmq/internal/codec"

// KeyStatus asks a node how its own keys at rest stand.
type KeyStatus struct{ Options Options }

// Type returns TypeKeyStatus.
func (m *KeyStatus) Type() Type { return TypeKeyStatus }

// Append appends the payload.
func (m *KeyStatus) Append(dst []byte) []byte { return appendOptions(dst, m.Options) }

// Decode decodes a payload.
func (m *KeyStatus) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeKeyStatus)
}

// KeyRotate gives a node new data keys or, with Root, makes it go over to the root key that its configuration names.
type KeyRotate struct {
	Root    bool
	Options Options
}

// Type returns TypeKeyRotate.
func (m *KeyRotate) Type() Type { return TypeKeyRotate }

// Append appends the payload.
func (m *KeyRotate) Append(dst []byte) []byte {
	return appendOptions(appendSwitch(dst, m.Root), m.Options)
}

// Decode decodes a payload.
func (m *KeyRotate) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Root = readSwitch(&r)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeKeyRotate)
}

// KeyStatusReply answers a [KeyStatus] or a [KeyRotate].
type KeyStatusReply struct {
	Root          string // the id of the root key
	OldRoot       bool   // the configuration names that as old_root_key
	RotatedMillis int64  // when the active data keys were made
	// OldKeys are data keys that are not retired yet. OldFiles with OldBytes still need them.
	OldKeys, OldFiles, OldBytes uint64
	Obstacle                    string // why there is no progress, if that is known
	Options                     Options
}

// Type returns TypeKeyStatusReply.
func (m *KeyStatusReply) Type() Type { return TypeKeyStatusReply }

// Append appends the payload.
func (m *KeyStatusReply) Append(dst []byte) []byte {
	dst = codec.AppendU64(appendSwitch(appendString(dst, m.Root), m.OldRoot), uint64(m.RotatedMillis))
	dst = codec.AppendUvarint(codec.AppendUvarint(codec.AppendUvarint(dst, m.OldKeys), m.OldFiles), m.OldBytes)
	return appendOptions(appendString(dst, m.Obstacle), m.Options)
}

// Decode decodes a payload.
func (m *KeyStatusReply) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Root, m.OldRoot, m.RotatedMillis = readToken(&r, "root"), readSwitch(&r), int64(r.U64())
	m.OldKeys, m.OldFiles, m.OldBytes = r.Uvarint(), r.Uvarint(), r.Uvarint()
	m.Obstacle = readText(&r, "obstacle")
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeKeyStatusReply)
}

func appendSwitch(dst []byte, on bool) []byte {
	if on {
		return append(dst, 1)
	}
	return append(dst, 0)
}

func readSwitch(r *codec.Reader) bool { return readFlags(r, 1) == 1 }
