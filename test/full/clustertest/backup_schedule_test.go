package clustertest

import (
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestWaitingMailKeepsManifestsShort(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		const backups = 40
		s := NewSite(t, 1, 1)
		s.Create("box")
		Try(admin.New(s.Admin).ScheduleBackups(t.Context(), admin.BackupSchedule{Every: time.Second})).In(t)
		for i := range backups {
			s.Send("box", i, i+1, 1000)
			time.Sleep(1200 * time.Millisecond)
		}
		time.Sleep(3 * time.Second)
		if l := s.Newest().Backup.List; l.Number < backups || len(l.Objects) > 25 {
			t.Errorf("backup %d has %d objects", l.Number, len(l.Objects))
		}
		next, _ := s.Lose()
		next.Has("box", 0, backups)
	})
}

func TestScheduleOutlastsPrunesAndTheLossOfEachNode(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		ctx, s := t.Context(), NewSite(t, 3, 2)
		defer s.CirculateJob()()
		s.Create("waiting")
		store := Try(destination.Open(s.Offsite)).In(t)
		defer store.Close()
		Try(admin.New(s.Admin).ScheduleBackups(ctx, admin.BackupSchedule{Every: time.Second})).In(t)
		for i, node := range s.Up() {
			s.Kill(node)
			s.Send("waiting", i, i+1, 1000)
			wanted := Try(admin.New(s.Admin).Backups(ctx)).In(t).Newest.Number + 3
			Eventually(t, "backups", func() bool {
				return Try(admin.New(s.Admin).Backups(ctx)).In(t).Newest.Number >= wanted
			})
			listed := Try(backup.Find(ctx, store, s.Signer)).In(t)
			Check(t, listed.ListAll(ctx))
			Check(t, s.Start(node))
			time.Sleep(2 * time.Second)
			if p := Try(listed.Prune(ctx, backup.Retention{Keep: 1}, time.Now(), false)).In(t); p.Backups == 0 {
				t.Error("nothing was pruned")
			}
		}
		Try(admin.New(s.Admin).ScheduleBackups(ctx, admin.BackupSchedule{})).In(t)
		Eventually(t, "the last backup", func() bool {
			return Try(admin.New(s.Admin).Backups(ctx)).In(t).Run.Node == ""
		})
		s.WantExactWithJob()
	})
}

func TestScheduleChecksAnIncompleteCopyAtOnce(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		ctx, s := t.Context(), NewSite(t, 1, 1)
		s.Create("box")
		s.Send("box", 0, 3, 1000)
		s.BackUp()
		s.BackUp()
		from := Try(destination.Open(s.Offsite)).In(t)
		s.Offsite = TempDir(t)
		to := Try(destination.Open(s.Offsite)).In(t)
		for _, o := range Try(from.List(ctx, "")).In(t) {
			if !strings.Contains(o.Name, "/bodies-") {
				Check(t, to.Put(ctx, o.Name, Try(from.Get(ctx, o.Name, o.Size)).In(t), time.Time{}))
			}
		}
		Try(admin.New(s.Admin).InitBackups(ctx, s.Offsite, nil)).In(t)
		Try(admin.New(s.Admin).ScheduleBackups(ctx, admin.BackupSchedule{Every: time.Second})).In(t)
		time.Sleep(3 * time.Second)
		next, _ := s.Lose()
		next.Has("box", 0, 3)
	})
}
