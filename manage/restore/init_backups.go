package restore

import (
	"context"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/fail"
)

// ScheduleChange has the parts of a schedule that an operator has chosen. The others are nil.
type ScheduleChange struct {
	Every *time.Duration
	Rate  *int64
}

// Apply returns a schedule with the chosen parts.
func (c ScheduleChange) Apply(s admin.BackupSchedule) admin.BackupSchedule {
	if c.Every != nil {
		s.Every = *c.Every
	}
	if c.Rate != nil {
		s.Rate = *c.Rate
	}
	return s
}

// InitBackups sets the destination of the backups, and changes their schedule. Without recipients, it keeps those that
// the cluster has. A cluster's first destination gets a schedule unless the change says otherwise.
//
// If there is a schedule and the destination has no backup, InitBackups starts one. See [NeedsFirstBackup].
func InitBackups(ctx context.Context, c *admin.Client, to string, recipients []string, change ScheduleChange,
) (*admin.Backups, error) {
	before, err := c.CurrentBackups(ctx)
	if err != nil {
		return nil, err
	}
	if len(recipients) == 0 && len(before.Recipients) == 0 {
		return nil, fail.WithHint(fail.Usage("missing --recipient: backups require at least two recipients"),
			"each operator generates a key with \"sealmq backup key new FILE\" and gives you FILE.pub")
	}
	b, err := c.InitBackups(ctx, to, recipients)
	if err != nil && strings.Contains(err.Error(), "cannot use the destination") {
		return nil, fail.Advise(err, "%s", doctor.DestinationAdvice(err.Error()))
	} else if err != nil {
		return nil, err
	}
	wanted := b.Schedule
	if before.Signer == "" && wanted.Every == 0 {
		wanted.Every = backup.DefaultEvery
	}
	wanted = change.Apply(wanted)
	scheduled, err := startSchedule(ctx, c, b, wanted)
	if err != nil {
		return nil, &fail.Error{
			Exit: fail.ExitPartial, Code: "unscheduled",
			Message: "the destination is set, but the backups were not started: " + fail.Explain(err).Message,
			Hint:    "run: sealmq backup schedule --every TIME",
		}
	}
	scheduled.Notes = b.Notes
	return scheduled, nil
}

// NeedsFirstBackup reports whether backups have a schedule, and there is none at their destination yet.
func NeedsFirstBackup(b *admin.Backups) bool { return b.Schedule.Every > 0 && b.Newest.Time.IsZero() }

// startSchedule asks for the first backup before it sets the schedule, which would otherwise start a second one. The
// schedule alone would also wait during a clock hold.
func startSchedule(ctx context.Context, c *admin.Client, b *admin.Backups, wanted admin.BackupSchedule,
) (*admin.Backups, error) {
	planned := *b
	planned.Schedule = wanted
	if NeedsFirstBackup(&planned) {
		if _, err := c.StartBackup(ctx, admin.BackupOptions{Rate: wanted.Rate}); err != nil {
			return nil, err
		}
	}
	if wanted == b.Schedule {
		return b, nil
	}
	return c.ScheduleBackups(ctx, wanted)
}
