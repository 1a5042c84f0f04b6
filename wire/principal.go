package wire

import "github.com/sealmq/sealmq/internal/codec"

// PrincipalList asks a node for a page of the principals that have a grant, a mailbox, a block, a certificate that the
// cluster keeps, or a connection to this node.
type PrincipalList struct {
	Only         string // a principal, or empty for all
	After        string // Next of the page before, empty for the first page
	Limit        uint32
	Certificates bool // the items are to have the certificates themselves
	Options      Options
}

// Type returns TypePrincipalList.
func (m *PrincipalList) Type() Type { return TypePrincipalList }

// Append appends the payload.
func (m *PrincipalList) Append(dst []byte) []byte {
	dst = codec.AppendUvarint(appendString(appendString(dst, m.Only), m.After), uint64(m.Limit))
	return appendOptions(appendSwitch(dst, m.Certificates), m.Options)
}

// Decode decodes a payload.
func (m *PrincipalList) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Only, m.After = readToken(&r, "only"), readToken(&r, "after")
	m.Limit, m.Certificates = readU32(&r, "limit", 1, PageItems), readSwitch(&r)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypePrincipalList)
}

// PrincipalListReply is a page of principals. A principal has an item for each of its certificates, or one item if it
// has none, and its items follow each other.
type PrincipalListReply struct {
	Complete bool // the cluster keeps the certificates that clients connect with
	Items    []PrincipalItem
	Next     string // value of After for the next page; empty if this is the last page
	Options  Options
}

// PrincipalItem is a principal with one of its certificates.
type PrincipalItem struct {
	Principal     string
	Grants        uint64 // that name it; those to a pattern do not count
	Granted       uint64 // grants that it has made
	Mailboxes     uint64 // that it owns
	BlockedMillis int64  // its certificates that were issued before are refused; 0 if it is not blocked

	IssuedMillis int64 // when the certificate was issued; 0 if the item has none
	Kept         Kept
	Connections  uint64 // to this node, with this certificate
	Certificate  []byte // DER, if it was asked for
	Options      Options
}

// Kept says why the cluster keeps a certificate. It is 0 for one that only a connection has.
type Kept uint8

// The reasons to keep a certificate.
const (
	KeptRenewal Kept = 1 // it waits for its holder
	KeptSeen    Kept = 2 // its holder has connected with it
	KeptRetired Kept = 3 // it is not to be renewed
)

// Type returns TypePrincipalListReply.
func (m *PrincipalListReply) Type() Type { return TypePrincipalListReply }

// Append appends the payload.
func (m *PrincipalListReply) Append(dst []byte) []byte {
	dst = codec.AppendUvarint(appendSwitch(dst, m.Complete), uint64(len(m.Items)))
	for i := range m.Items {
		item := &m.Items[i]
		dst = appendString(dst, item.Principal)
		for _, n := range [...]uint64{item.Grants, item.Granted, item.Mailboxes} {
			dst = codec.AppendUvarint(dst, n)
		}
		dst = codec.AppendU64(codec.AppendU64(dst, uint64(item.BlockedMillis)), uint64(item.IssuedMillis))
		dst = codec.AppendUvarint(append(dst, byte(item.Kept)), item.Connections)
		dst = appendOptions(codec.AppendBytes(dst, item.Certificate), item.Options)
	}
	return appendOptions(appendString(dst, m.Next), m.Options)
}

// Decode decodes a payload.
func (m *PrincipalListReply) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Complete = readSwitch(&r)
	m.Items = readList(&r, m.Items, PageItems, 2+3+8+8+4, func(r *codec.Reader, item *PrincipalItem) {
		item.Principal = readString(r, "principal", NameBytes, CheckPrincipal)
		item.Grants, item.Granted, item.Mailboxes = r.Uvarint(), r.Uvarint(), r.Uvarint()
		item.BlockedMillis, item.IssuedMillis = int64(r.U64()), int64(r.U64())
		item.Kept, item.Connections, item.Certificate = Kept(r.U8()), r.Uvarint(), r.Bytes(CertificateBytes)
		item.Options = readOptions(r, item.Options)
	})
	m.Next = readToken(&r, "next")
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypePrincipalListReply)
}
