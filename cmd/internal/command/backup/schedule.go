package backup

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
)

const scheduleHelp = `Sets how often the cluster creates a backup. The interval is roughly how much data you
would lose with the site: the recovery point objective (RPO). The schedule continues
after a failover. Settings that you omit are unchanged.

The command prints the requests and uploads to expect in 30 days. It estimates them from
the newest backup, so run it again, without flags, once the schedule is under way.`

const (
	month = 30 * 24 * time.Hour
	// thinBelow is the interval below which the command advises thinning.
	thinBelow = 5 * time.Minute
)

// scheduler has the flags of "backup schedule".
type scheduler struct {
	*cli.App
	every, rate string
	wanted      client.BackupSchedule
}

func newSchedule(a *cli.App) *cobra.Command {
	s := &scheduler{App: a}
	c := &cobra.Command{
		Use: "schedule", Short: "Schedule automatic backups", Long: scheduleHelp, Args: cobra.NoArgs,
		PreRunE: s.parseFlags, RunE: a.Run(s.run),
	}
	c.Flags().StringVar(&s.every, "every", "", "`TIME` between backups, such as 10s or 5m, or off")
	c.Flags().StringVar(&s.rate, "rate", "", "write at most `SIZE` per second, such as 20MiB, or off")
	return c
}

func (s *scheduler) parseFlags(*cobra.Command, []string) (err error) {
	if s.every != "" && !parse.IsOff(s.every) {
		if s.wanted.Every, err = parse.Span(s.every); err != nil || s.wanted.Every <= 0 {
			return fail.Usage("--every %s: must be a duration such as 5m, 1h or 1d, or off", s.every)
		}
	}
	s.wanted.Rate, err = parseRate(s.rate)
	return err
}

func (s *scheduler) run(ctx context.Context, c *client.Client, _ []string) error {
	b, err := s.changeSchedule(ctx, c)
	if err != nil {
		return fail.OperatorsOnly(err)
	}
	d := api.BackupStatusOf(b, time.Now())
	if b.Schedule.Every == 0 {
		return s.Out.Document(d)
	}
	if status, err := admin.New(c).Status(ctx); err == nil {
		d.Month = estimateMonth(b, len(status.Groups))
	} else {
		s.Out.Say("the cost of the schedule cannot be estimated now: %v", err)
	}
	err = s.Out.Document(d)
	if b.Schedule.Every < thinBelow {
		s.Out.Say("prune keeps all of these backups, unless you add this to its job: --thin 5m")
	}
	return err
}

func (s *scheduler) changeSchedule(ctx context.Context, c *client.Client) (*client.Backups, error) {
	b, err := admin.New(c).Backups(ctx)
	if err != nil || s.every == "" && s.rate == "" {
		return b, err
	}
	if s.every == "" {
		s.wanted.Every = b.Schedule.Every
	}
	if s.rate == "" {
		s.wanted.Rate = b.Schedule.Rate
	}
	return admin.New(c).ScheduleBackups(ctx, s.wanted)
}

// estimateMonth assumes that every backup uploads as much as the newest. groups includes the control group.
func estimateMonth(b *client.Backups, groups int) *api.BackupMonth {
	m := &api.BackupMonth{Backups: int64(month / b.Schedule.Every), Basis: api.BasisIncremental}
	upload := b.Newest.Shipped
	if b.Newest.Time.IsZero() {
		m.Basis = api.BasisNone
		upload = backup.LeastUpload
	} else if upload == b.Newest.Bytes {
		m.Basis = api.BasisFull
	}
	write, prune := backup.EstimateRequests(groups, upload)
	m.Requests = m.Backups*(write+prune) + int64(b.Members)*backup.EstimateWatchRequests(month)
	m.Bytes = m.Backups * upload
	return m
}
