package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/doctor"
	"github.com/sealmq/sealmq/internal/human"
)

const statusHelp = `Shows whether the cluster can store messages and how many more nodes it can lose, then
its nodes and groups. An operator needs no quorum for that. Unless the cluster is OK or
DEGRADED, it cannot store messages, and the exit code is 5:

  NO_QUORUM     fewer than a majority of the nodes work together
  NO_LEADER     a group has no leader that answers
  FULL          the disk of a node is nearly full; receiving goes on
  CLOSED        the cluster was restored, and is not open yet
  TIME_AHEAD    the cluster's time is over a day ahead of its clocks: see sealmq clock

RESERVE is the part of FREE that a node holds as a file, for when its disk is full. A node is

  ok            at work
  starting      running, and not ready yet
  unreachable   not running, or cut off from the others
  full          nearly out of disk space: the cluster takes no messages
  seeding       copying what it lacks from the other nodes
  stalled       running, but a write to its disk does not return`

// cannotStore has the error for each health in which a cluster takes no messages.
var cannotStore = map[string]*failure{
	client.HealthNoQuorum: unhealthy("no_quorum",
		"fewer than a majority of the nodes are at work: the cluster stores no messages until they are"),
	client.HealthNoLeader: unhealthy("no_leader", "a group has no leader that answers: it stores no messages"),
	client.HealthFull:     unhealthy("full", "the disk of a node is nearly full: the cluster takes no messages"),
	client.HealthClosed:   unhealthy("closed", "the cluster was restored, and is closed to services"),
	client.HealthTimeAhead: unhealthy("time_ahead",
		"the cluster's time is more than a day ahead of the clocks of its nodes: clients refuse to send"),
}

func unhealthy(code, message string) *failure {
	return &failure{
		exit: exitUnreachable, code: code, again: true, message: message, hint: "sealmq doctor says what to do",
	}
}

func newStatus(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the health of the cluster", Args: cobra.NoArgs, Long: statusHelp,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.with(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				s, err := doctor.Status(ctx, c)
				if err != nil {
					return err
				}
				d := statusOf(s)
				if err := a.out.document(d); err != nil {
					return err
				}
				if why, ok := cannotStore[s.Health]; ok {
					return why
				}
				return nil
			})
		},
	}
}

func statusOf(s *client.Status) statusDoc {
	d := statusDoc{
		Kind: "Status", Cluster: s.Cluster, Health: s.Health, CanLose: s.CanLose,
		Nodes: []statusNode{}, Groups: []statusGroup{}, Stores: s.Stores(),
	}
	if t := timeStateOf(s); t != (timeState{}) {
		d.Time = &t
	}
	if s.Backups != nil {
		d.Backups = backupStatusOf(s.Backups, time.Now())
	}
	for _, n := range s.Nodes {
		node := statusNode{
			Node: n.Node, Address: n.Address, State: n.State, Version: human.Version(n.Version),
			CertificateEnds: stamp(n.CertificateEnds),
		}
		if i := n.Info; i != nil {
			node.Disk = &statusDisk{i.Disk.Total, i.Disk.Free, i.Disk.Reserve}
		}
		d.Nodes = append(d.Nodes, node)
	}
	for _, z := range s.Zones() {
		d.Zones = append(d.Zones, statusZone(z))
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
