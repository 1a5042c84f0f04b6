package node

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/cmd/internal/api"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/fail"
	"github.com/sealmq/sealmq/cmd/internal/nodeconfig"
)

const reseedHelp = `Prepares a stopped node to copy a snapshot of the cluster's state from the other nodes
at its next start. The node then also fetches the messages that it is missing.

If the stores are corrupt, run this command and start the node. The old stores are kept
until the new state is complete, and messages that are still readable are preserved.

If the disk is lost, or the journal, a key ring or the NODE file is corrupt, move the
rest of the data directory aside, run this command and start the node. The node gets a
new data directory. Never start it with the old directory again: it could vote twice in
an election.

A node that was down for too long copies a snapshot automatically. To add a node, use
"sealmq node add". When run as root, this command acts as the owner of the node's files.`

// NewReseedCommand returns the command "sealmq reseed".
func NewReseedCommand(a *cli.App) *cobra.Command {
	return onNode(a, &cobra.Command{
		Use: "reseed --config FILE", Short: "Repair a node with a snapshot from the other nodes", Long: reseedHelp,
	}, func(ctx context.Context, c *nodeconfig.Config) error {
		o := c.Options()
		if err := broker.CheckMember(ctx, o); err != nil {
			return c.Place(err)
		}
		replica, err := broker.Reseed(o)
		if err != nil {
			return c.Place(err)
		}
		return a.Out.Document(api.Reseed{Kind: "Reseed", Node: o.Node, Replica: replica})
	})
}

const recoverHelp = `Recovers from a permanent loss of quorum, when more than half of a group's voters have
lost their data. The surviving nodes cannot continue automatically, because they may be
missing messages that the cluster had confirmed as stored, and cannot detect this.

Recovery needs a node that holds every group, as each node of a three-node cluster does.
On any other node, the command shows the missing groups as absent and refuses --yes. If
no surviving node holds every group, bring a lost node back with its data, or restore a
backup with "sealmq backup restore".

1. Stop all nodes. Run "sealmq recover" on each node that still has data. This changes
   no log entry, and shows the node's log position in each group.
2. Choose the most up-to-date node: compare the term first, then the last entry. Run
   "sealmq recover --yes" on that node, and start it. The cluster continues from that
   node's data alone. Messages that only the other nodes had are lost.
3. On every other node, move the data directory aside, run "sealmq reseed", and start
   the node. A group serves clients as soon as a second node has joined it.

Never start a node with a data directory that you moved aside.`

// NewRecoverCommand returns the command "sealmq recover".
func NewRecoverCommand(a *cli.App) *cobra.Command {
	return onNode(a, &cobra.Command{
		Use: "recover --config FILE", Short: "Recover from quorum loss, using one surviving node", Long: recoverHelp,
	}, func(_ context.Context, c *nodeconfig.Config) error {
		o := c.Options()
		look := broker.Inspect
		if a.Yes {
			look = broker.Recover
		}
		ends, err := look(o)
		if err != nil {
			return c.Place(err)
		}
		d := api.Recover{Kind: "Recover", Node: o.Node, Alone: a.Yes}
		for _, e := range ends {
			d.Groups = append(d.Groups, api.RecoverGroup{Group: e.Group, Term: e.Term,
				LastIndex: api.Uint64(e.Index), WrittenAt: api.Time(e.Written), Absent: e.Absent})
		}
		return a.Out.Document(d)
	})
}

// onNode completes a command that runs on the node whose configuration file --config names.
func onNode(a *cli.App, c *cobra.Command, run func(context.Context, *nodeconfig.Config) error) *cobra.Command {
	file := c.Flags().String("config", "", "configuration `FILE` of the node")
	c.Args, c.RunE = cobra.NoArgs, func(cmd *cobra.Command, _ []string) error {
		if *file == "" {
			return fail.ErrNoConfig
		}
		config, err := a.LoadNode(*file, nil)
		if err != nil {
			return err
		}
		return run(cmd.Context(), config)
	}
	return c
}
