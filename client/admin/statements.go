package admin

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// PutStatements stores signed names and titles in the cluster, where clients look them up. The call is idempotent. It
// requires the admin permission on ">", except for statements about the principal itself. docs/reference/formats.md
// describes a statement. If a title was withdrawn, the error wraps a [WithdrawnError].
func (c *Client) PutStatements(ctx context.Context, statements [][]byte) error {
	return c.putStatements(ctx, statements, false)
}

// WithdrawTitles removes the titles from the cluster that say the same as these, and have the same signer or its
// predecessor. Nodes refuse these titles and their renewals for good. A compromised node can go on showing a title
// until it expires.
//
// It also takes signed names. They stay valid, but a restore does not put them up for renewal.
func (c *Client) WithdrawTitles(ctx context.Context, titles [][]byte) error {
	return c.putStatements(ctx, titles, true)
}

// putStatements stores signed statements in the cluster, or withdraws them, in as many requests as they need.
func (c *Client) putStatements(ctx context.Context, statements [][]byte, withdraw bool) error {
	var withdrawn []WithdrawnTitle
	for some := range slices.Chunk(statements, wire.StatementItems) {
		m, reply := &wire.StatementPut{Withdraw: withdraw, Statements: some}, new(wire.Done)
		m.SetListsWithdrawn()
		if err := c.askControl(ctx, m, reply); err != nil {
			return err
		}
		for _, t := range reply.Withdrawn(m) {
			withdrawn = append(withdrawn, WithdrawnTitle{some[t.Index], time.UnixMilli(t.ThroughMillis)})
		}
	}
	if len(withdrawn) == 0 {
		return nil
	}
	refusal := errs.FromCode(wire.CodeBadRequest, 0, "a withdrawn title cannot be stored again")
	refusal.Err = &WithdrawnError{withdrawn}
	return refusal
}

// WithdrawnError lists the titles that [Client.PutStatements] did not store. It has stored all other statements.
type WithdrawnError struct{ Titles []WithdrawnTitle }

func (e *WithdrawnError) Error() string { return fmt.Sprintf("%d withdrawn title(s)", len(e.Titles)) }

// WithdrawnTitle is a title that a node reports as withdrawn.
type WithdrawnTitle struct {
	Statement []byte
	Through   time.Time // a title that is given anew must begin after this time
}

// Statements returns all signed names and titles that the cluster stores, unverified. It requires the admin permission
// on ">".
func (c *Client) Statements(ctx context.Context) (all [][]byte, err error) {
	for m := new(wire.StatementList); ; {
		var page wire.StatementListReply
		if err := c.askControl(ctx, m, &page); err != nil {
			return nil, err
		}
		for _, b := range page.Statements {
			all = append(all, bytes.Clone(b))
		}
		if bytes.Compare(page.Next, m.After) <= 0 {
			return all, nil
		}
		m.After = bytes.Clone(page.Next)
	}
}

// Certificates returns the client certificates that the cluster knows, in DER form, except for blocked and retired
// ones. It requires the admin permission on ">".
func (c *Client) Certificates(ctx context.Context) (all [][]byte, err error) {
	return c.listCertificates(ctx, certificateFilter{})
}

// UnblockedCertificates is like [Client.Certificates], but includes retired ones, which work until they expire.
func (c *Client) UnblockedCertificates(ctx context.Context) ([][]byte, error) {
	return c.listCertificates(ctx, certificateFilter{withRetired: true})
}

// PendingRenewals returns those of [Client.Certificates] that are renewals, and whose holders may start with a
// certificate of a former CA or organisation key, or from before names were enforced. A holder leaves the list by
// connecting with a saved certificate that has the current rules.
func (c *Client) PendingRenewals(ctx context.Context) ([][]byte, error) {
	return c.listCertificates(ctx, certificateFilter{onlyPending: true})
}

type certificateFilter struct{ onlyPending, withRetired bool }

func (c *Client) listCertificates(ctx context.Context, f certificateFilter) (all [][]byte, err error) {
	for m := (&wire.PrincipalList{Limit: wire.PageItems, Certificates: true}); ; {
		var page wire.PrincipalListReply
		if err := c.askControl(ctx, m, &page); err != nil {
			return nil, err
		}
		if err := checkPrincipalList(&page); err != nil {
			return nil, err
		}
		for _, item := range page.Items {
			pending := item.Kept == wire.KeptRenewal && !item.Held()
			if f.onlyPending && !pending || !f.withRetired && item.Kept == wire.KeptRetired {
				continue
			}
			if len(item.Certificate) > 0 && item.IssuedMillis >= item.BlockedMillis {
				all = append(all, bytes.Clone(item.Certificate))
			}
		}
		if page.Next <= m.After {
			return all, nil
		}
		m.After = page.Next
	}
}
