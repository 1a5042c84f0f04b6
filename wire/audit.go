package wire

import "github.com/sealmq/sealmq/internal/codec"

// auditEventBytes bounds an event of the audit log.
const auditEventBytes = 4096

// AuditList asks for a page of the audit log: the first events that are both after a number and from a time on.
type AuditList struct {
	After       uint64
	SinceMillis int64
	Limit       uint32
	Options     Options
}

// Type returns TypeAuditList.
func (m *AuditList) Type() Type { return TypeAuditList }

// Append appends the payload.
func (m *AuditList) Append(dst []byte) []byte {
	dst = codec.AppendU64(codec.AppendUvarint(dst, m.After), uint64(m.SinceMillis))
	return appendOptions(codec.AppendUvarint(dst, uint64(m.Limit)), m.Options)
}

// Decode decodes a payload.
func (m *AuditList) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.After, m.SinceMillis, m.Limit = r.Uvarint(), int64(r.U64()), readU32(&r, "limit", 1, PageItems)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeAuditList)
}

// AuditListReply is a page of the audit log, which as a whole has the events after Dropped, up to Last.
type AuditListReply struct {
	Dropped, Last uint64
	Hash          [32]byte // of the event Last
	Events        [][]byte // as they were hashed
	Options       Options
}

// Type returns TypeAuditListReply.
func (m *AuditListReply) Type() Type { return TypeAuditListReply }

// Append appends the payload.
func (m *AuditListReply) Append(dst []byte) []byte {
	dst = append(codec.AppendUvarint(codec.AppendUvarint(dst, m.Dropped), m.Last), m.Hash[:]...)
	dst = codec.AppendUvarint(dst, uint64(len(m.Events)))
	for _, event := range m.Events {
		dst = codec.AppendBytes(dst, event)
	}
	return appendOptions(dst, m.Options)
}

// Decode decodes a payload.
func (m *AuditListReply) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Dropped, m.Last, m.Hash = r.Uvarint(), r.Uvarint(), r.Array32()
	m.Events = readList(&r, m.Events, PageItems, 1, func(r *codec.Reader, e *[]byte) { *e = r.Bytes(auditEventBytes) })
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeAuditListReply)
}
