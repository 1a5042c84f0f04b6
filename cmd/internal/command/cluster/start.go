package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/install"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodes"
)

const clusterStartHelp = `Starts a new cluster after "sealmq node install" has run on all of its hosts, and waits
until it is healthy. Run it once, as an operator. If it is interrupted, run it again.

It starts nodes only if all of them answer, and all have empty disks. A node that loses
its disk later can therefore only copy the data of the others, and cannot vote twice.
It also uses up the file start-permit, which "sealmq init" has written beside its context.
Without that file it starts no cluster, even if all nodes that it knows have lost their
disks. A permit that has moved, or is over 7 days old, may be a copy and needs --never-ran.

The command also says whether the packaged timer on this machine renews the certificates.`

// runningHint is for a cluster that has a running node, and does not work.
const runningHint = "the cluster has been started: see sealmq doctor. If it is new, and has no quorum because only " +
	"some nodes were installed from bundles, see docs/reference/cluster.md#the-first-start"

func newClusterStart(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "start", Short: "Start a new cluster for the first time", Long: clusterStartHelp, Args: cobra.NoArgs,
	}
	neverRan := c.Flags().Bool("never-ran", false, "confirm that no node has ever run, for an old or moved permit")
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		file, err := a.LoadContext()
		if err != nil {
			return err
		}
		a.WaitForNodes()
		started, err := startNodes(cmd.Context(), a, file, *neverRan)
		if err != nil {
			return err
		}
		if !started {
			hasQuorum := func(health string) bool { return health != admin.HealthNoQuorum }
			if err := awaitHealth(cmd.Context(), a, hasQuorum); err != nil {
				return fail.Advise(err, runningHint)
			}
			reportRenewal(cmd.Context(), a, file)
			return a.Out.Document(api.DoneOf("already started", file.Name))
		}
		isOK := func(health string) bool { return health == admin.HealthOK }
		if err := awaitHealth(cmd.Context(), a, isOK); err != nil {
			return fail.Advise(err, "the nodes were started. To see what they wait for, run: sealmq doctor")
		}
		reportRenewal(cmd.Context(), a, file)
		return a.Out.Document(api.DoneOf("started", file.Name))
	}
	return c
}

// reportRenewal says whether this machine renews the cluster's certificates by itself.
func reportRenewal(ctx context.Context, a *cli.App, file *client.Context) {
	caDir, err := a.CADir("")
	if err == nil {
		err = install.CheckRenewal(ctx, caDir, slices.Collect(maps.Values(file.Nodes)))
	}
	if err == nil {
		a.Out.Say("sealmq-renew.timer renews the certificates and the signed names daily")
		return
	}
	p := fail.Explain(err)
	a.Out.Line("warning: nothing here renews the certificates, which expire in a year: " + p.Message + "\n  " +
		cmp.Or(p.Hint, "run sealmq renew daily where the CAs are"))
}

func startNodes(ctx context.Context, a *cli.App, file *client.Context, neverRan bool) (started bool, err error) {
	operator, err := a.LoadTLS()
	if err != nil {
		return false, err
	}
	if name := operator.Name(); name.Role != pki.Human {
		return false, fail.Usage("only an operator can start a cluster, and %s is none", name.Principal())
	}
	if err := operator.OutOfDate(); err != nil {
		return false, err
	}
	permit := cli.StartPermitOf(file)
	permit.NeverRan = neverRan
	s := nodes.FirstStart{Operator: operator, Nodes: file.Nodes, Address: file.Address, Permit: permit}
	s.AskMembers = func(ctx context.Context) (members map[string]string, err error) {
		err = a.With(ctx, func(ctx context.Context, c *client.Client) error {
			members, err = admin.New(c).NodeAddresses(ctx)
			return err
		})
		return members, err
	}
	ctx, cancel := a.Request(ctx)
	defer cancel()
	if started, err = s.Run(ctx); err != nil && !started && s.MetRunning() {
		err = fail.Advise(err, runningHint)
	}
	return started, err
}

func awaitHealth(ctx context.Context, a *cli.App, suffices func(health string) bool) error {
	return a.With(ctx, func(ctx context.Context, c *client.Client) error {
		for {
			if s, err := admin.New(c).Status(ctx); err == nil && suffices(s.Health) {
				return nil
			}
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-time.After(200 * time.Millisecond):
			}
		}
	})
}
