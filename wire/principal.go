package wire

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/schema"
)

// PrincipalList requests a page of principals. A principal is listed if it has a grant, a mailbox, a block, a
// certificate stored in the cluster, or a connection to the replying node.
type PrincipalList struct {
	Only         string // list only this principal; empty for all
	After        string // Next from the previous page; empty for the first page
	Limit        uint32
	Certificates bool // include the encoded certificates in the items
	Options      Options
}

// PrincipalListReply is a page of principals. A principal has one item for each of its certificates, or a single item
// if it has none. The items of a principal are consecutive.
type PrincipalListReply struct {
	Complete bool // always true: the cluster records the certificates that clients connect with
	Items    []PrincipalItem
	Next     string // value of After for the next page; empty if this is the last page
	Options  Options
}

// PrincipalItem is a principal with one of its certificates.
type PrincipalItem struct {
	Principal     string
	Grants        uint64 // grants to exactly this principal; grants to patterns are not counted
	Granted       uint64 // grants that the principal has created
	Mailboxes     uint64 // mailboxes that the principal owns
	BlockedMillis int64  // certificates issued before this time are refused; 0 if the principal is not blocked

	IssuedMillis int64 // when the certificate was issued; 0 if the item has none
	Kept         Kept
	Connections  uint64 // connections to the replying node that use this certificate
	Certificate  []byte // in DER; empty unless it was requested
	Options      Options
}

// Kept is the reason why the cluster stores a certificate. It is 0 for a certificate that is known only from an open
// connection.
type Kept uint8

// The reasons for storing a certificate.
const (
	KeptRenewal Kept = 1 // a renewed certificate that its holder has yet to fetch
	KeptSeen    Kept = 2 // a client has connected with the certificate
	KeptRetired Kept = 3 // the certificate must not be renewed
)

// BlockAdd blocks a principal. Nodes then refuse all certificates that have been issued to it so far. The reply is a
// [BlockAddReply].
type BlockAdd struct {
	Subject string // a principal
	Options Options
}

// BlockAddReply is the reply to a [BlockAdd]. It is sent when all nodes have stopped serving the principal.
type BlockAddReply struct {
	BeforeMillis int64    // certificates issued before this time are refused
	Late         []string // nodes that have not applied the block yet; they serve no requests until they have
	Options      Options
}

// BlockRemove unblocks a principal. The reply is a [BlockRemoveReply].
type BlockRemove struct {
	Subject string
	Options Options
}

// BlockRemoveReply is the reply to a [BlockRemove].
type BlockRemoveReply struct {
	Late    []string // nodes that still refuse the principal
	Options Options
}

// BlockList requests a page of blocked principals, sorted by name.
type BlockList struct {
	After   string // Next from the previous page; empty for the first page
	Limit   uint32
	Options Options
}

// BlockListReply is a page of blocked principals.
type BlockListReply struct {
	Items   []Block
	Next    string // value of After for the next page; empty if this is the last page
	Options Options
}

// Block is one blocked principal.
type Block struct {
	Subject       string
	BeforeMillis  int64  // certificates issued before this time are refused
	Blocker       string // the principal that created the block
	CreatedMillis int64
	Options       Options
}

// RenewalALPN is the application protocol name for connections that upload and fetch renewed certificates. Nodes accept
// expired client certificates on these connections.
const RenewalALPN = "sealmq-renewal/1"

// CertificateBytes is the maximum size of a certificate that nodes store.
const CertificateBytes = schema.MaxCertificateBytes

// CertificatePut uploads a renewed certificate to the cluster, from which its holder can fetch it.
type CertificatePut struct {
	Certificate    []byte // DER
	ReplacedMillis int64  // when the replaced certificate was issued
	Options        Options
}

// putRetires is a critical option of a CertificatePut, without a value.
const putRetires = 1

// SetRetire changes the meaning of the request: it marks Certificate as retired, which means that it must not be
// renewed, and uploads no renewal.
func (m *CertificatePut) SetRetire() { m.Options = m.Options.Set(OptionCritical|putRetires, nil) }

// Retires reports whether SetRetire was called.
func (m *CertificatePut) Retires() bool {
	_, ok := m.Options.Get(putRetires)
	return ok
}

// CertificateGet requests the renewal of the certificate that the client presented in its TLS handshake.
type CertificateGet struct {
	Options Options
}

// CertificateGetReply is the reply to a [CertificateGet].
type CertificateGetReply struct {
	Certificate []byte // DER; empty if the cluster has none for the client's key
	Options     Options
}

// statusCertificate is the option of a node in a ClusterStatusReply that says when its certificate ends: u64, unix ms.
const statusCertificate = 2

// SetCertificateEnds sets the expiry time of the node's certificate. It is set only when renewal is due.
func (n *NodeStatus) SetCertificateEnds(unixMillis int64) {
	n.Options = n.Options.Set(statusCertificate, codec.AppendU64(nil, uint64(unixMillis)))
}

// CertificateEnds returns the expiry time of the node's certificate in Unix milliseconds, or 0 if renewal is not due
// yet.
func (n *NodeStatus) CertificateEnds() int64 {
	value, ok := n.Options.Get(statusCertificate)
	r := codec.NewReader(value)
	if at := int64(r.U64()); ok && r.Done() == nil {
		return at
	}
	return 0
}

// ExpiringCertificate describes the certificate that expires first among a set of client certificates that have not
// been renewed.
type ExpiringCertificate struct {
	Principal                string
	RenewMillis, UntilMillis int64  // when renewal is due, and when the certificate expires
	Due                      uint64 // number of certificates in the set whose renewal is due
}

// infoExpiring and infoExpiringTemporary are the options of a NodeInfo that have an ExpiringCertificate.
const infoExpiring, infoExpiringTemporary = 30, 31

func expiringOption(temporary bool) uint8 {
	if temporary {
		return infoExpiringTemporary
	}
	return infoExpiring
}

// SetExpiring adds the client certificate that expires first. If temporary is true, c covers the certificates that are
// valid for less than a year. Otherwise it covers all other certificates.
func (m *NodeInfo) SetExpiring(temporary bool, c ExpiringCertificate) {
	value := codec.AppendU64(appendString(nil, c.Principal), uint64(c.RenewMillis))
	value = codec.AppendUvarint(codec.AppendU64(value, uint64(c.UntilMillis)), c.Due)
	m.Options = m.Options.Set(expiringOption(temporary), value)
}

// Expiring returns the certificate that [NodeInfo.SetExpiring] added. ok is false if there is none.
func (m *NodeInfo) Expiring(temporary bool) (c ExpiringCertificate, ok bool) {
	value, ok := m.Options.Get(expiringOption(temporary))
	r := codec.NewReader(value)
	c = ExpiringCertificate{readToken(&r, "principal"), int64(r.U64()), int64(r.U64()), r.Uvarint()}
	return c, ok && r.Done() == nil
}
