package organisation

import (
	"context"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
)

// Adopt lists the statements that a restored register has from the cluster only. If the operator has confirmed them, it
// takes them into the register.
func (o *Operator) Adopt(ctx context.Context, found *ca.Organisation, confirmed bool) (d api.Adoption, _ error) {
	if err := o.catchUpRegister(ctx, found); err != nil {
		return d, err
	}
	current, past, err := found.Unconfirmed()
	if err == nil && confirmed {
		err = found.Adopt(current, past)
	}
	if err != nil {
		return d, err
	}
	return api.Adoption{
		Kind: "Adoption", Adopted: confirmed,
		Items: api.StatementsOf(current...).Items, History: api.StatementsOf(past...).Items,
	}, nil
}

// catchUpRegister compares a register that has just come from a recovery kit with the running cluster.
func (o *Operator) catchUpRegister(ctx context.Context, found *ca.Organisation) error {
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
