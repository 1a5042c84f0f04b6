package clustertest

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/raftlog/journal"
	. "github.com/sealmq/sealmq/test/fixture"
)

// sickSite has the mailbox "box", and disks that can hang or be slow.
type sickSite struct {
	*Site
	hang map[string]*Barrier
	slow map[string]*atomic.Bool
}

func newSickSite(t *testing.T, nodes int, changes ...func(*broker.Options)) sickSite {
	s := sickSite{
		hang: map[string]*Barrier{"n1": {}, "n2": {}, "n3": {}},
		slow: map[string]*atomic.Bool{"n1": {}, "n2": {}, "n3": {}},
	}
	s.Site = NewSite(t, nodes, 1, append(changes, func(o *broker.Options) {
		hang, slow := s.hang[o.Node], s.slow[o.Node]
		o.JournalFS = func(disk journal.FS) journal.FS { return hungDisk{slowDisk{disk, slow}, hang} }
		o.RaftTimeout = local.TimeoutAcross
		o.Testing.LeadAfter = 2 * time.Second
	})...)
	s.Create("box")
	s.Send("box", 0, 1, 1)
	s.Consume("box", 1)
	return s
}

func (s sickSite) status() *admin.Status {
	return Try(admin.New(s.Admin).Status(s.T.Context())).In(s.T)
}

func TestClientsLeaveALeaderWhoseDiskHangs(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s := newSickSite(t, 3)
		hung := s.LeaderOf(t, 1)
		func() {
			defer s.hang[hung].Shut()()
			ctx, cancel := context.WithTimeout(t.Context(), 25*time.Second)
			defer cancel()
			pending := s.Owner.Sender("box").Send(ctx, []byte("1"))
			Try(s.Admin.SetMailbox(ctx, "box", client.LeaseSetting(time.Minute))).In(t)
			Try(pending.Wait(ctx)).In(t)
			s.Has("box", 1, 2)
			s.Finds("disk_stalled " + hung)
			if s.Node(hung).Metric("sealmq_disk_stalled", "") != 1 {
				t.Error("the metrics do not show the stall")
			}
			// The node leads nothing now, which would make it the first choice for a backup.
			ctx, cancel = context.WithTimeout(t.Context(), 8*time.Second)
			defer cancel()
			Try(admin.New(s.Admin).CreateBackup(ctx, admin.BackupOptions{})).In(t)
		}()
		Eventually(t, "the node to lead again", func() bool { return s.status().Groups[1].Leader == hung })
		s.Send("box", 2, 3, 1)
	})
}

func TestJournalsDoNotGrowForANodeWhoseDiskHangs(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s := newSickSite(t, 3, func(o *broker.Options) { o.JournalSegmentBytes, o.JournalBytes = 64<<10, 256<<10 })
		func() {
			defer s.hang["n3"].Shut()()
			s.Send("box", 0, 64, 32<<10)
			s.Consume("box", 64)
			Eventually(t, "a short journal", func() bool { return s.Node("n1").Node.Disk().Journal < 1<<20 })
		}()
		Eventually(t, "the node to catch up", func() bool {
			g := s.status().Groups[1]
			return g.Applied["n3"] == g.Commit
		})
	})
}

func TestSingleNodeKeepsItsClientsWhileItsDiskHangs(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s := newSickSite(t, 1)
		defer s.hang["n1"].Shut()()
		s.Owner.Sender("box").Send(t.Context(), nil)
		time.Sleep(10 * time.Second)
		if n := s.Node("n1").Node; !n.Stalled() || n.StandsAside() {
			t.Errorf("stalled: %v, stands aside: %v", n.Stalled(), n.StandsAside())
		}
	})
}

// The cluster is idle, so the nodes have to find out by themselves.
func TestLeaderWithASlowDiskHandsOver(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s := newSickSite(t, 3)
		slow := s.LeaderOf(t, 1)
		s.slow[slow].Store(true)
		time.Sleep(time.Minute)
		status := s.Finds("disk_slow " + slow + ".*other nodes")
		if status.Groups[1].Leader == slow || status.Health != admin.HealthDegraded || !status.OnlySlowDisks ||
			status.CanLose != 1 || s.Node(slow).Metric("sealmq_disk_slow", "") != 1 {
			t.Fatalf("a minute after the disk of %s became slow: %+v", slow, status)
		}
		s.slow[slow].Store(false)
		Eventually(t, "the disk to recover", func() bool { return s.status().Health == admin.HealthOK })
		time.Sleep(10 * time.Second)
		if s.status().Groups[1].Term != status.Groups[1].Term {
			t.Error("the leader has changed before the end of the probation")
		}
		Eventually(t, "the node to lead again", func() bool { return s.LeaderOf(t, 1) == slow })
	})
}

func TestNothingMovesIfAllDisksAreSlow(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s := newSickSite(t, 3)
		before := s.status()
		for _, slow := range s.slow {
			slow.Store(true)
			defer slow.Store(false)
		}
		s.Send("box", 0, 20, 1)
		time.Sleep(30 * time.Second)
		sameTerm := func(a, b admin.GroupStatus) bool { return a.Term == b.Term }
		if now := s.status(); now.Health != admin.HealthOK || !slices.EqualFunc(before.Groups, now.Groups, sameTerm) {
			t.Errorf("the status was %+v, and is %+v", before, now)
		}
	})
}
