package clustertest

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestWaitingMailKeepsManifestsShort(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		const backups = 40
		s := NewSite(t, 1, 1)
		s.Create("box")
		Try(s.Admin.ScheduleBackups(t.Context(), client.BackupSchedule{Every: time.Second})).In(t)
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
