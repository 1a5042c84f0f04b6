package backup

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
)

const scheduleHelp = `Sets how often the cluster creates a backup. The interval is roughly how much data you
would lose with the site: the recovery point objective (RPO). The schedule continues
after a failover. Settings that you omit are unchanged.

The command prints the requests and uploads to expect in 30 days. It estimates them from
the newest backup, so run it again, without flags, once the schedule is under way.`

// advisedThin is the period that the command advises for thinning, if the interval is shorter.
const advisedThin = 5 * time.Minute

// scheduler has the flags of "backup schedule".
type scheduler struct {
	*cli.App
	every, rate string
	wanted      admin.BackupSchedule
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
	var more string
	if m, unthinned, err := s.estimateMonth(ctx, c, b.Schedule.Every); err == nil {
		d.Month, more = m, fmt.Sprintf(" and raises the requests to about %s", human.Count(unthinned))
	} else {
		s.Out.Say("the cost of the schedule cannot be estimated now: %v", err)
	}
	err = s.Out.Document(d)
	if b.Schedule.Every < advisedThin {
		s.Out.Say("prune keeps all of these backups%s, unless you add this to its job: --thin 5m", more)
	}
	return err
}

func (s *scheduler) changeSchedule(ctx context.Context, c *client.Client) (*admin.Backups, error) {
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

// estimateMonth assumes that every backup is like the newest, and that prune thins as advised. It also returns the
// requests if prune does not thin.
func (s *scheduler) estimateMonth(ctx context.Context, c *client.Client, every time.Duration) (
	m *api.BackupMonth, unthinned int64, err error) {
	b, err := admin.New(c).BackupsWithFiles(ctx)
	if err != nil {
		return nil, 0, err
	}
	m = &api.BackupMonth{Backups: int64(backup.Month / every), Basis: api.BasisIncremental}
	upload := b.Newest.Shipped
	if b.Newest.Time.IsZero() {
		m.Basis = api.BasisNone
		upload = backup.LeastUpload
	} else if upload == b.Newest.Bytes {
		m.Basis = api.BasisFull
	}
	f := backup.Footprint{Files: b.NewestFiles, Reused: b.NewestReusedRuns}
	if f.Files == 0 {
		status, err := admin.New(c).Status(ctx)
		if err != nil {
			return nil, 0, err
		}
		f = backup.GuessFootprint(len(status.Groups), upload)
		if m.Basis != api.BasisNone {
			s.Out.Say("the node has not counted the files of the newest backup. With ordering keys or delays, expect " +
				"more requests than estimated")
		}
	}
	m.Requests = f.EstimateRequests(b.Members, every, backup.Retention{Keep: backup.DefaultKeep, Thin: advisedThin})
	m.Bytes = m.Backups * upload
	return m, f.EstimateRequests(b.Members, every, backup.Retention{Keep: backup.DefaultKeep}), nil
}
