package access

import (
	"context"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/access"
	"github.com/sealmq/sealmq/manage/fail"
)

var errNotConfirmed = fail.Usage("the change was not confirmed: nothing was changed")

// describeCluster returns the cluster of the context. c may be nil, and ca is the value of --ca.
func describeCluster(a *cli.App, c *client.Client, ca string) (cluster access.Cluster, err error) {
	cluster = access.Cluster{Env: a.Env(), Client: c}
	if cluster.Context, err = a.LoadContext(); err != nil && c != nil {
		return cluster, err
	}
	cluster.CA, err = a.CADir(ca)
	return cluster, err
}

// reviewProposal warns of likely mistakes before a command changes anything. ctx must not have the deadline of a
// request, because a person may take longer to answer.
func reviewProposal(ctx context.Context, a *cli.App, c *client.Client, ca string, p access.Proposal,
) (access.Review, error) {
	cluster, err := describeCluster(a, c, ca)
	if err != nil {
		return access.Review{}, err
	}
	request, cancel := a.Request(ctx)
	defer cancel()
	r := cluster.Review(request, p)
	return r, confirmWarnings(ctx, a, r.Warnings, r.Doubtful)
}

func sayWarnings(a *cli.App, warnings []string) {
	for _, warning := range warnings {
		a.Out.Say("warning: %s", warning)
	}
}

// confirmWarnings prints warnings. It asks about a doubtful change only on a terminal, so that scripts keep working.
func confirmWarnings(ctx context.Context, a *cli.App, warnings []string, doubtful bool) error {
	if !doubtful || a.Yes || !cli.IsTerminal(a.Stdin) {
		sayWarnings(a, warnings)
		return nil
	}
	for _, warning := range warnings {
		a.Out.Line("warning: " + warning) // The question needs them even with --quiet.
	}
	if !a.AskToContinue(ctx, "Nothing is changed yet.") {
		return errNotConfirmed
	}
	return nil
}
