package cluster

import (
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/api"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/fail"
	"github.com/sealmq/sealmq/cmd/internal/ops"
)

const nodeHelp = `Nodes join and leave while the cluster serves clients. Every node stores all messages.
Three or five nodes vote, and any others are spares, which take over the votes of nodes
that are removed.

Each change is recorded in the cluster, which then carries it out. The command only shows
the progress, so you can interrupt it and run it again.`

// NewNodeCommand returns the command "sealmq node".
func NewNodeCommand(a *cli.App) *cobra.Command {
	return cli.Group("node", "List, add, remove, move and restart nodes", nodeHelp, newNodeList(a), newNodeAdd(a),
		newNodeRemove(a), newNodeCancel(a), newNodeMove(a), newRestartAll(a))
}

func newNodeList(a *cli.App) *cobra.Command {
	var all bool
	c := &cobra.Command{
		Use: "ls", Short: "List the nodes, and what each is waiting for", Args: cobra.NoArgs,
		RunE: a.Run(func(ctx context.Context, c *client.Client, _ []string) error {
			l, err := admin.New(c).Layout(ctx)
			if err != nil {
				return err
			}
			return a.Out.Document(api.NodeListOf(l, all))
		}),
	}
	c.Flags().BoolVar(&all, "all", false, "also list removed nodes whose disks are destroyed")
	return c
}

// changing completes a command that changes nodes. ca, unless it is nil, is the value of --ca.
func changing(a *cli.App, c *cobra.Command, ca *string,
	change func(context.Context, *ops.NodeChange, string) (api.NodeList, error)) *cobra.Command {
	var n ops.NodeChange
	c.Flags().BoolVar(&n.NoWait, "no-wait", false, "return as soon as the change is recorded")
	if ca != nil {
		c.Flags().StringVar(ca, "ca", "", "`DIR` with the cluster's CAs (default: next to the context file)")
	}
	c.Args, c.RunE = cobra.ExactArgs(1), func(cmd *cobra.Command, args []string) (err error) {
		if n.Context, err = a.ContextFile(); err == nil && ca != nil {
			n.CA, err = a.CADir(*ca)
		}
		if err != nil {
			return err
		}
		return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			n.Env, n.Admin = a.Env(), admin.New(c)
			d, err := change(ctx, &n, args[0])
			if err != nil {
				return err
			}
			return a.Out.Document(d)
		})
	}
	return c
}

func newNodeCancel(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "cancel NODE", Short: "Keep a node that is being removed",
		Long: "Takes back an unfinished \"sealmq node rm\". That is possible until the node begins to\n" +
			"destroy its keys. If a spare has taken over its votes, the node becomes a spare.",
	}
	return changing(a, c, nil, func(ctx context.Context, n *ops.NodeChange, name string) (api.NodeList, error) {
		return n.Cancel(ctx, name)
	})
}

const clusterSetHelp = `Sets the number of nodes that vote in each group. A send succeeds when a majority of
them has stored the message. With copies=3 one node may fail, and with copies=5 two may.

To go to five, add nodes first. To go back to three, set copies=3 and then remove nodes.`

// NewClusterCommand returns the command "sealmq cluster".
func NewClusterCommand(a *cli.App) *cobra.Command {
	set := &cobra.Command{
		Use: "set copies=3|5", Short: "Set how many nodes vote in each group", Long: clusterSetHelp,
		Example: "  sealmq cluster set copies=5",
	}
	return cli.Group("cluster", "Change the settings of the whole cluster", "",
		changing(a, set, nil, func(ctx context.Context, n *ops.NodeChange, arg string) (d api.NodeList, err error) {
			value, known := strings.CutPrefix(arg, "copies=")
			copies, err := strconv.Atoi(value)
			if !known || err != nil {
				return d, fail.Usage("%q is not a setting of the cluster: use copies=3 or copies=5", arg)
			}
			return n.SetCopies(ctx, copies)
		}))
}
