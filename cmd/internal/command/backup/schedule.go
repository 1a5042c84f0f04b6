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
	"github.com/sealmq/sealmq/manage/restore"
)

const scheduleHelp = `Sets how often the cluster creates a backup. The interval is roughly how much data you
would lose with the site: the recovery point objective (RPO). The schedule continues
after a failover. Settings that you omit are unchanged.

The command prints the requests and uploads to expect in 30 days. It estimates them from
the newest backup, so run it again, without flags, once the schedule is under way.`

// advisedThin is the period that the command advises for thinning, if the interval is shorter.
const advisedThin = 5 * time.Minute

// scheduleFlags are --every and --rate.
type scheduleFlags struct {
	every, rate string
	change      restore.ScheduleChange
}

func (f *scheduleFlags) add(c *cobra.Command) {
	c.Flags().StringVar(&f.every, "every", "", "`TIME` between backups, such as 10s or 5m, or off")
	c.Flags().StringVar(&f.rate, "rate", "", "write at most `SIZE` per second, such as 20MiB, or off")
}

// parse checks the flags, and sets f.change.
func (f *scheduleFlags) parse() (err error) {
	var every time.Duration
	if f.every != "" && !parse.IsOff(f.every) {
		if every, err = parse.Span(f.every); err != nil || every < time.Millisecond {
			return fail.Usage("--every %s: must be a duration such as 5m, 1h or 1d, or off", f.every)
		}
	}
	rate, err := parseRate(f.rate)
	if err != nil {
		return err
	}
	if err := backup.CheckSchedule(every.Milliseconds(), rate); err != nil {
		return fail.Usage("%v", err)
	}
	if f.every != "" {
		f.change.Every = &every
	}
	if f.rate != "" {
		f.change.Rate = &rate
	}
	return nil
}

// scheduler is one invocation of "backup schedule".
type scheduler struct {
	*cli.App
	flags scheduleFlags
}

func newSchedule(a *cli.App) *cobra.Command {
	s := &scheduler{App: a}
	c := &cobra.Command{
		Use: "schedule", Short: "Schedule automatic backups", Long: scheduleHelp, Args: cobra.NoArgs,
		PreRunE: func(*cobra.Command, []string) error { return s.flags.parse() }, RunE: a.Run(s.run),
	}
	s.flags.add(c)
	return c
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
	if err != nil || s.flags.change == (restore.ScheduleChange{}) {
		return b, err
	}
	return admin.New(c).ScheduleBackups(ctx, s.flags.change.Apply(b.Schedule))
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
