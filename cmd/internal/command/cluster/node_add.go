package cluster

import (
	"cmp"
	"context"
	"os"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodes"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/wire"
)

const nodeAddHelp = `Adds a node, and writes its bundle to bundles/NAME.bundle beside the CA directory. Clients
reach the node at HOST:PORT, and other nodes at the next port. Run "sealmq node install"
with the bundle on that host. No other node needs a change. The command also creates a
directory from which "sealmq server" can run the node without an installation.

The node then takes its share of the groups, and the command waits for that. It votes in
a group only when it has all of its data. A single node gets its second and third copy
once there are three nodes. For five copies, see "sealmq cluster set".

If the machine with the CAs cannot reach the cluster, run the command twice: there with
--offline, which only creates the files, and on a machine without the CAs, where it only
tells the cluster.`

func newNodeAdd(a *cli.App) *cobra.Command {
	var ca, out, like, zone string
	c := &cobra.Command{
		Use: "add NAME=HOST:PORT", Short: "Add a node to the running cluster", Long: nodeAddHelp,
		Example: "  sealmq node add n4=10.0.0.4:7420\n  sealmq node add n4=10.0.0.4:7420 --offline --ca cluster/ca",
	}
	c.Flags().StringVar(&out, "out", "", "`DIR` to create for the node (default: nodes/NAME beside the CA directory)")
	c.Flags().StringVar(&zone, "zone", "", "the node's `ZONE`, such as its rack or availability zone")
	c.PreRunE = func(*cobra.Command, []string) error {
		if zone != "" && wire.CheckPrincipal(zone) != nil {
			return fail.Usage("--zone must be an ASCII name without spaces, such as eu-west-1a")
		}
		return nil
	}
	c.Flags().StringVar(&like, "like", "",
		"with --offline, copy the settings from this config `FILE` (default: the newest one in nodes/)")
	dir := func(n *nodes.Change, node string) string {
		return cmp.Or(out, tree.NodeDir(tree.OfCA(n.CA), node))
	}
	changing(a, c, &ca, func(ctx context.Context, n *nodes.Change, arg string) (d api.NodeList, err error) {
		m, err := nodes.ParseNode(arg)
		if err != nil {
			return d, err
		}
		if like != "" {
			return d, fail.Usage("--like requires --offline")
		}
		dir := dir(n, m.Node)
		if out == "" {
			dropAbsentCA(n, ca)
		}
		return n.Add(ctx, m, zone, dir)
	})
	return orOffline(a, c, &ca, "only create the node's files; do not contact the cluster",
		func(n *nodes.Change, arg string) (api.Document, error) {
			m, err := nodes.ParseNode(arg)
			if err != nil {
				return nil, err
			}
			return api.FilesOf(dir(n, m.Node)), n.AddOffline(m, zone, dir(n, m.Node), like)
		})
}

// dropAbsentCA makes a change do without the CAs if the flag --ca names none, and none are beside the context.
func dropAbsentCA(n *nodes.Change, flag string) {
	if _, err := os.Stat(pki.KeyFile(n.CA, pki.Client)); flag == "" && os.IsNotExist(err) {
		n.CA = ""
	}
}

// orOffline gives a command the flag --offline, with which it runs change instead of contacting the cluster.
func orOffline(a *cli.App, c *cobra.Command, ca *string, usage string,
	change func(*nodes.Change, string) (api.Document, error)) *cobra.Command {
	offline, online := c.Flags().Bool("offline", false, usage), c.RunE
	c.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if !*offline {
			return online(cmd, args)
		}
		for _, flag := range []string{"force", "destroyed"} {
			if cmd.Flags().Changed(flag) {
				return fail.Usage("--%s changes the cluster, so it cannot be combined with --offline", flag)
			}
		}
		n := &nodes.Change{Env: a.Env(), Leave: a.Leave}
		if n.CA, err = a.CADir(*ca); err != nil {
			return err
		}
		d, err := change(n, args[0])
		if err != nil {
			return err
		}
		return a.Out.Document(d)
	}
	return c
}

const nodeRemoveHelp = `Removes a node. Its groups move to the other nodes, so at least as many must remain as
there are copies. When no group needs it, the node destroys its data keys and exits with
code 7. Its certificates are no longer renewed.

--force removes a dead node, even if fewer voters remain. Its disk stays readable, so no
erasure counts as complete until you confirm with --destroyed that the disk is gone.

If you have removed a node from a machine without the CAs, run the command again with
--offline on the machine that has them. That only stops the renewals.`

func newNodeRemove(a *cli.App) *cobra.Command {
	var ca string
	var force, destroyed bool
	c := &cobra.Command{
		Use: "rm NODE", Short: "Remove a node from the running cluster", Long: nodeRemoveHelp,
		Example: "  sealmq node rm n1\n  sealmq node rm n2 --force --destroyed",
	}
	c.Flags().BoolVar(&force, "force", false, "remove a dead node")
	c.Flags().BoolVar(&destroyed, "destroyed", false, "confirm that the disk of a dead node cannot be read any more")
	changing(a, c, &ca, func(ctx context.Context, n *nodes.Change, name string) (api.NodeList, error) {
		dropAbsentCA(n, ca)
		return n.Remove(ctx, name, force, destroyed)
	})
	return orOffline(a, c, &ca, "only retire the certificates of a removed node; do not contact the cluster",
		func(n *nodes.Change, name string) (api.Document, error) { return n.RemoveOffline(name) })
}

const nodeMoveHelp = `Completes the move of a node to another address. First change the listen addresses and
the node's own entry in cluster.members in its configuration, and restart it.

The command waits until the cluster lists the node at HOST:PORT. It then issues
certificates for HOST, which the node fetches, and updates your context and the
Prometheus targets. Clients and other nodes learn the address from the cluster.`

func newNodeMove(a *cli.App) *cobra.Command {
	var ca string
	var m broker.Member
	c := &cobra.Command{
		Use: "move NAME=HOST:PORT", Short: "Update certificates and monitoring for a node's new address",
		Long: nodeMoveHelp, Example: "  sealmq node move n3=10.0.0.9:7420",
		PreRunE: func(_ *cobra.Command, args []string) (err error) {
			m, err = nodes.ParseNode(args[0])
			if file, unread := a.LoadContext(); unread == nil && file.Address == "" {
				a.ClusterAddress = m.Client // the node may be the only one in the context
			}
			return err
		},
	}
	changing(a, c, &ca, func(ctx context.Context, n *nodes.Change, _ string) (api.NodeList, error) {
		dropAbsentCA(n, ca)
		return n.Move(ctx, m)
	})
	c.Flags().Lookup("no-wait").Usage = "fail if the node has not moved yet"
	return c
}
