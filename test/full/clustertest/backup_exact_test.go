package clustertest

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/manage/restore/rebuild"
	. "github.com/sealmq/sealmq/test/fixture"
)

// Each node leads one group, and that of the control group also writes the backup.
func TestBackupIsExactAfterALeaderDiesAtAnyStep(t *testing.T) {
	for group := range uint16(2) {
		for _, at := range []uint8{CutCheck, CutPause, CutMark} {
			SimulateSubtest(t, fmt.Sprintf("group %d step %d", group, at), func(t *testing.T) {
				var hook CutHook
				s := NewSite(t, 3, 2, hook.Install)
				defer s.CirculateJob()()
				victim, dead := s.LeaderOf(t, group), make(chan struct{})
				hook.Set(func(node string, step uint8) {
					if node == victim && step == at && hook.Swap(nil) != nil {
						go func() {
							s.Kill(victim)
							close(dead)
						}()
						time.Sleep(100 * time.Millisecond)
					}
				})
				s.BackUp()
				if hook.Load() != nil {
					t.Fatal("the leader has not come to the step")
				}
				<-dead
				s.WantExactWithJob()
			})
		}
	}
}

// fullDisk makes the disks nearly full while it is set.
type fullDisk struct{ atomic.Bool }

func (d *fullDisk) install(o *broker.Options) {
	o.Testing.DiskBytes = func(string) (total, free int64, err error) {
		if d.Load() {
			return 1 << 40, 1 << 30, nil
		}
		return 1 << 40, 1 << 40, nil
	}
}

func TestFullDiskKeepsNoBodiesForABackup(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		var full fullDisk
		s := NewSite(t, 1, 1, SoonIdle, full.install)
		s.Create("box")
		s.Send("box", 0, 40, 10_000)
		_, goOn := s.Stalled()
		s.Consume("box", 38)
		s.RelocateAll()
		time.Sleep(5 * time.Second)
		full.Store(true)
		Eventually(t, "room", func() bool { return len(s.Node("n1").Relocated(t)) == 2 })
		Check(t, goOn())
		s.WantInexact("bodies")
		if r := Try(rebuild.Rehearse(t.Context(), TempDir(t), s.Newest())).In(t); r.Done != 38 {
			t.Errorf("the restore has left out %d messages", r.Done)
		}
		if made := s.BackUp(); made.Shipped == made.Bytes {
			t.Error("the next backup has reused nothing")
		}
		s.WantInexact("")
		next, _ := s.Lose()
		next.Has("box", 38, 40)
	})
}

func TestBackupGivesUpRowsThatFillTheDisk(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s := NewSite(t, 1, 1, func(o *broker.Options) {
			o.Testing.DiskBytes = func(string) (int64, int64, error) { return 200_000, 200_000, nil }
		})
		s.Create("box")
		s.Send("box", 0, 3, 100_000)
		finish := s.CrawlThroughBodies()
		s.Send("box", 3, 5000, 1)
		s.Node("n1").FlushStores(t)
		time.Sleep(time.Second)
		Check(t, finish())
		s.WantInexact("disk")
	})
}
