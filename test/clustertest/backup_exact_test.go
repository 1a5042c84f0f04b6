package clustertest

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/wire"
)

// The steps that Testing.BeforeCutStep announces.
const cutCheck, cutPause, cutMark = 0, 1, 2

// wantInexact fails the test unless the cluster and the manifest give the newest backup this reason, or none.
func (s *site) wantInexact(reason string) {
	s.t.Helper()
	list := s.newest().Backup.List
	var status *client.Backups
	eventually(s.t, "the status", func() bool {
		status = try(s.admin.Backups(s.t.Context())).in(s.t)
		return status.Newest.Number == list.Number
	})
	if stated := list.Exactness().Reason(); stated != reason || status.Inexact != reason {
		s.t.Fatalf("the manifest says %q and the cluster %q, not %q", stated, status.Inexact, reason)
	}
	if reason != "" {
		s.finds("backup_inexact")
	}
}

// circulateJob passes one job between a mailbox in each of two groups, until stop is called. Each send precedes its
// ack, and has an idempotency key, so that no second copy can hide a loss.
func (s *site) circulateJob() (stop func()) {
	boxes := []string{"here", "there"}
	for s.groupOf(boxes[0]) == s.groupOf(boxes[1]) {
		boxes[1] += "s"
	}
	s.create(boxes...)
	s.send(boxes[0], 0, 1, 0)
	ctx, cancel := context.WithCancel(s.t.Context())
	var workers sync.WaitGroup
	for i, box := range boxes {
		workers.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(40 * time.Millisecond) {
				jobs, _ := s.owner.Receive(ctx, box, client.Wait(time.Second), client.Lease(time.Second))
				for _, job := range jobs {
					if _, err := s.owner.Send(ctx, boxes[1-i], job.Body, client.Key(job.ID.String())); err == nil {
						job.Ack(ctx)
					}
				}
			}
		})
	}
	return func() {
		cancel()
		workers.Wait()
	}
}

func (s *site) wantExactWithJob() {
	s.t.Helper()
	s.wantInexact("")
	r := try(local.Rehearse(s.t.Context(), tempDir(s.t), s.newest())).in(s.t)
	if r.Mailboxes[0].Ready+r.Mailboxes[1].Ready == 0 || r.Done > 0 {
		s.t.Fatalf("the backup lacks the job: %+v", r)
	}
}

// cutHook is called before a node takes a step of a cut.
type cutHook struct {
	atomic.Pointer[func(node string, step uint8)]
}

func (h *cutHook) set(f func(node string, step uint8)) { h.Store(&f) }

func (h *cutHook) install(o *broker.Options) {
	node := o.Node
	o.Testing.BeforeCutStep = func(step uint8) {
		if f := h.Load(); f != nil {
			(*f)(node, step)
		}
	}
}

func TestBackupHasAJobThatPassesBetweenGroups(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var hook cutHook
		s := newSite(t, 3, 2, hook.install)
		defer s.circulateJob()()
		for i := range 6 {
			slow := s.leaderOf(t, uint16(1+i%2))
			hook.set(func(node string, _ uint8) {
				if node == slow {
					time.Sleep(time.Duration(20+11*i) * time.Millisecond)
				}
			})
			s.backUp()
			s.wantExactWithJob()
		}
	})
}

// Each node leads one group, and that of the control group also writes the backup.
func TestBackupIsExactAfterALeaderDiesAtAnyStep(t *testing.T) {
	for group := range uint16(2) {
		for _, at := range []uint8{cutCheck, cutPause, cutMark} {
			simulateSubtest(t, fmt.Sprintf("group %d step %d", group, at), func(t *testing.T) {
				var hook cutHook
				s := newSite(t, 3, 2, hook.install)
				defer s.circulateJob()()
				victim, dead := s.leaderOf(t, group), make(chan struct{})
				hook.set(func(node string, step uint8) {
					if node == victim && step == at && hook.Swap(nil) != nil {
						go func() {
							s.kill(victim)
							close(dead)
						}()
						time.Sleep(100 * time.Millisecond)
					}
				})
				s.backUp()
				if hook.Load() != nil {
					t.Fatal("the leader has not come to the step")
				}
				<-dead
				s.wantExactWithJob()
			})
		}
	}
}

