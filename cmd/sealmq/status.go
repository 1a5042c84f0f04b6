package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
)

const statusHelp = `Shows whether the cluster can store messages and how many more nodes it can lose, then
its nodes and groups. The exit code is 5 if a group has no leader. A node is

  ok            at work
  starting      running, and not ready yet
  unreachable   not running, or cut off from the others
  full          nearly out of disk space: the cluster takes no messages
  seeding       copying what it lacks from the other nodes`

var errNoQuorum = &failure{
	exit: exitUnreachable, code: "no_quorum", again: true,
	message: "a group has no leader: it stores no messages until a majority of the nodes is back",
	hint:    "start the nodes that are not ok, or look at their logs",
}

func newStatus(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the health of the cluster", Args: cobra.NoArgs, Long: statusHelp,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.with(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				s, err := c.Status(ctx)
				if err != nil {
					return err
				}
				d := statusOf(s)
				if err := a.out.document(d); err != nil {
					return err
				}
				if d.Health == "no_quorum" {
					return errNoQuorum
				}
				return nil
			})
		},
	}
}

func statusOf(s *client.Status) statusDoc {
	d := statusDoc{
		Kind: "Status", Cluster: s.Cluster, Health: s.Health, CanLose: s.CanLose,
		Nodes: []statusNode{}, Groups: []statusGroup{},
	}
	if s.Backups != nil {
		d.Backups = backupStatusOf(s.Backups, time.Now())
	}
	for _, n := range s.Nodes {
		d.Nodes = append(d.Nodes, statusNode{
			Node: n.Node, Address: n.Address, State: n.State, Version: n.Version,
			CertificateEnds: stamp(n.CertificateEnds),
		})
	}
	for _, g := range s.Groups {
		applied := map[string]index64{}
		for node, index := range g.Applied {
			applied[node] = index64(index)
		}
		d.Groups = append(d.Groups, statusGroup{int(g.Group), g.Leader, g.Term, g.Commit, applied})
	}
	return d
}
