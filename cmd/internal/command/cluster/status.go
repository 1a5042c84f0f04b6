// Package cluster implements the commands that inspect and maintain a running cluster.
package cluster

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/wire"
)

const statusHelp = `Shows whether the cluster can store messages and how many more node failures it can
tolerate, then lists its nodes and groups. For operators, this works without a quorum.
In any state other than OK or DEGRADED, the cluster cannot store messages and the exit
code is 5:

  NO_QUORUM     a group has no majority of its replicas up and connected
  NO_LEADER     a group has no leader that responds
  FULL          a node's disk is nearly full; receiving still works
  CLOSED        the cluster was restored and has not been opened yet
  TIME_AHEAD    the cluster's time is over a day ahead of its clocks: see sealmq clock
  OUTDATED      upgraded nodes serve no mail until the named nodes are upgraded too

RESERVE is the part of FREE that a node keeps in a file, to release when its disk is
full. A node is in one of these states:

  ok            running normally
  starting      running, but not ready: it has just started, or it has no leader
  unreachable   down, or cut off from the other nodes
  full          nearly out of disk space, so the cluster rejects sends
  seeding       receiving a snapshot of the data from another node
  stalled       running, but a write to its disk is hanging

With --since, it also shows the past health, the changes of nodes and leaders, and the
traffic, in UTC. The nodes keep 24 hours. The past does not affect the exit code. A time
of day is local, unless it ends with UTC. A shorter period is shown in shorter steps.`

// NewStatusCommand returns the command "sealmq status".
func NewStatusCommand(a *cli.App) *cobra.Command {
	var past historyFlags
	c := &cobra.Command{
		Use: "status", Short: "Show the health of the cluster", Args: cobra.NoArgs, Long: statusHelp,
		Example: "  sealmq status --since 12h\n  sealmq status --since 03:10 --until 03:30",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := past.parse(cmd); err != nil {
				return err
			}
			a.AcceptAnyNodeVersion()
			return a.With(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				err := showStatus(ctx, a, c, &past)
				if past.Mailbox != "" && errors.Is(err, client.CodePermissionDenied) {
					return past.showMailbox(ctx, a, c)
				}
				return err
			})
		},
	}
	past.register(c)
	return c
}

func showStatus(ctx context.Context, a *cli.App, c *client.Client, past *historyFlags) error {
	s, err := doctor.Status(ctx, c)
	if err != nil {
		return err
	}
	d := api.StatusWithHistory{Status: api.StatusOf(s)}
	if past.Since == 0 {
		err = a.Out.Document(d.Status)
	} else if d.History, err = past.readHistory(ctx, c); err == nil {
		err = a.Out.Document(d)
	}
	if why, ok := fail.CannotStore[s.Health]; ok && err == nil {
		return why
	}
	return err
}

const capacityHelp = `Shows how much disk space each node has left before the cluster rejects sends, when that
space will run out, and how much space a message and a mailbox use.

A node stores only the mail groups that it holds, so more nodes add space until each has
one group: G groups with three copies can use up to 3G nodes. The command shows that
limit. Its estimates assume that messages are spread evenly over the groups.

The trend covers the last day and includes other programs that use the same disk. It is
available 20 minutes after a node starts. With --rate, the command also estimates the
space for a planned load.`

// leastRate and mostLoadBytes keep the figures of a load within 63 bits.
const leastRate, mostLoadBytes = 0.0001, 1e18

// NewCapacityCommand returns the command "sealmq capacity".
func NewCapacityCommand(a *cli.App) *cobra.Command {
	var l api.Load
	var size, keep string
	c := &cobra.Command{
		Use: "capacity", Short: "Show disk capacity and when it will run out", Long: capacityHelp, Args: cobra.NoArgs,
		Example: "  sealmq capacity --rate 200 --size 4KiB --keep 3d",
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if l.BodyBytes, err = parse.Size(size); err != nil || l.BodyBytes > wire.BodyBytes {
				return fail.Usage("--size %s: must be a size from 1B to 1MiB", size)
			}
			if l.Keep, err = parse.Span(keep); err != nil {
				return fail.Usage("--keep: %v", err)
			}
			planned := cmd.Flags().Changed("rate") || cmd.Flags().Changed("keep")
			if planned && !(l.Rate >= leastRate && l.Bytes() < mostLoadBytes) {
				return fail.Usage("--rate must be at least %v messages per second, and the total load "+
					"less than an exabyte", leastRate)
			}
			return a.With(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				s, err := admin.New(c).Status(ctx)
				if err != nil {
					return err
				}
				d := api.CapacityOf(s, l)
				if len(d.Nodes) == 0 {
					return &fail.Error{Exit: fail.ExitFailure, Code: "unsupported",
						Message: "no node reports its disk usage",
						Hint:    "run sealmq doctor to find the cause"}
				}
				return a.Out.Document(d)
			})
		},
	}
	c.Flags().Float64Var(&l.Rate, "rate", 0, "plan for `N` messages per second")
	c.Flags().StringVar(&size, "size", "1KiB", "`SIZE` of a message's body")
	c.Flags().StringVar(&keep, "keep", "1d",
		"with --rate: the `TIME` that messages are stored before they are consumed")
	return c
}