func TestBackupIsInexactIfPausesTimeOut(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var hook cutHook
		s := newSite(t, 1, 2, hook.install)
		s.create("box")
		hook.set(func(_ string, step uint8) {
			if step != cutMark {
				return
			}
			if _, err := s.owner.Send(t.Context(), "box", nil); err != nil { // Only the timeout lets it through.
				t.Error(err)
			}
		})
		if made := s.backUp(); made.Messages != 2 {
			t.Errorf("two attempts have led to %+v", made)
		}
		s.wantInexact("leaders")
		hook.Store(nil)
		s.backUp()
		s.wantInexact("")
	})
}

// relocateAll makes the only node give up all its segments.
func (s *site) relocateAll() {
	old := s.segments(s.t, "n1")
	try(s.admin.RotateDataKeys(s.t.Context())).in(s.t)
	eventually(s.t, "the segments to go", func() bool {
		return !slices.Contains(s.segments(s.t, "n1"), old[len(old)-1])
	})
}

func soonIdle(o *broker.Options) { o.Testing.IdleAfter = 2 * time.Second }

// During a backup, all messages are acknowledged, their segments go, the bodies are swept, a mailbox is deleted, and
// an owner destroys its keys.
func TestSlowBackupHasWhatWentMeanwhile(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s, ctx := newSite(t, 1, 1, withSmallPieces, soonIdle), t.Context()
		s.create("stays", "goes")
		s.send("stays", 0, 200, 1000)
		s.relocateAll()
		s.send("stays", 200, 400, 1000)
		s.send("goes", 0, 2, 1000)
		sharing, large := s.sharing("left", "right"), sealed(20_000)
		shared := s.share(sharing, 3000)
		s.largeBox(t, "large").send(large, io.EOF).in(t)
		consumeOthers := func(s *site) {
			largeBox{t, s.owner, "large"}.drain(large)
			for _, name := range sharing {
				s.takes(name, shared)
			}
		}
		_, goOn := s.stalled()
		taken := time.Now()

		s.consume("stays", 400)
		consumeOthers(s)
		check(t, s.owner.DeleteMailbox(ctx, "goes"))
		box := wire.MailboxRef{Slot: wire.SlotOf("stays"), ID: try(s.owner.ShowMailbox(ctx, "stays")).in(t).ID}
		version := try(s.node("n1").Mail(1).Rows().Keyring(1)).in(t).Version
		retry[*wire.Done](t, s.leading(t, siteOwner, "stays"),
			&wire.KeyringPut{Mailbox: box, Version: version + 1, Keyring: sealed(100)})
		s.relocateAll()
		time.Sleep(10 * time.Second)
		check(t, goOn())

		s.wantInexact("")
		if s.newest().Backup.List.Time().After(taken) {
			t.Error("the backup claims a later time than that of its rows")
		}
		eventually(t, "the sweep after the backup", func() bool { return len(s.node("n1").Relocated(t)) == 0 })
		next, _ := s.lose()
		next.has("stays", 0, 400)
		next.has("goes", 0, 2)
		consumeOthers(next)
	})
}

// crawlThroughBodies begins a backup that needs 100 seconds for a megabyte, and returns when its rows are written.
// finish lifts the rate limit, and waits for the backup.
func (s *site) crawlThroughBodies() (finish func() error) {
	ctx, ended := s.t.Context(), make(chan error, 1)
	try(s.admin.ScheduleBackups(ctx, client.BackupSchedule{Rate: 10_000})).in(s.t)
	go func() { ended <- try(s.admin.CreateBackup(ctx, client.BackupOptions{})).err }()
	eventually(s.t, "the rows", func() bool { return try(s.admin.Backups(ctx)).in(s.t).Run.Total > 0 })
	return func() error {
		try(s.admin.ScheduleBackups(ctx, client.BackupSchedule{})).in(s.t)
		return <-ended
	}
}

