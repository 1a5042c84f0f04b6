package finish

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	stored "github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/restore"
)

// defaultEvery is the interval of backups if the restored cluster has none from its predecessor.
const defaultEvery = 5 * time.Minute

// chooseDestination returns where the backups are to go, or "" if nothing says so.
func (f *finisher) chooseDestination(b *admin.Backups) string {
	to := cmp.Or(f.Destination, b.Destination)
	if to == "" && f.Kit.Former != nil {
		to = f.Kit.Former.Destination
	}
	return cmp.Or(destination.Shown(to), to)
}

// needsInit reports whether the cluster lacks the destination that it is to have.
func (f *finisher) needsInit(b *admin.Backups) bool {
	return b.Signer == "" || f.chooseDestination(b) != destination.Shown(b.Destination)
}

// needsSchedule reports whether backups lack a schedule, and the operator has not dismissed that.
func needsSchedule(b *admin.Backups) bool {
	return b.Schedule.Every == 0 && (b.Newest.Time.IsZero() || slices.Contains(b.ToDo, stored.UnfinishedBackups))
}

func (f *finisher) inspectBackups(ctx context.Context) (api.FinishStep, error) {
	b, err := ask(ctx, f, (*admin.Client).CurrentBackups)
	if err != nil {
		return api.FinishStep{}, err
	}
	to, every := f.chooseDestination(b), b.Schedule.Every
	if needsSchedule(b) {
		every = defaultEvery
	}
	schedule := doctor.ScheduleText(int64(every/time.Second), b.Schedule.Rate)
	if b.Signer == "" { // The cluster reports its predecessor's schedule only once it has a destination.
		schedule = "by the former schedule, or else " + schedule
	}
	switch {
	case to == "":
		return describeWaiting("add --to DESTINATION", "no kit names the destination"), nil
	case len(b.Recipients) == 0:
		return describeWaiting(doctor.InitWithRecipients(shell.Quote(to)),
			"the recipients of the former cluster were not restored"), nil
	case f.needsInit(b), needsSchedule(b), b.Newest.Time.IsZero():
		return describe(api.StepPlanned, "back up to %s, now and %s\nrecipients: %s", to, schedule,
			strings.Join(b.Recipients, " ")), nil
	}
	return describe(api.StepDone, "backup %d is at %s, %s\nsigner: %s", b.Newest.Number, to, schedule, b.Signer), nil
}

// setUpBackups does what is missing of "backup init", "backup schedule" and "backup create".
func (f *finisher) setUpBackups(ctx context.Context) error {
	b, err := ask(ctx, f, func(c *admin.Client, ctx context.Context) (*admin.Backups, error) {
		b, err := c.CurrentBackups(ctx)
		if err == nil && f.needsInit(b) {
			b, err = restore.InitBackups(ctx, c, f.chooseDestination(b), nil)
		}
		if err != nil {
			return nil, err
		}
		for _, note := range b.Notes {
			f.Say("%s", note)
		}
		if needsSchedule(b) {
			return c.ScheduleBackups(ctx, admin.BackupSchedule{Every: defaultEvery, Rate: b.Schedule.Rate})
		}
		return b, nil
	})
	if err != nil || !b.Newest.Time.IsZero() {
		return err
	}
	return f.host.CreateBackup(ctx)
}

// newKitStep returns the step that does "backup drill" and "backup kit".
func (f *finisher) newKitStep() step {
	isReplaced := false
	inspect := func(ctx context.Context) (api.FinishStep, error) {
		if isReplaced {
			s := describe(api.StepDone, "%s is new, and has passed its drill", f.Kit.File)
			s.Next = "put it into the safe, apart from its passphrase"
			return s, nil
		}
		if waiting, found := f.findUnsettled(backupsStep); found {
			return waiting, nil
		}
		switch isCurrent, err := f.Kit.IsCurrent(ctx); {
		case err != nil:
			return api.FinishStep{}, err
		case isCurrent:
			return describe(api.StepDone, "%s is current, and a drill has passed", cmp.Or(f.Kit.File, "the kit")), nil
		case f.Kit.File == "":
			return describeWaiting("add --kit FILE --key FILE", "no kit finds the new backups"), nil
		case f.Kit.Replaces:
			return describe(api.StepPlanned, "replace %s after a drill of the new kit", f.Kit.File), nil
		}
		return describe(api.StepPlanned, "create %s after a drill", f.Kit.File), nil
	}
	perform := func(ctx context.Context) error {
		err := f.Kit.Replace(ctx)
		isReplaced = err == nil
		return err
	}
	return step{name: "kit", inspect: inspect, perform: perform}
}
