package admin

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/wire"
)

// EraseMailbox deletes a mailbox permanently and returns its ID. In the background, every node removes the mailbox's
// keys from its disk, and the keys are removed from backups. A restore does not bring the mailbox back.
// [Client.Erasure] reports the progress. The principal must be an operator, or have the admin permission on ">" and the
// stat permission on the mailbox.
func (c *Client) EraseMailbox(ctx context.Context, name string) (id [16]byte, err error) {
	if err := c.checkName(name); err != nil {
		return id, err
	}
	slot := wire.SlotOf(name)
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	var known wire.ResolveReply
	if err := c.t.ToSlot(ctx, slot, &wire.Resolve{Name: name}, &known); err != nil {
		return id, c.t.LacksOn(name, wire.ActionStat, err)
	}
	err = c.t.ToGroup(ctx, transport.ControlGroup, &wire.MailboxErase{Name: name, ID: known.ID}, &wire.Done{})
	if err != nil {
		return id, c.explainDenial(err)
	}
	id = known.ID
	// Nothing stops the erasure now. But callers expect the name to be free, if that happens in time.
	for known.ID == id && err == nil && beat.Sleep(ctx, askAgain) == nil {
		err = c.t.ToSlot(ctx, slot, &wire.Resolve{Name: name}, &known)
	}
	c.erased(name, id)
	return id, nil
}

// Erasure collects a signed statement from every node about the progress of an erasure. A zero id selects the most
// recently erased mailbox with that name. Nodes that do not respond are listed by [Erasure.Outstanding].
func (c *Client) Erasure(ctx context.Context, name string, id [16]byte) (*Erasure, error) {
	if err := c.checkName(name); err != nil {
		return nil, err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	var first wire.ErasureStatement
	if err := c.t.ToGroup(ctx, transport.ControlGroup, &wire.ErasureGet{Name: name, ID: id}, &first); err != nil {
		return nil, c.explainDenial(err)
	}
	c.t.Refresh(ctx) // A node may have moved. If this fails, its statement is listed as missing.
	nodes := c.t.Members()
	statements := make([]*wire.ErasureStatement, len(nodes))
	var asked sync.WaitGroup
	for i, n := range nodes {
		if n.ID == first.Node || !slices.Contains(first.Members, n.ID) {
			continue
		}
		asked.Go(func() {
			ctx, cancel := n.LimitAfterLookup(ctx, statusTimeout)
			defer cancel()
			var s wire.ErasureStatement
			if c.askNode(ctx, n, &wire.ErasureGet{Name: name, ID: first.ID}, &s) == nil {
				statements[i] = &s
			}
		})
	}
	asked.Wait()
	// While nodes join or leave, one may list other members for a moment. It counts as not having answered yet.
	statements = slices.DeleteFunc(statements, func(s *wire.ErasureStatement) bool {
		return s == nil || !slices.Equal(s.Members, first.Members)
	})
	e, err := erasureOf(append(statements, &first), c.t.Roots())
	if err == nil && len(statements)+1 < len(e.Nodes) {
		c.markRemoved(ctx, e)
	}
	return e, err
}

// markRemoved marks the silent nodes that were forced out. If the cluster cannot list its nodes, it marks none.
func (c *Client) markRemoved(ctx context.Context, e *Erasure) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	l, err := c.Layout(ctx)
	if err != nil {
		return
	}
	for i, n := range e.Nodes {
		e.Nodes[i].Removed = n.Signed.IsZero() && slices.Contains(l.Undestroyed(), n.Node)
	}
}

// Erasure is the status of an erased mailbox, according to the nodes' signed statements.
type Erasure struct {
	Cluster  string // the cluster ID in hexadecimal
	Restored bool   // the cluster was restored; the statements do not cover the original's disks and backups
	Name     string // empty if only the ID is known, as after restoring a backup that lacks the mailbox
	ID       [16]byte
	Asked    time.Time     // when the erasure was requested
	Nodes    []NodeErasure // one entry for each node of the cluster

	Backups bool // the cluster has a destination for backups
	Shipped bool // the ledger at the destination records the erasure, so a restore cannot undo it
	// SecretsUntil is when the last copy of the mailbox's keys is due to be deleted from the destination. It is zero if
	// the destination has no copy, and in the year 9999 if the nodes cannot determine the time.
	SecretsUntil time.Time

	// Certificate contains the signed statements in the PEM format that [VerifyErasure] reads.
	Certificate []byte
}

// NodeErasure is the status of an [Erasure] on one node.
type NodeErasure struct {
	Node   string
	Signed time.Time // when the node signed its statement; zero if there is no statement
	Erased bool      // the node has removed the mailbox's keys from its disk
	Doing  string    // the node's current step, if Erased is false
	// Removed means that the node was forced out and will never answer. See [Client.NodeDestroyed].
	Removed bool
}

