package cluster

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/clidoc"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodes"
)

const upgradeHelp = `During a rolling upgrade, old and new nodes work together, and each node can be rolled
back to its previous version. Features that require the new version stay disabled.
Finish the upgrade when all nodes run the new version and you no longer need to roll
back.`

// NewUpgradeCommand returns the command "sealmq upgrade".
func NewUpgradeCommand(a *cli.App) *cobra.Command {
	return cli.Group("upgrade", "Show and finish an upgrade of the cluster", upgradeHelp, newUpgradeStatus(a),
		newUpgradeFinish(a))
}

const upgradeStatusHelp = `Shows which version each node runs and whether the upgrade can be finished. The states
are:

  finished   all nodes run the same version, and all its features are enabled
  ready      all nodes support features that are not enabled yet; you can finish the upgrade
  waiting    some nodes do not respond, or run an older version than other nodes or
             this program

KNOWS LEVEL is the highest feature level that the node supports, followed by the highest
level that any node or this program supports.`

func newUpgradeStatus(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the progress of an upgrade", Long: upgradeStatusHelp, Args: cobra.NoArgs,
		PreRun: func(*cobra.Command, []string) { a.AcceptAnyNodeVersion() },
		RunE: a.Run(func(ctx context.Context, c *client.Client, _ []string) error {
			s, err := admin.New(c).Status(ctx)
			if err != nil {
				return err
			}
			return a.Out.Document(clidoc.UpgradeOf(s).Strict())
		}),
	}
}

const upgradeFinishHelp = `Enables all features that the nodes support. Afterwards, no node can be rolled back: an
older version refuses to start and leaves the data unchanged.

From feature level 8, retries take turns in every mailbox. If a mailbox needs
retry-order=oldest, set that after this command.`

func newUpgradeFinish(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "finish", Short: "Enable the new version's features; this cannot be undone", Long: upgradeFinishHelp,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !a.Yes {
				return fail.Usage("after this step, no node can be rolled back to an older version: add --yes to " +
					"confirm")
			}
			a.AcceptAnyNodeVersion()
			return a.With(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				if err := admin.New(c).FinishUpgrade(ctx); err != nil {
					return fail.HintOn(client.CodePreconditionFailed, err,
						"upgrade and start that node first. To find it, run: sealmq upgrade status")
				}
				s, err := admin.New(c).Status(ctx)
				if err != nil {
					return err
				}
				return a.Out.Document(clidoc.UpgradeOf(s))
			})
		},
	}
}

const restartAllHelp = `Performs a rolling restart of the named nodes, or of all nodes, while the cluster keeps
serving clients. Each node restarts with the binary and configuration that are currently
on its host. The process id stays the same, so no supervisor is needed, and systemd or a
container runtime does not see an exit.

First, every node must have full copies of its groups, and each selected node checks
that it could start again. Then one node at a time transfers its leadership, completes its
requests in flight and restarts. The next node follows after all nodes have had full
copies again for the --pause duration.

If any check fails, the command stops, prints the reason and restarts no further nodes.
The exit code is 9 if a node had already been restarted.`

func newRestartAll(a *cli.App) *cobra.Command {
	var r nodes.RollingRestart
	c := &cobra.Command{
		Use: "restart-all [NODE...]", Short: "Restart the nodes one at a time, without downtime",
		Long: restartAllHelp, Example: `  sealmq --as admin node restart-all --dry-run   # which versions would run?`,
	}
	c.Flags().DurationVar(&r.Wait, "wait", 5*time.Minute, "time limit for a restarted node to catch up")
	c.Flags().DurationVar(&r.Pause, "pause", 5*time.Second, "how long to watch a restarted node")
	c.Flags().BoolVar(&r.DryRun, "dry-run", false, "only check that the nodes could be restarted")
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if r.Wait <= 0 || r.Pause < 0 {
			return fail.Usage("--wait must be greater than zero, and --pause must not be negative")
		}
		return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			r.Env, r.Confirmed = a.Env(), a.Yes
			d, err := r.Run(ctx, c, args)
			if d != nil {
				return cmp.Or(err, a.Out.Document(d)) // a failed restart matters more than a closed stdout
			}
			return err
		})
	}
	return c
}

const clockConfirmHelp = `Confirms that the nodes' clocks are correct. "sealmq status" shows when this is needed,
which happens in two cases.

The time has jumped forward, for example after an outage of more than 5 minutes. The
cluster cannot distinguish an outage from a wrong clock, so it starts a clock hold. It
keeps serving clients, but TTLs and delays follow the time from before the jump, and
scheduled backups are paused. The hold ends when all clocks have agreed for 5 minutes,
or when you run this command. Messages whose TTL has passed are then deleted.

The clocks were ahead for more than 5 minutes and have been corrected, so the cluster's
time is still ahead of them. This command sets the cluster's time back. Doing so does
not restore messages or leases, lift blocks, or drop idempotency keys.

The command is refused unless this machine's clock agrees with the nodes' clocks. It is
recorded in the audit log.`

// NewClockCommand returns the command "sealmq clock".
func NewClockCommand(a *cli.App) *cobra.Command {
	return cli.Group("clock", "Confirm the cluster's time after an outage or a wrong clock", "", &cobra.Command{
		Use: "confirm", Short: "Confirm that the nodes' clocks are correct", Long: clockConfirmHelp,
		Args:   cobra.NoArgs,
		PreRun: func(*cobra.Command, []string) { a.AcceptAnyNodeVersion() },
		RunE: a.Run(func(ctx context.Context, c *client.Client, _ []string) error {
			s, err := admin.New(c).Status(ctx)
			if refused := admin.New(c).ConfirmClock(ctx); refused != nil || err != nil {
				return cmp.Or(refused, err) // the first names the permission that is missing
			}
			return a.Out.Document(api.Clock{Kind: "ClockConfirmed", TimeState: api.TimeStateOf(s)})
		}),
	})
}
