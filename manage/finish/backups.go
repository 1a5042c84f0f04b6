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
		every = stored.DefaultEvery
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

// setUpBackups does what is missing of "backup init".
func (f *finisher) setUpBackups(ctx context.Context) error {
	b, err := ask(ctx, f, func(c *admin.Client, ctx context.Context) (*admin.Backups, error) {
		b, err := c.CurrentBackups(ctx)
		if err != nil {
			return nil, err
		}
		var change restore.ScheduleChange
		if b.Signer != "" && b.Schedule.Every == 0 {
			change.Every = new(stored.DefaultEvery)
		}
		return restore.InitBackups(ctx, c, f.chooseDestination(b), nil, change)
	})
	if err != nil {
		return err
	}
	for _, note := range b.Notes {
		f.Say("%s", note)
	}
	if !restore.NeedsFirstBackup(b) {
		return nil
	}
	return f.host.AwaitBackup(ctx)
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
