package organisation

import (
	"cmp"
	"context"
	"fmt"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/renewal"
)

// Adopt lists the statements that the cluster or its backup has, and the register lacks. If the operator has confirmed
// them, it takes them into the register.
//
// What waits already can be listed and confirmed without the cluster, and the error is then one of [fail.Unfinished].
func (o *Operator) Adopt(ctx context.Context, found *ca.Organisation, confirmed bool) (d api.Adoption, err error) {
	var lacking []*org.Statement
	var uncompared error
	if found.IsFromKit() {
		err = o.catchUpRegister(ctx, found)
	} else if !found.CanSign() {
		uncompared = fail.Signing(ca.ErrNoOrgKey)
	} else if lacking, uncompared = o.findLacking(ctx, found); uncompared == nil {
		err = o.holdLacking(found, lacking, confirmed)
	}
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return d, err
	}
	current, past, err := found.Unconfirmed()
	if err == nil && len(current)+len(past) == 0 {
		err = uncompared
	}
	if err == nil && confirmed {
		err = found.Adopt(current, past)
	}
	if err != nil {
		return d, err
	}
	return api.Adoption{
		Kind: "Adoption", Adopted: confirmed,
		Items: api.StatementsOf(current...).Items, History: api.StatementsOf(past...).Items,
	}, fail.UnfinishedBy(uncompared, "then run this command again", "the register was not compared with the cluster")
}

// holdLacking makes the statements that the register lacks wait for confirmation. A confirmation covers only what was
// listed before it, so that a node cannot slip a statement in.
func (o *Operator) holdLacking(found *ca.Organisation, lacking []*org.Statement, confirmed bool) error {
	lacking = found.WithoutWaiting(lacking)
	if confirmed && len(lacking) > 0 {
		return &ca.Error{Kind: ca.Unconfirmed, Message: fmt.Sprintf("nothing was adopted, because the cluster has %d "+
			"name(s) or title(s) that were not listed yet. %s", len(lacking), renewal.AdviseAdopting(o.Dir))}
	}
	return found.HoldForConfirmation(lacking)
}

// findLacking asks the cluster as a renewal does. Without the CAs, it asks as an operator, whom the cluster does not
// tell which names are withdrawn.
func (o *Operator) findLacking(ctx context.Context, found *ca.Organisation) (lacking []*org.Statement, err error) {
	if ca.HasAuthorities(o.Dir) {
		o.Renewal.CA = o.Dir
		return o.Renewal.FindLacking(ctx, found)
	}
	err = o.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		reported, err := admin.New(c).Statements(ctx)
		if err == nil {
			lacking, err = found.FindLacking(reported, ca.OpenRegister(o.Dir), nil)
		}
		return err
	})
	return lacking, err
}

// catchUpRegister compares a register that has just come from a recovery kit with the running cluster.
func (o *Operator) catchUpRegister(ctx context.Context, found *ca.Organisation) error {
	return o.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		statements, err := admin.New(c).Statements(ctx)
		if err != nil {
			return err
		}
		certificates, err := admin.New(c).Certificates(ctx)
		if err != nil {
			return err
		}
		removed, doubtful, err := found.CatchUp(statements, certificates)
		for _, s := range removed {
			o.Say("dropped a title that the cluster no longer has. If the service is to own these names: sealmq "+
				"org title '%s' '%s'",
				s.Subject, s.Resource)
		}
		for _, s := range doubtful {
			o.Say("the cluster lacks the name %s. If you had withdrawn it, remove it again: sealmq org withdraw "+
				"%[1]s", s.Subject)
		}
		return err
	})
}
