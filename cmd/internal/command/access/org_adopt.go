package access

import (
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
)

const orgAdoptHelp = `After a restore, lists the names and titles that the backup has and the recovery kit
lacks. The organisation's present key has signed them all, but a compromised node could
have kept one that you have withdrawn. They work until they expire, and are renewed only
after you have confirmed them. After "sealmq authority restore", they come from the
running cluster.

Remove each wrong one with "sealmq org withdraw". Then add --yes to put the rest into the
register. Replaced and withdrawn keys go into the history, and are never renewed.`

func (o *orgCommand) adopt() *cobra.Command {
	c := &cobra.Command{
		Use: "adopt", Short: "Confirm the names and titles from a restored backup", Long: orgAdoptHelp,
		Args: cobra.NoArgs,
	}
	return o.with(c, func(ctx context.Context, found *ca.Organisation, _ []string) error {
		if err := o.catchUpRegister(ctx, found); err != nil {
			return err
		}
		current, past, err := found.Unconfirmed()
		if err == nil && o.Yes {
			err = found.Adopt(current, past)
		}
		if err != nil {
			return err
		}
		return o.Out.Document(api.Adoption{
			Kind: "Adoption", Adopted: o.Yes,
			Items: api.StatementsOf(current...).Items, History: api.StatementsOf(past...).Items,
		})
	})
}

// catchUpRegister compares a register that has just come from a recovery kit with the running cluster.
func (o *orgCommand) catchUpRegister(ctx context.Context, found *ca.Organisation) error {
	if !found.IsFromKit() {
		return nil
	}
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
			o.Out.Say("dropped a title that the cluster no longer has. If the service is to own these names: sealmq "+
				"org title '%s' '%s'",
				s.Subject, s.Resource)
		}
		for _, s := range doubtful {
			o.Out.Say("the cluster lacks the name %s. If you had withdrawn it, remove it again: sealmq org withdraw "+
				"%[1]s", s.Subject)
		}
		return err
	})
}

// recordNames tells the cluster of the names among some withdrawn statements, so that an older kit does not renew them.
func (o *orgCommand) recordNames(ctx context.Context, c *client.Client, withdrawn []*org.Statement) error {
	names := slices.DeleteFunc(slices.Clone(withdrawn), func(s *org.Statement) bool { return s.Kind != org.Name })
	err := admin.New(c).WithdrawTitles(ctx, ca.Encode(names...))
	if errors.Is(err, client.CodeBadRequest) || errors.Is(err, client.CodeUnsupported) ||
		errors.Is(err, client.CodePermissionDenied) {
		o.Out.Say("the cluster has not recorded that the name is withdrawn, so create a new recovery kit")
		return nil
	}
	return err
}
