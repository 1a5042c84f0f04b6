package renewal

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/roundtrip"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/wire"
)

// clusterLink is a connection to a cluster that is authenticated with the CAs' keys. It uploads renewed certificates,
// which their holders then fetch, and lists those that the cluster keeps. Only the leader of the control group takes
// uploads, so it tries the nodes in turn.
//
// It cannot be a [client.Client], because it must accept nodes whose certificates have expired.
type clusterLink struct {
	signer *pki.Credentials
	nodes  map[string][]string // addresses by node, or under anyNode
	listed bool                // nodes are those that the cluster has named, not those of the context

	node   string // that conn leads to
	conn   *tls.Conn
	frames *wire.FrameReader
}

// anyNode is the name of the address that stands for the whole cluster.
const anyNode = "any node"

// newClusterLink returns a link to the nodes of a context. It does not connect yet.
func newClusterLink(signer *pki.Credentials, c *client.Context) *clusterLink {
	h := &clusterLink{signer: signer, nodes: map[string][]string{}}
	for node, address := range c.Nodes {
		h.nodes[node] = []string{address}
	}
	if c.Address != "" {
		h.nodes[anyNode] = []string{c.Address}
	}
	return h
}

// refreshNodes replaces the nodes of the context with the present ones, if a node names them. The context may be older
// than some nodes, and any node may lead the control group.
func (h *clusterLink) refreshNodes(ctx context.Context) {
	for _, node := range slices.Sorted(maps.Keys(h.nodes)) {
		if h.listed {
			return
		}
		var reply wire.SlotMapReply
		refused, err := h.callNode(ctx, node, &wire.SlotMap{}, &reply)
		if err != nil {
			h.close()
		} else if refused == nil && len(reply.Nodes) > 0 {
			h.setNodes(&reply)
		}
	}
}

// awaitNodes is like refreshNodes, but fails unless a node names the present ones before ctx ends.
func (h *clusterLink) awaitNodes(ctx context.Context) error {
	var reply wire.SlotMapReply
	if err := h.call(ctx, &wire.SlotMap{}, &reply); err != nil {
		return err
	}
	h.setNodes(&reply)
	return nil
}

// setNodes replaces the known nodes with those in a reply. A node's known addresses stay ahead of the reported one.
func (h *clusterLink) setNodes(reply *wire.SlotMapReply) {
	present := map[string][]string{}
	for _, n := range reply.Nodes {
		present[n.Node] = slices.Compact(append(h.nodes[n.Node], n.Address))
	}
	h.nodes, h.listed = present, true
}

// handOverTimeout limits the handshake with a node, and each request.
const handOverTimeout = 5 * time.Second

// errAway means that no node took a certificate in time.
var errUnreachable = errors.New("the cluster is unreachable")

// errOldCluster refuses a cluster that knows only some of its clients' certificates, or not which of them hold their
// renewals. Such a cluster might also hand an operator's renewal to whoever has an expired certificate.
var errOldCluster = &ca.Error{
	Kind: ca.Denied, Code: wire.CodeUnsupported,
	Message: "the cluster's upgrade is not finished: upgrade all nodes, or renew with the version that they run",
}

// errBlocked means that the holder of a certificate was blocked since it was issued.
var errBlocked = errors.New("blocked")

// uploadCertificate gives the cluster a renewal. replaced is when the certificate that it replaces was issued.
func (h *clusterLink) uploadCertificate(ctx context.Context, c *ca.Certificate, replaced time.Time) error {
	return h.call(ctx, &wire.CertificatePut{Certificate: c.DER(), ReplacedMillis: replaced.UnixMilli()}, &wire.Done{})
}

// retireCertificate tells the cluster that a certificate that it keeps is not to be renewed.
func (h *clusterLink) retireCertificate(ctx context.Context, c *pki.Certificate) error {
	m := &wire.CertificatePut{Certificate: c.DER()}
	m.SetRetire()
	return h.call(ctx, m, &wire.Done{})
}

// principalsMost is more items than the list of an honest node has.
const maxPrincipals = 1 << 19