func TestErasureWinsOverASlowBackup(t *testing.T) {
	for name, test := range map[string]struct {
		inRows, outwaited bool
		inexact           string
	}{
		"that ends in time":     {},
		"that writes bodies":    {outwaited: true, inexact: "erasure"},
		"that stalls over rows": {outwaited: true, inRows: true}, // It starts again.
	} {
		simulateSubtest(t, name, func(t *testing.T) {
			s := newSite(t, 1, 1, func(o *broker.Options) { o.Testing.ErasureDelay = 5 * time.Second })
			s.create("stays", "erased")
			s.send("stays", 0, 10, 100_000)
			s.send("erased", 0, 1, 0)
			id := try(s.owner.ShowMailbox(t.Context(), "erased")).in(t).ID
			var finish func() error
			if test.inRows {
				_, finish = s.stalled()
			} else {
				finish = s.crawlThroughBodies()
			}
			retry[*wire.Done](t, s.leader(t, "operator/admin", 0), &wire.MailboxErase{Name: "erased", ID: id})
			erasures := s.node("n1").node.Erasures()
			erased := func() bool { return erasures.Status(try(erasures.All()).in(t)[0]).Erased }
			if time.Sleep(2 * time.Second); test.outwaited {
				eventually(t, "the erasure during the backup", erased)
			}
			check(t, finish())
			eventually(t, "the erasure", erased)
			s.wantInexact(test.inexact)
			check(t, s.newest().Backup.ReadSecrets(t.Context(), func(secret backup.Secret) error {
				if secret.Mailbox == id {
					t.Error("the backup has the secret of the erased mailbox")
				}
				return nil
			}))
			next, _ := s.lose()
			next.has("stays", 0, 10)
		})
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
	simulate(t, func(t *testing.T) {
		var full fullDisk
		s := newSite(t, 1, 1, soonIdle, full.install)
		s.create("box")
		s.send("box", 0, 40, 10_000)
		_, goOn := s.stalled()
		s.consume("box", 38)
		s.relocateAll()
		time.Sleep(5 * time.Second)
		full.Store(true)
		eventually(t, "room", func() bool { return len(s.node("n1").Relocated(t)) == 2 })
		check(t, goOn())
		s.wantInexact("bodies")
		if r := try(local.Rehearse(t.Context(), tempDir(t), s.newest())).in(t); r.Done != 38 {
			t.Errorf("the restore has left out %d messages", r.Done)
		}
		if made := s.backUp(); made.Shipped == made.Bytes {
			t.Error("the next backup has reused nothing")
		}
		s.wantInexact("")
		next, _ := s.lose()
		next.has("box", 38, 40)
	})
}

func TestBackupGivesUpRowsThatFillTheDisk(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSite(t, 1, 1, func(o *broker.Options) {
			o.Testing.DiskBytes = func(string) (int64, int64, error) { return 200_000, 200_000, nil }
		})
		s.create("box")
		s.send("box", 0, 3, 100_000)
		finish := s.crawlThroughBodies()
		s.send("box", 3, 5000, 1)
		s.node("n1").FlushStores(t)
		time.Sleep(time.Second)
		check(t, finish())
		s.wantInexact("disk")
	})
}

func TestBackupsAreExactFromTheirLevel(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var hook cutHook
		s := newSite(t, 3, 2, hook.install, func(o *broker.Options) { o.Testing.Level = machine.LevelExactBackups - 1 })
		hook.set(func(string, uint8) { t.Error("a node got a request that older versions do not know") })
		defer s.circulateJob()()
		s.backUp()
		s.wantInexact("level")
		_, goOn := s.stalled()
		check(t, s.admin.FinishUpgrade(t.Context()))
		check(t, goOn())
		s.wantInexact("level")
		hook.Store(nil)
		s.backUp()
		s.wantExactWithJob()
	})
}
