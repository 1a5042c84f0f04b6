package renewal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/wire"
)

// GiveStatements uploads statements that a person has just asked to sign. If the cluster takes a title among them for a
// withdrawn one, because the register is old or a clock was wrong, GiveStatements signs it anew. If the cluster
// has no room for a new title, GiveStatements takes it out of the register again.
func GiveStatements(ctx context.Context, c *client.Client, signer *ca.Organisation, statements [][]byte) error {
	unfit, err := PutWhatFits(statements, func(some [][]byte) error { return putOrSignAnew(ctx, c, signer, some) })
	for _, s := range unfit {
		if s.Kind == org.Title && s.Since.Equal(s.Issued) { // A renewal has an earlier beginning, and stays.
			err = cmp.Or(err, signer.Remove(s))
		}
	}
	if err != nil || len(unfit) == 0 {
		return err
	}
	if unfit[0].Kind == org.Name {
		return ExplainUnfit(unfit)
	}
	return ca.NewTooManyTitlesError(unfit[0].Shelf())
}

// PutWhatFits uploads encoded statements in batches with put, and returns those for which the cluster has no room.
// They hold up no others.
func PutWhatFits(all [][]byte, put func([][]byte) error) (unfit []*org.Statement, _ error) {
	for batch := range slices.Chunk(all, wire.StatementItems) {
		if err := put(batch); err == nil {
			continue
		} else if !org.IsFullShelf(err) {
			return unfit, err
		}
		for one := range slices.Chunk(batch, 1) {
			refusal := put(one)
			if refusal == nil {
				continue
			}
			s, err := org.Parse(one[0])
			if err != nil || !org.IsFullShelf(refusal) {
				return unfit, refusal
			}
			unfit = append(unfit, s)
		}
	}
	return unfit, nil
}

// ExplainUnfit returns the error for statements of the register for which the cluster has no room, or nil if there are
// none.
func ExplainUnfit(unfit []*org.Statement) error {
	if len(unfit) == 0 {
		return nil
	}
	message := org.DescribeFullShelf(unfit[0].Shelf()) + ", and has refused some of the register. Withdraw these " +
		"titles, or others in their place, and then run sealmq org upload:"
	for _, s := range unfit {
		if s.Kind == org.Title {
			message += "\n  " + WithdrawCommand(s)
		} else {
			message += "\n  any title of " + s.Subject + ", to make room for its signed name"
		}
	}
	return &ca.Error{Kind: ca.Unconfirmed, Message: message}
}

// WithdrawCommand returns the command that withdraws a title.
func WithdrawCommand(title *org.Statement) string {
	return fmt.Sprintf("sealmq org withdraw '%s' '%s'", title.Subject, title.Resource)
}

// putOrSignAnew uploads statements. It signs and uploads those titles again that the cluster takes for withdrawn ones.
func putOrSignAnew(ctx context.Context, c *client.Client, signer *ca.Organisation, statements [][]byte) error {
	err := admin.New(c).PutStatements(ctx, statements)
	withdrawn, is := errors.AsType[*admin.WithdrawnError](err)
	if !is {
		return err
	}
	var anew [][]byte
	for _, t := range withdrawn.Titles {
		title, err := org.Parse(t.Statement)
		if err == nil {
			err = signer.SignTitleAfter(title, t.Through)
		}
		if err != nil {
			return err
		}
		anew = append(anew, title.Marshal())
	}
	return admin.New(c).PutStatements(ctx, anew)
}

// ExplainWithdrawn returns the error for titles of the register that the cluster has refused, or nil if there are none.
// They stay in the register, because it does not follow a node's word.
func ExplainWithdrawn(titles []admin.WithdrawnTitle) error {
	var lines []string
	for _, t := range titles {
		if s, err := org.Parse(t.Statement); err == nil && s.Kind == org.Title {
			lines = append(lines, "  "+WithdrawCommand(s))
		}
	}
	if len(lines) == 0 {
		return nil
	}
	return &ca.Error{Kind: ca.Unconfirmed,
		Message: "the cluster reports that each of these titles was withdrawn. If the service is to own these names, " +
			"give it anew with sealmq org title, and otherwise remove it from the register:\n" +
			strings.Join(lines, "\n")}
}