// listPrincipals returns all pages of the cluster's principals as one, with their certificates.
func (h *clusterLink) listPrincipals(ctx context.Context) (*wire.PrincipalListReply, error) {
	all, size := &wire.PrincipalListReply{}, 0
	for m := (wire.PrincipalList{Limit: wire.PageItems, Certificates: true}); ; {
		var page wire.PrincipalListReply
		if err := h.call(ctx, &m, &page); err != nil {
			return nil, err
		}
		if !page.Complete || !page.TracksRenewals() {
			return nil, errOldCluster
		}
		for _, item := range page.Items {
			size += len(item.Certificate)
			held := item.Held()
			item.Certificate, item.Options = bytes.Clone(item.Certificate), nil
			if held {
				item.SetHeld()
			}
			all.Items = append(all.Items, item)
		}
		if page.Next == "" {
			return all, nil
		}
		if page.Next <= m.After || len(page.Items) == 0 || len(all.Items) > maxPrincipals || size > 128<<20 {
			return nil, fmt.Errorf("node %s returned an invalid or oversized list of principals", h.node)
		}
		m.After = page.Next
	}
}

// maxStatementBytes is more than the list of an honest node has.
const maxStatementBytes = 256 << 20

// listStatements returns the encoded statements that the cluster stores, unverified. timeout limits each page.
func (h *clusterLink) listStatements(ctx context.Context, timeout time.Duration) (all [][]byte, _ error) {
	for m, size := new(wire.StatementList), 0; ; {
		var page wire.StatementListReply
		ctx, cancel := context.WithTimeout(ctx, timeout)
		err := h.call(ctx, m, &page)
		cancel()
		if err != nil {
			return nil, err
		}
		for _, b := range page.Statements {
			all, size = append(all, bytes.Clone(b)), size+len(b)+64 // An empty one takes memory too.
		}
		if len(page.Next) == 0 {
			return all, nil
		}
		if bytes.Compare(page.Next, m.After) <= 0 || len(page.Statements) == 0 || size > maxStatementBytes {
			return nil, fmt.Errorf("node %s returned an invalid or oversized list of statements", h.node)
		}
		m.After = bytes.Clone(page.Next)
	}
}

// call sends a request and decodes its reply. It tries the nodes in turn until one accepts it, one refuses it for good,
// or ctx ends.
func (h *clusterLink) call(ctx context.Context, m, reply wire.Message) error {
	for {
		var failed error
		h.refreshNodes(ctx)
		nodes := slices.Sorted(maps.Keys(h.nodes))
		if i := slices.Index(nodes, h.node); i > 0 {
			nodes[0], nodes[i] = nodes[i], nodes[0]
		}
		for _, node := range nodes {
			refused, err := h.callNode(ctx, node, m, reply)
			switch {
			case err != nil:
				h.close()
				failed = errors.Join(failed, fmt.Errorf("%s: %w", node, err))
			case refused == nil:
				return nil
			case refused.Code == wire.CodePreconditionFailed:
				return errBlocked
			case refused.Code == wire.CodeNotLeader, refused.Code == wire.CodeLeadershipLost,
				refused.Code == wire.CodeUnavailable, refused.Code == wire.CodeOverloaded:
				failed = errors.Join(failed, fmt.Errorf("%s: %s", node, refused.Code))
			default:
				return &ca.Error{Kind: ca.Denied, Code: refused.Code, Message: refused.Detail}
			}
		}
		if beat.Sleep(ctx, 200*time.Millisecond) != nil {
			return &ca.Error{
				Kind: ca.Unreachable, Err: errUnreachable,
				Message: "the cluster is unreachable: " + strings.ReplaceAll(failed.Error(), "\n", "; "),
				Hint:    "run this command again when the cluster is up. To write local files only, add --offline",
			}
		}
	}
}

// callNode sends a request to one node. refused is the node's answer if that is a failure.
func (h *clusterLink) callNode(ctx context.Context, node string, m, reply wire.Message,
) (refused *wire.Failure, err error) {
	if h.conn == nil || h.node != node {
		h.close()
		if err := h.dial(ctx, node); err != nil {
			return nil, err
		}
	}
	h.conn.SetDeadline(time.Now().Add(handOverTimeout))
	return roundtrip.Call(h.conn, h.frames, m, reply)
}

