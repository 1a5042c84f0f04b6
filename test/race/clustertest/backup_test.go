package clustertest

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestBackupGoesOnWhenNodesFail(t *testing.T) { Simulate(t, testBackupGoesOnWhenNodesFail) }

func testBackupGoesOnWhenNodesFail(t *testing.T) {
	s := NewSite(t, 3, 1)
	s.Create("box")
	s.Send("box", 0, 40, 10_000)
	first := s.BackUp()
	s.Send("box", 40, 50, 10)
	leader := s.LeaderOf(t, 1)
	runner, goOn := s.Stalled()
	if runner == leader && leader == s.LeaderOf(t, 1) {
		t.Errorf("%s makes the backup, and leads the mailboxes", runner)
	}
	s.Kill(runner)
	Check(t, goOn())
	second := Try(admin.New(s.Admin).Backups(t.Context())).In(t).Newest
	if second.Messages != 50 || second.Shipped > first.Shipped/10 {
		t.Errorf("after %+v another node made %+v", first, second)
	}
	Check(t, s.Start(runner))

	Try(admin.New(s.Admin).ScheduleBackups(t.Context(), admin.BackupSchedule{Every: time.Second})).In(t)
	s.Kill(s.LeaderOf(t, 0))
	s.Consume("box", 30)
	since := time.Now()
	var last admin.Backup
	Eventually(t, "a backup by the schedule", func() bool {
		last = Try(admin.New(s.Admin).Backups(t.Context())).In(t).Newest
		return last.Time.After(since)
	})
	if last.Bytes > first.Bytes*2/3 {
		t.Errorf("with a quarter of the bodies it has %d bytes of %d", last.Bytes, first.Bytes)
	}
	b := s.Node(s.Up()[0])
	if b.Metric("sealmq_backup_age_seconds", "") > 1e6 || b.Metric("sealmq_backup_verified_age_seconds", "") < 1e6 {
		t.Error("the metrics do not say that there is a backup, and none that is verified")
	}
	next, _ := s.Lose()
	next.Has("box", 30, 50)
}
