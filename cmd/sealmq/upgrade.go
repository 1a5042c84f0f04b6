package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/human"
)

const upgradeHelp = `During an upgrade, old and new nodes work together, and each node can go back to the
version that it ran before. What only the new version knows is not used yet. When all
nodes run it, and you do not want to go back, finish the upgrade.`

func newUpgrade(a *app) *cobra.Command {
	c := group("upgrade", "Show and finish an upgrade of the cluster", newUpgradeStatus(a), newUpgradeFinish(a))
	c.Long = upgradeHelp
	return c
}

const upgradeStatusHelp = `Shows which version each node runs, and whether the upgrade can be finished. The state is

  finished   all nodes run one version, and the cluster uses everything that it knows
  ready      all nodes know more than the cluster uses: finish the upgrade when you like
  waiting    some nodes run an older version than other nodes or than this program,
             or do not answer`

func newUpgradeStatus(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show how far an upgrade is", Long: upgradeStatusHelp, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.with(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				s, err := c.Status(ctx)
				if err != nil {
					return err
				}
				return a.out.document(upgradeOf(s).doubted())
			})
		},
	}
}

const upgradeFinishHelp = `Lets the cluster use everything that its nodes know. After that no node can go back to an
older version: it would refuse to start, and change nothing.`

func newUpgradeFinish(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "finish", Short: "Use what all nodes know; there is no way back", Long: upgradeFinishHelp,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !a.yes {
				return usage("after this no node can go back to an older version: add --yes to confirm")
			}
			return a.with(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				if err := c.FinishUpgrade(ctx); err != nil {
					return hintOn(client.CodePreconditionFailed, err,
						"upgrade and start that node first. See which one it is with: sealmq upgrade status")
				}
				s, err := c.Status(ctx)
				if err != nil {
					return err
				}
				return a.out.document(upgradeOf(s))
			})
		},
	}
}

type upgradeDoc struct {
	Kind   string        `json:"kind"`
	State  string        `json:"state"`  // finished, ready or waiting
	Level  int           `json:"level"`  // the feature level that all groups have
	Newest int           `json:"newest"` // the highest level that a node knows
	Nodes  []upgradeNode `json:"nodes"`
}

type upgradeNode struct {
	Node    string `json:"node"`
	State   string `json:"state"`
	Version string `json:"version"`
	Level   int    `json:"level"` // the highest that it knows; 0 if it does not answer
}

func upgradeOf(s *client.Status) upgradeDoc {
	d := upgradeDoc{Kind: "Upgrade", Nodes: []upgradeNode{}}
	for i, g := range s.Groups {
		if i == 0 || g.Level < d.Level {
			d.Level = g.Level
		}
	}
	for _, n := range s.Nodes {
		d.Newest = max(d.Newest, n.Level)
		d.Nodes = append(d.Nodes, upgradeNode{n.Node, n.State, human.Version(n.Version), n.Level})
	}
	older := func(n client.NodeStatus) bool { return n.Level < d.Newest }
	switch {
	case s.Upgraded():
		d.State = "finished"
	case slices.ContainsFunc(s.Nodes, older):
		d.State = "waiting"
	default:
		d.State = "ready"
	}
	return d
}

// doubted takes "finished" back if there is nothing to finish only because nodes have not been upgraded yet.
func (d upgradeDoc) doubted() upgradeDoc {
	differs := func(n upgradeNode) bool { return n.Version != d.Nodes[0].Version || n.Level < machine.Level }
	if d.State == "finished" && slices.ContainsFunc(d.Nodes, differs) {
		d.State = "waiting"
	}
	return d
}

func (d upgradeDoc) render(p *page) {
	switch d.State {
	case "finished":
		p.line("finished: the cluster uses everything that its nodes know")
	case "ready":
		p.line("ready: all nodes know more than the cluster uses. Finish with: sealmq upgrade finish --yes")
	default:
		p.line("waiting: not all nodes are known to run the newest version")
	}
	rows := make([][]string, len(d.Nodes))
	for i, n := range d.Nodes {
		level := "?"
		if n.Level > 0 {
			level = strconv.Itoa(n.Level)
		}
		rows[i] = []string{n.Node, n.State, n.Version, fmt.Sprintf("%s of %d", level, max(d.Newest, machine.Level))}
	}
	p.table([]string{"NODE", "STATE", "VERSION", "KNOWS LEVEL"}, rows)
}
