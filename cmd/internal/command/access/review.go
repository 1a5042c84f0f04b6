package access

import (
	"context"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/access"
)

// describeCluster returns the cluster of the context. c may be nil, and ca is the value of --ca.
func describeCluster(a *cli.App, c *client.Client, ca string) (cluster access.Cluster, err error) {
	cluster = access.Cluster{Env: a.Env(), Client: c}
	if cluster.Context, err = a.LoadContext(); err != nil && c != nil {
		return cluster, err
	}
	cluster.CA, err = a.CADir(ca)
	return cluster, err
}

// reviewProposal warns of likely mistakes before a command changes anything.
func reviewProposal(ctx context.Context, a *cli.App, c *client.Client, ca string, p access.Proposal,
) (access.Review, error) {
	cluster, err := describeCluster(a, c, ca)
	if err != nil {
		return access.Review{}, err
	}
	request, cancel := a.Request(ctx)
	defer cancel()
	r := cluster.Review(request, p)
	sayWarnings(a, r.Warnings)
	return r, nil
}

// readOwnership returns the titles that a new one must not overlap. c may be nil, and ca is the value of --ca.
func readOwnership(ctx context.Context, a *cli.App, c *client.Client, ca string) (access.Ownership, error) {
	cluster, err := describeCluster(a, c, ca)
	if err != nil {
		return access.Ownership{}, err
	}
	return cluster.ReadOwnership(ctx)
}

// checkExclusive refuses titles that overlap those of another service, unless the user consents with --yes.
func checkExclusive(ctx context.Context, a *cli.App, c *client.Client, ca string, p access.Proposal) error {
	if a.Yes || len(p.Owns) == 0 {
		return nil
	}
	ownership, err := readOwnership(ctx, a, c, ca)
	if err != nil {
		return err
	}
	return ownership.CheckExclusive(p.Subject, p.Owns...)
}

func sayWarnings(a *cli.App, warnings []string) {
	for _, warning := range warnings {
		a.Out.Say("warning: %s", warning)
	}
}
