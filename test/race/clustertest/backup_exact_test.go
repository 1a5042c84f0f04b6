package clustertest

import (
	"io"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/backup"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

func TestBackupHasAJobThatPassesBetweenGroups(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		var hook CutHook
		s := NewSite(t, 3, 2, hook.Install)
		defer s.CirculateJob()()
		for i := range 6 {
			slow := s.LeaderOf(t, uint16(1+i%2))
			hook.Set(func(node string, _ uint8) {
				if node == slow {
					time.Sleep(time.Duration(20+11*i) * time.Millisecond)
				}
			})
			s.BackUp()
			s.WantExactWithJob()
		}
	})
}

func TestBackupIsInexactIfPausesTimeOut(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		var hook CutHook
		s := NewSite(t, 1, 2, hook.Install)
		s.Create("box")
		hook.Set(func(_ string, step uint8) {
			if step != CutMark {
				return
			}
			if _, err := s.Owner.Send(t.Context(), "box", nil); err != nil { // Only the timeout lets it through.
				t.Error(err)
			}
		})
		if made := s.BackUp(); made.Messages != 2 {
			t.Errorf("two attempts have led to %+v", made)
		}
		s.WantInexact("leaders")
		hook.Store(nil)
		s.BackUp()
		s.WantInexact("")
	})
}

// During a backup, all messages are acknowledged, their segments go, the bodies are swept, a mailbox is deleted, and
// an owner destroys its keys.
func TestSlowBackupHasWhatWentMeanwhile(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s, ctx := NewSite(t, 1, 1, WithSmallPieces, SoonIdle), t.Context()
		s.Create("stays", "goes")
		s.Send("stays", 0, 200, 1000)
		s.RelocateAll()
		s.Send("stays", 200, 400, 1000)
		s.Send("goes", 0, 2, 1000)
		sharing, large := s.Sharing("left", "right"), Sealed(20_000)
		shared := s.Share(sharing, 3000)
		s.LargeBox(t, "large").Send(large, io.EOF).In(t)
		consumeOthers := func(s *Site) {
			LargeBox{T: t, C: s.Owner, Name: "large"}.Drain(large)
			for _, name := range sharing {
				s.Takes(name, shared)
			}
		}
		_, goOn := s.Stalled()
		taken := time.Now()

		s.Consume("stays", 400)
		consumeOthers(s)
		Check(t, s.Owner.DeleteMailbox(ctx, "goes"))
		box := wire.MailboxRef{Slot: wire.SlotOf("stays"), ID: Try(s.Owner.ShowMailbox(ctx, "stays")).In(t).ID}
		version := Try(s.Node("n1").Mail(1).Rows().Keyring(1)).In(t).Version
		Retry[*wire.Done](t, s.Leading(t, SiteOwner, "stays"),
			&wire.KeyringPut{Mailbox: box, Version: version + 1, Keyring: Sealed(100)})
		s.RelocateAll()
		time.Sleep(10 * time.Second)
		Check(t, goOn())

		s.WantInexact("")
		if s.Newest().Backup.List.Time().After(taken) {
			t.Error("the backup claims a later time than that of its rows")
		}
		Eventually(t, "the sweep after the backup", func() bool { return len(s.Node("n1").Relocated(t)) == 0 })
		next, _ := s.Lose()
		next.Has("stays", 0, 400)
		next.Has("goes", 0, 2)
		consumeOthers(next)
	})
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
		SimulateSubtest(t, name, func(t *testing.T) {
			s := NewSite(t, 1, 1, func(o *broker.Options) { o.Testing.ErasureDelay = 5 * time.Second })
			s.Create("stays", "erased")
			s.Send("stays", 0, 10, 100_000)
			s.Send("erased", 0, 1, 0)
			id := Try(s.Owner.ShowMailbox(t.Context(), "erased")).In(t).ID
			var finish func() error
			if test.inRows {
				_, finish = s.Stalled()
			} else {
				finish = s.CrawlThroughBodies()
			}
			Retry[*wire.Done](t, s.Leader(t, "operator/admin", 0), &wire.MailboxErase{Name: "erased", ID: id})
			erasures := s.Node("n1").Node.Erasures()
			erased := func() bool { return erasures.Status(Try(erasures.All()).In(t)[0]).Erased }
			if time.Sleep(2 * time.Second); test.outwaited {
				Eventually(t, "the erasure during the backup", erased)
			}
			Check(t, finish())
			Eventually(t, "the erasure", erased)
			s.WantInexact(test.inexact)
			Check(t, s.Newest().Backup.ReadSecrets(t.Context(), func(secret backup.Secret) error {
				if secret.Mailbox == id {
					t.Error("the backup has the secret of the erased mailbox")
				}
				return nil
			}))
			next, _ := s.Lose()
			next.Has("stays", 0, 10)
		})
	}
}
