package node

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodeconfig"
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

Messages that only the lost nodes had are lost. Without --yes, no log entry is changed.
Erasures and losses of access are applied again from the backup destination's ledger.
The command warns if a backup is newer than this node in a group that it would recover.

With --lost, only the groups that have no quorum without those nodes are recovered, and
all surviving nodes keep their data.

1. Stop one surviving node of such a group, and keep all other survivors running.
2. Run "sealmq recover --lost NODES --yes" on it, and start it. The command recovers the
   groups of which this node has the latest entries, and names a node for each other one.
3. Repeat both steps on the nodes that it names.
4. Remove each lost node with "sealmq node rm NAME --force", or give it an empty data
   directory with "sealmq reseed". The survivors refuse its old data.

Without --lost, one node continues alone, and all others must be reseeded. That node must
hold every group, as each node of a three-node cluster does.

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
	c := &cobra.Command{
		Use: "recover --config FILE", Short: "Recover from quorum loss, using the surviving nodes", Long: recoverHelp,
	}
	lost := c.Flags().StringSlice("lost", nil, "recover only the groups that have no quorum without these `NODES`")
	groups := c.Flags().IntSlice("lost-groups", nil,
		"with --lost, go on although no copy of these mail `GROUPS` is left")
	var variables map[string][]byte
	c.PreRun = func(cmd *cobra.Command, _ []string) { // The command is about to give up the rights of root.
		variables = readNodeVariables(cmd.Flag("config").Value.String())
	}
	return onNode(a, c, func(ctx context.Context, config *nodeconfig.Config) (err error) {
		o := config.Options()
		var ends []broker.GroupEnd
		switch {
		case len(*lost) > 0:
			ends, err = broker.RecoverGroups(ctx, o, *lost, a.Yes, *groups...)
		case c.Flags().Changed("lost"): // an empty shell variable must not shut out all other nodes
			return fail.Usage("--lost is empty: name the lost nodes, as in --lost n2,n5")
		case len(*groups) > 0:
			return fail.Usage("--lost-groups requires --lost NODES")
		case a.Yes:
			ends, err = broker.Recover(o)
		default:
			ends, err = broker.Inspect(o)
		}
		if refusal, ok := errors.AsType[*broker.RecoveryError](err); ok {
			return &fail.Error{
				Exit: fail.ExitConflict, Code: "precondition_failed", Message: refusal.Reason, Hint: refusal.Advice,
			}
		} else if wrong, ok := errors.AsType[*broker.ConfigError](err); ok && wrong.Option == "--lost" {
			return fail.Usage("%v", wrong)
		} else if err != nil {
			return config.Place(err)
		}
		d := api.Recover{Kind: "Recover", Node: o.Node, Alone: a.Yes && len(*lost) == 0, Lost: *lost}
		for _, e := range ends {
			d.Groups = append(d.Groups, api.RecoverGroup{Group: e.Group, Term: e.Term,
				LastIndex: api.Uint64(e.Index), WrittenAt: api.Time(e.Written), Absent: e.Absent,
				RecoverOn: e.RecoverOn, Recovered: a.Yes && e.RecoverOn == o.Node})
		}
		useVariables(variables)
		if len(*lost) == 0 || ends[0].RecoverOn == o.Node {
			previewLedger(ctx, a, o)
		}
		d.Newer = previewBackups(ctx, a, o, ownGroups(o.Node, ends, len(*lost) == 0))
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