// Outstanding returns human-readable descriptions of the remaining steps. The erasure is complete if there are none.
func (e *Erasure) Outstanding() (left []string) {
	for _, n := range e.Nodes {
		if n.Removed {
			left = append(left, fmt.Sprintf("node %s: was forced out, and its disk may be readable. When you have "+
				"destroyed the disk, run: sealmq node rm %[1]s --destroyed", n.Node))
		} else if !n.Erased {
			left = append(left, fmt.Sprintf("node %s: %s", n.Node, cmp.Or(n.Doing, "has not provided a statement")))
		}
	}
	if e.Backups && !e.Shipped {
		left = append(left, "ledger: not at the destination yet, so a restore would bring the mailbox back")
	}
	day := e.SecretsUntil.UTC().Format(time.DateOnly)
	switch {
	case e.SecretsUntil.IsZero():
	case e.SecretsUntil.UnixMilli() == wire.SecretsUnknownMillis:
		left = append(left, "backups: may contain the mailbox's keys. This is unknown because no backup has checked "+
			"the destination yet, the nodes are not allowed to list object versions, another signer was in use, or "+
			"the cluster's time was set back")
	case slices.ContainsFunc(e.Nodes, func(n NodeErasure) bool { return n.Signed.After(e.SecretsUntil) }):
		left = append(left, "backups: still contain the mailbox's keys, which were due to be deleted by "+day)
	default:
		left = append(left, fmt.Sprintf("backups: contain the mailbox's keys until %s, or longer if backups or "+
			"prunes fail or a former signer's backups are kept", day))
	}
	return left
}

const statementBlock = "SEALMQ ERASURE STATEMENT V1"

// VerifyErasure verifies an [Erasure.Certificate] against the cluster's client CA, and returns its contents. It works
// offline, and also after the nodes' TLS certificates have expired. Errors have the code client.CodeBadSeal.
func VerifyErasure(certificate []byte, authorities *x509.CertPool) (*Erasure, error) {
	certificate, err := textfile.Decode("", certificate)
	if err != nil {
		return nil, errs.New(errs.CodeBadSeal, err, "the certificate of erasure")
	}
	var text []byte // without what mail and editors add
	for line := range bytes.FieldsFuncSeq(certificate, func(r rune) bool { return r == '\r' || r == '\n' }) {
		text = append(append(text, bytes.Trim(line, " \t")...), '\n')
	}
	var statements []*wire.ErasureStatement
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		s := new(wire.ErasureStatement)
		if block.Type != statementBlock {
			return nil, errs.New(errs.CodeBadSeal, nil, "found a %q block, but this version supports only %q",
				block.Type, statementBlock)
		}
		if err := s.Decode(block.Bytes); err != nil {
			return nil, errs.New(errs.CodeBadSeal, err, "statement %d is damaged", len(statements)+1)
		}
		statements = append(statements, s)
	}
	// Package pem passes over blocks that it cannot read.
	if n := len(statements); n == 0 || bytes.Count(text, []byte(statementBlock)) != 2*n {
		return nil, errs.New(errs.CodeBadSeal, nil, "the file is damaged, or is not a certificate of erasure")
	}
	return erasureOf(statements, authorities)
}

// erasureOf checks and merges statements. Where they differ about backups, the least favourable one counts.
func erasureOf(statements []*wire.ErasureStatement, authorities *x509.CertPool) (*Erasure, error) {
	slices.SortFunc(statements, func(a, b *wire.ErasureStatement) int { return cmp.Compare(a.Node, b.Node) })
	first, until := statements[0], int64(0)
	e := &Erasure{
		Cluster: hex.EncodeToString(first.Cluster[:]), Restored: first.Incarnation != 1, Name: first.Name, ID: first.ID,
		Asked: transport.TimeOf(first.AskedMillis), Shipped: true,
	}
	for _, node := range first.Members {
		e.Nodes = append(e.Nodes, NodeErasure{Node: node})
	}
	for n, s := range statements {
		if err := checkStatement(s, authorities); err != nil {
			return nil, errs.New(errs.CodeBadSeal, err, "the statement of node %s failed verification", s.Node)
		}
		i := slices.Index(first.Members, s.Node)
		if i < 0 || n > 0 && s.Node == statements[n-1].Node || s.ID != first.ID || s.Name != first.Name ||
			s.Cluster != first.Cluster || s.Incarnation != first.Incarnation ||
			!slices.Equal(s.Members, first.Members) {
			return nil, errs.New(errs.CodeBadSeal, nil, "the statement of node %s does not match the others",
				s.Node)
		}
		e.Nodes[i] = NodeErasure{Node: s.Node, Signed: transport.TimeOf(s.TimeMillis), Erased: s.Erased, Doing: s.Doing}
		e.Backups, e.Shipped, until = e.Backups || s.Backups, e.Shipped && s.Shipped, max(until, s.SecretsUntilMillis)
		block := pem.Block{Type: statementBlock, Bytes: s.Append(nil)}
		e.Certificate = append(e.Certificate, pem.EncodeToMemory(&block)...)
	}
	e.SecretsUntil = transport.TimeOf(until)
	return e, nil
}

// checkStatement checks that the node which a statement names has signed it, with a certificate that was valid then.
func checkStatement(s *wire.ErasureStatement, authorities *x509.CertPool) error {
	leaf, err := x509.ParseCertificate(s.Certificate)
	if err != nil {
		return err
	}
	if _, err := leaf.Verify(x509.VerifyOptions{
		Roots: cmp.Or(authorities, x509.NewCertPool()), CurrentTime: time.UnixMilli(s.TimeMillis),
	}); err != nil {
		return err
	}
	if len(leaf.URIs) != 1 || leaf.URIs[0].String() != fmt.Sprintf("spiffe://client.%x/node/%s", s.Cluster, s.Node) {
		return fmt.Errorf("its certificate names %v", leaf.URIs)
	}
	return leaf.CheckSignature(x509.ECDSAWithSHA256, s.Signed(), s.Signature)
}