// dial connects to a node at the first of its addresses that works.
func (h *clusterLink) dial(ctx context.Context, node string) (failed error) {
	for _, address := range h.nodes[node] {
		if failed = h.dialAt(ctx, node, address); failed == nil {
			break
		}
	}
	return failed
}

// dialAt opens a TLS connection to an address, and makes it the link's connection. The certificate there must be that
// of node, or of any node for anyNode. Its dates are not checked.
func (h *clusterLink) dialAt(ctx context.Context, node, address string) error {
	admit := func(p pki.Holder) error {
		if p.Role != pki.Node || p.ID != node && node != anyNode {
			return fmt.Errorf("the server's certificate is for %s, not for node %s", p.Name, node)
		}
		return nil
	}
	raw, err := network.Dial(ctx, address)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, handOverTimeout)
	defer cancel()
	config := h.signer.ClientAnyDate(admit, wire.RenewalALPN)
	config.ServerName, _, _ = net.SplitHostPort(address)
	conn := tls.Client(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		return err
	}
	h.conn, h.node = conn, node
	h.frames = wire.NewFrameReader(h.conn)
	h.frames.SetLimit(wire.FrameBytes)
	return nil
}

// isReachable reports whether any node answers at present.
func (h *clusterLink) isReachable(ctx context.Context) bool {
	h.close()
	return slices.ContainsFunc(slices.Sorted(maps.Keys(h.nodes)), func(node string) bool {
		return h.dial(ctx, node) == nil
	})
}

// findUnrenewedNodes returns the nodes that do not answer, or do so with a certificate that the present authority has
// not signed.
func (h *clusterLink) findUnrenewedNodes(ctx context.Context, authority *pki.Authority) (nodes []string) {
	h.refreshNodes(ctx)
	for _, node := range slices.Sorted(maps.Keys(h.nodes)) {
		if node == anyNode { // the node that responds there says nothing about the others
			nodes = append(nodes, "those at "+h.nodes[node][0])
			continue
		}
		if shown, err := h.fetchCertificate(ctx, node); err != nil || !authority.Signed(shown) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// fetchCertificate returns the certificate with which a node serves clients at present.
func (h *clusterLink) fetchCertificate(ctx context.Context, node string) (*pki.Certificate, error) {
	h.close()
	if err := h.dial(ctx, node); err != nil {
		return nil, err
	}
	defer h.close()
	return pki.PeerCertificate(h.conn.ConnectionState())
}

func (h *clusterLink) close() {
	if h.conn != nil {
		h.conn.Close()
		h.conn = nil
	}
}

// certificateSurvey is what a cluster has said about certificates, beside what the register has learned from that.
type certificateSurvey struct {
	connected []*pki.Certificate // of the connections to the node that was asked

	kept     map[string]keptCertificate // by public key
	blocks   map[string]int64           // by principal: certificates that were issued before are refused
	entitled []string                   // principals that have grants or mailboxes, and are not blocked
	owners   map[string]bool            // principals that have mailboxes
	refused  []Failure                  // certificates that the register has not taken
}

// keptCertificate is a certificate that the cluster stores, with the state in which it does.
type keptCertificate struct {
	*pki.Certificate
	as   wire.Kept
	held bool
}

// isBlocked reports whether the cluster has a block that covers a certificate. Nodes are never blocked.
func (s *certificateSurvey) isBlocked(c *ca.Certificate) bool {
	return c.Name.Role != pki.Node && c.Issued.UnixMilli() < s.blocks[c.Name.Principal()]
}

// hasRenewal reports whether a certificate waits for its holder in the cluster already.
func (s *certificateSurvey) hasRenewal(c *ca.Certificate) bool {
	if s == nil {
		return false
	}
	kept := s.kept[string(c.PublicKey())]
	return kept.as == wire.KeptRenewal && slices.Equal(kept.DER(), c.DER())
}
