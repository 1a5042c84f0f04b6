package cluster

import (
	"context"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/api"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/ops"
	"github.com/sealmq/sealmq/internal/local"
)

const nodeAddHelp = `Adds a node, and creates its configuration, certificates, root key and data directory.
Clients reach the node at HOST:PORT, and other nodes at the next port. Copy the directory
to that host, and start the node with "sealmq server". No other node needs a change.

The node copies all data, and votes only when it has everything. The number of voters
grows from one to three once there are three nodes. For five, see "sealmq cluster set".`

func newNodeAdd(a *cli.App) *cobra.Command {
	var ca, out string
	c := &cobra.Command{
		Use: "add NAME=HOST:PORT", Short: "Add a node to the running cluster", Long: nodeAddHelp,
		Example: "  sealmq node add n4=10.0.0.4:7420",
	}
	c.Flags().StringVar(&out, "out", "", "`DIR` to create for the node (default: nodes/NAME beside the CA directory)")
	return changing(a, c, &ca, func(ctx context.Context, n *ops.NodeChange, arg string) (d api.NodeList, err error) {
		m, err := cli.ParseMember("", arg)
		if err != nil {
			return d, err
		}
		if out == "" {
			out = local.NodeDir(filepath.Dir(filepath.Clean(n.CA)), m.Node)
		}
		return n.Add(ctx, m, out)
	})
}

const nodeRemoveHelp = `Removes a node. A spare takes over its votes, so a cluster without a spare needs a new
node first. When all voters have all data, the node destroys its data keys and exits with
code 7. Its certificates are no longer renewed.

--force removes a dead node, even if fewer voters remain. Its disk stays readable, so no
erasure counts as complete until you confirm with --destroyed that the disk is gone.`

func newNodeRemove(a *cli.App) *cobra.Command {
	var ca string
	var force, destroyed bool
	c := &cobra.Command{
		Use: "rm NODE", Short: "Remove a node from the running cluster", Long: nodeRemoveHelp,
		Example: "  sealmq node rm n1\n  sealmq node rm n2 --force --destroyed",
	}
	c.Flags().BoolVar(&force, "force", false, "remove a dead node")
	c.Flags().BoolVar(&destroyed, "destroyed", false, "confirm that the disk of a dead node cannot be read any more")
	return changing(a, c, &ca, func(ctx context.Context, n *ops.NodeChange, name string) (api.NodeList, error) {
		return n.Remove(ctx, name, force, destroyed)
	})
}
