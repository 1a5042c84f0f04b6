package cluster

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodes"
	"github.com/sealmq/sealmq/manage/parse"
)

const nodeHelp = `Nodes join and leave while the cluster serves clients. Each group of mailboxes lives on
three or five of the nodes, so more nodes add capacity. The cluster moves groups to
balance the nodes, to spread each group over zones, and to replace nodes that stay down.

Each change is recorded in the cluster, which then carries it out. The command only shows
the progress, so you can interrupt it and run it again.`

// NewNodeCommand returns the command "sealmq node".
func NewNodeCommand(a *cli.App) *cobra.Command {
	return cli.Group("node", "List, add, remove, move and restart nodes", nodeHelp, newNodeList(a), newNodeAdd(a),
		newNodeBundle(a), newNodeInstall(a), newNodeAdopt(a), newNodeRemove(a), newNodeCancel(a), newNodeMove(a),
		newRestartAll(a))
}

func newNodeList(a *cli.App) *cobra.Command {
	var all bool
	c := &cobra.Command{
		Use: "ls", Short: "List the nodes, their groups, and the running moves", Args: cobra.NoArgs,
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
	change func(context.Context, *nodes.Change, string) (api.NodeList, error)) *cobra.Command {
	var n nodes.Change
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
			n.Env, n.Admin, n.Leave = a.Env(), admin.New(c), a.Leave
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
			"destroy its keys. If it has passed groups on, it gets a fair share back.",
	}
	return changing(a, c, nil, func(ctx context.Context, n *nodes.Change, name string) (api.NodeList, error) {
		return n.Cancel(ctx, name)
	})
}

const clusterSetHelp = `Changes one or more settings of the running cluster. "sealmq node ls" shows them.

copies=3|5 is the number of nodes that hold each group. A send succeeds when a majority
of them has stored the message. With 3 copies one node may fail, and with 5 two may. To
go to five, add nodes first. The command waits until all groups have their copies.

repair-after=DURATION|off is how long a node may be down before other nodes take its
groups (default 30m).

move-rate=SIZE|off limits each move of a group to that many bytes per second (default
50MiB).

leader-zone=ZONE|off makes the nodes of one zone lead the groups, once they have been
healthy for 30 seconds (default off). Other nodes lead while that zone is down.

accept-voters=N ends the state DEGRADED of groups that have lost voters and still have N.
They grow again if you add nodes, and the next loss of a voter degrades them again.`

// NewClusterCommand returns the command "sealmq cluster".
func NewClusterCommand(a *cli.App) *cobra.Command {
	var settings nodes.ClusterSettings
	set := &cobra.Command{
		Use: "set NAME=VALUE...", Short: "Set the number of copies, the repair delay and other settings",
		Long:    clusterSetHelp,
		Example: "  sealmq cluster set copies=5\n  sealmq cluster set repair-after=2h move-rate=off",
		PreRunE: func(_ *cobra.Command, args []string) (err error) {
			settings, err = parseClusterSettings(args)
			return err
		},
	}
	changing(a, set, nil, func(ctx context.Context, n *nodes.Change, _ string) (api.NodeList, error) {
		return n.Set(ctx, settings)
	})
	set.Args = cobra.MinimumNArgs(1)
	return cli.Group("cluster", "Start a new cluster, or change its settings", "", newClusterStart(a), set)
}

func parseClusterSettings(args []string) (s nodes.ClusterSettings, err error) {
	for _, arg := range args {
		name, value, ok := strings.Cut(arg, "=")
		if !ok {
			return s, fail.Usage("%s: must be NAME=VALUE, such as copies=5", arg)
		}
		switch name {
		case "copies":
			s.Copies = new(int)
			*s.Copies, err = parse.Count(value)
		case "accept-voters":
			s.AcceptVoters = new(int)
			*s.AcceptVoters, err = parse.Count(value)
		case "repair-after":
			if s.RepairAfter = new(time.Duration); !parse.IsOff(value) {
				*s.RepairAfter, err = parse.Span(value)
			}
		case "leader-zone":
			if value == "" {
				return s, fail.Usage("%s: must be a zone or off", arg)
			}
			if s.LeaderZone = new(string); value != "off" { // Other words for off, such as 0, can be zones.
				*s.LeaderZone = value
			}
		case "move-rate":
			s.MoveRate = new(int64)
			*s.MoveRate, err = parse.ByteRate(value)
		default:
			return s, fail.Usage("%q is not a setting of the cluster: use accept-voters, copies, leader-zone, "+
				"repair-after or move-rate", arg)
		}
		if err != nil {
			return s, fail.Usage("%s: %v", arg, err)
		}
	}
	return s, nil
}
