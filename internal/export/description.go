package export

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/wire"
)

// Description is what an export says about a mailbox before its messages. Each of the byte fields may be empty.
type Description struct {
	Info      wire.MailboxInfo
	RawRecord []byte
	SignedTTL []byte
	Keyring   []byte // sealed to the owner's identity
	Labels    []byte // signed, but not verified

	// A Reader adds these.
	Record  *envelope.KeyRecord // verified; nil if the mailbox has no keys
	Cluster string              // the id of the cluster that it was exported from, in hexadecimal
	Source  [16]byte            // identifies the run of sequence numbers that the messages belong to
}

// Ref returns the reference by which requests address the mailbox.
func (m *Description) Ref() wire.MailboxRef {
	return wire.MailboxRef{Slot: wire.SlotOf(m.Info.Name), ID: m.Info.ID}
}

// BelongedToOtherKey reports whether the mailbox belonged to another key of an identity's name when it was exported.
func (m *Description) BelongedToOtherKey(id *envelope.Identity) bool {
	return m.Record != nil && m.Record.Owner().Subject == id.Name() && m.Record.Owner().Key != id.PublicKey()
}

// parseDescription is the reverse of [Mailbox], and verifies the key record. origin is the result of [Origin].
func parseDescription(origin, payload []byte) (m *Description, err error) {
	r := codec.NewReader(bytes.Clone(payload))
	info := r.Bytes(r.Len())
	m = &Description{RawRecord: r.Bytes(r.Len()), SignedTTL: r.Bytes(wire.NameBytes), Keyring: r.Bytes(r.Len())}
	if r.Len() > 0 {
		m.Labels = r.Bytes(wire.LabelsBytes)
	}
	if err := r.Done(); err != nil {
		return nil, err
	}
	if err := m.Info.Decode(info); err != nil {
		return nil, err
	}
	m.Cluster = hex.EncodeToString(origin[:16])
	created := codec.AppendU64(nil, uint64(m.Info.CreatedMillis))
	sum := sha256.Sum256(codec.PAE("sealmq/export-source/v1", origin, created))
	m.Source = [16]byte(sum[:])
	if len(m.RawRecord) == 0 {
		return m, nil
	}
	if m.Record, err = envelope.ParseKeyRecord(m.RawRecord); err != nil {
		return nil, err
	}
	if m.Record.MailboxID != m.Info.ID {
		return nil, envelope.ErrWrongMailbox
	}
	return m, m.Record.Verify(m.Record.NotAfter, m.Info.Name) // an export may be years old
}
