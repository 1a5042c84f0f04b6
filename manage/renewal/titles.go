package renewal

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/ca"
)

// GiveStatements uploads statements that a person has just asked to sign. If the cluster takes a title among them for a
// withdrawn one, because the register is old or a clock was wrong, GiveStatements signs it anew.
func GiveStatements(ctx context.Context, c *client.Client, signer *ca.Organisation, statements [][]byte) error {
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
			lines = append(lines, fmt.Sprintf("  sealmq org withdraw '%s' '%s'", s.Subject, s.Resource))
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

// GiveStatementsSoon is like [GiveStatements]. While nothing is refused for lack of them, it does not wait long for a
// new cluster whose nodes are not all up yet.
func GiveStatementsSoon(ctx context.Context, c *client.Client, signer *ca.Organisation, statements [][]byte) error {
	if signer.Enforced.IsZero() {
		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, 3*time.Second)
		defer stop()
	}
	return GiveStatements(ctx, c, signer, statements)
}
