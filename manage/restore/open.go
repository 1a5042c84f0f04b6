package restore

import (
	"context"
	"errors"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
)

// copiesEvery is how often OpenCluster asks whether enough nodes have the restored data.
const copiesEvery = 500 * time.Millisecond

// OpenCluster lists who has access to a restored cluster, and what is left to set up. If the operator has confirmed
// that, it also opens the cluster to clients. ctx must have a deadline.
func OpenCluster(ctx context.Context, e ops.Env, c *client.Client, confirmed bool) (d api.BackupOpen, err error) {
	rights, err := listRights(ctx, c)
	if err != nil {
		return d, fail.OperatorsOnly(err)
	}
	b, err := admin.New(c).Backups(ctx)
	if err == nil && confirmed {
		b, err = awaitCopiesAndOpen(ctx, e, c, b)
	}
	if err != nil {
		return d, err
	}
	left, err := listUnfinished(ctx, c, b)
	if err != nil {
		return d, err
	}
	d = api.BackupOpen{Kind: "BackupOpen", Open: !b.Closed, Rights: rights, Unfinished: left, Backups: b.Signer != ""}
	d.Restored = !b.Restored.IsZero()
	return d, nil
}

// awaitCopiesAndOpen waits until a majority has the restored data, for as long as ctx allows, and opens the cluster.
func awaitCopiesAndOpen(ctx context.Context, e ops.Env, c *client.Client, b *admin.Backups,
) (_ *admin.Backups, err error) {
	until, _ := ctx.Deadline()
	for b.Closed && b.Copies <= b.Members/2 && time.Until(until) > 2*copiesEvery {
		e.Step("%d of %d nodes have all the restored data", b.Copies, b.Members)
		time.Sleep(copiesEvery)
		if b, err = admin.New(c).Backups(ctx); err != nil {
			return nil, err
		}
	}
	// A majority of the nodes does not have to include a majority of each group's replicas.
	b, err = admin.New(c).OpenRestored(ctx)
	for errors.Is(err, client.CodePreconditionFailed) && time.Until(until) > 2*copiesEvery {
		e.Step("waiting for more copies of some groups")
		time.Sleep(copiesEvery)
		b, err = admin.New(c).OpenRestored(ctx)
	}
	return b, fail.HintOn(client.CodePreconditionFailed, err,
		"start the other nodes, which copy the data from the first node, and try again. To wait longer, add "+
			"--timeout 1h")
}

// listRights returns all grants, blocks, address rules and accounts of a cluster.
func listRights(ctx context.Context, c *client.Client) (api.Rights, error) {
	d := api.Rights{Grants: []api.Grant{}, Blocks: []api.BlockItem{}}
	grants, err := client.Collect(admin.New(c).Grants(ctx, admin.GrantFilter{}))
	if err != nil {
		return d, err
	}
	for _, g := range grants {
		d.Grants = append(d.Grants, api.GrantOf("", g))
	}
	blocks, err := client.Collect(admin.New(c).Blocks(ctx))
	d.Blocks = api.BlocksOf(blocks)
	if err != nil {
		return d, err
	}
	rules, _, err := admin.New(c).AddressRules(ctx)
	d.Addresses = api.AddressesOf(rules)
	if err != nil {
		return d, err
	}
	accounts, err := client.Collect(admin.New(c).Accounts(ctx, admin.AccountFilter{}))
	for _, a := range accounts {
		d.Accounts = append(d.Accounts, api.AccountOf("", a, time.Now()))
	}
	return d, err
}

// listUnfinished returns the settings that a restore could not carry over and that have not been configured since.
func listUnfinished(ctx context.Context, c *client.Client, b *admin.Backups) ([]api.Unfinished, error) {
	left := []api.Unfinished{}
	if len(b.ToDo) == 0 {
		return left, nil
	}
	s, err := admin.New(c).Status(ctx)
	if err != nil {
		return nil, err
	}
	for _, f := range doctor.Unfinished(b, s.Nodes) {
		left = append(left, api.Unfinished{Name: f.Subject, Why: f.Evidence, Next: f.Next})
	}
	return left, nil
}
