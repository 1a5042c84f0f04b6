package clustertest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/restore/rebuild"
	"github.com/sealmq/sealmq/storage"
	. "github.com/sealmq/sealmq/test/fixture"
)

// eraseAndShip erases a mailbox, and waits until the destination has the ledger's entry.
func eraseAndShip(s *Site, mailbox string) {
	before := len(s.Newest().Ledger)
	Try(admin.New(s.Admin).EraseMailbox(s.T.Context(), mailbox)).In(s.T)
	Eventually(s.T, "the entry", func() bool { return len(s.Newest().Ledger) > before })
}

func TestOmittedEntriesStayOmitted(t *testing.T) { Simulate(t, testOmittedEntriesStayOmitted) }

func testOmittedEntriesStayOmitted(t *testing.T) {
	s, ctx := NewSite(t, 1, 2), t.Context()
	s.Create("kept", "gone")
	s.Send("kept", 0, 3, 10)
	s.BackUp()
	eraseAndShip(s, "kept")
	eraseAndShip(s, "gone")
	s.Kill()
	forged := [][]byte{[]byte("no version can decode this")}
	for i := range int64(3000) {
		block := storage.LedgerEntry{Kind: storage.LedgerBlock, Subject: SiteOwner, BeforeMillis: 1<<50 + i}
		forged = append(forged, block.Append(nil))
	}

	for _, first := range []bool{true, false} {
		o := s.RestoreOptions(1)
		o.From.Groups = 4
		o.From.Ledger = append(o.From.Ledger, forged...)
		if first {
			all := Try(restore.ListLedger(ctx, o.From.Backup, o.From.Ledger)).In(t)
			o.From.Omit = slices.DeleteFunc(all, func(item restore.LedgerItem) bool { return item.Mailbox == "gone" })
		}
		s.Kill()
		var got *restore.Restored
		if s, got = s.Restore(o); len(got.Mailboxes) != 1 || len(got.Blocks) != 0 {
			t.Fatalf("restored %+v with %d blocks", got.Mailboxes, len(got.Blocks))
		}
		s.Open("n1")
		s.Signer = Try(backup.ParseSigner(Try(admin.New(s.Admin).InitBackups(ctx, s.Offsite, nil)).In(t).Signer)).In(t)
		s.BackUp()
		s.Has("kept", 0, 3)
	}

	eraseAndShip(s, "kept") // It differs from the omitted erasure only in its time and its groups.
	if got := Try(rebuild.Rehearse(ctx, TempDir(t), s.Newest())).In(t); len(got.Mailboxes) != 0 {
		t.Errorf("a new erasure is omitted too: %+v", got.Mailboxes)
	}
}

func TestOmittedErasureNeedsTheSecrets(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s, ctx := NewSite(t, 1, 1), t.Context()
		s.Create("gone")
		first := s.BackUp()
		eraseAndShip(s, "gone")
		s.Outwait(backup.SecretsLife + time.Hour)
		s.BackUp()
		s.BackUp() // The run before it has deleted the expired secrets by now.

		from := s.Newest()
		series := from.Backup.Series
		l := Try(series.Backup(ctx, first.Number, backup.Head{})).In(t)
		from.Backup = Try(series.Open(ctx, l, []*backup.Key{s.Key})).In(t)
		from.Omit = Try(restore.ListLedger(ctx, from.Backup, from.Ledger)).In(t)
		if got := Try(rebuild.Rehearse(ctx, TempDir(t), from)).In(t); !slices.Equal(got.Deleted, []string{"gone"}) {
			t.Errorf("restored %+v", got)
		}
	})
}

func TestResumedRestoreOmitsTheSameEntries(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s := NewSite(t, 1, 1)
		s.Create("box")
		s.BackUp()
		eraseAndShip(s, "box")
		s.Kill()

		o, interrupted := s.RestoreOptions(1), errors.New("interrupted")
		o.From.Omit = Try(restore.ListLedger(t.Context(), o.From.Backup, o.From.Ledger)).In(t)
		o.Finish = func(*restore.Restored) error { return interrupted }
		if _, _, err := rebuild.Restore(t.Context(), o); !errors.Is(err, interrupted) {
			t.Fatal(err)
		}
		o.Finish = nil
		other := o
		other.From.Omit = nil
		if _, _, err := rebuild.Restore(t.Context(), other); !errors.Is(err, nodeerr.ErrExists) {
			t.Fatalf("a restore keeps the mailbox that it should erase: %v", err)
		}
		s.Restore(o)
	})
}

func TestVerifierCannotKeepBackupsFromFinishing(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s, ctx := NewSite(t, 1, 1), t.Context()
		first := s.BackUp()
		job := admin.New(s.Connect("verify", pki.Verifier))
		slow := func(context.Context, string, string) error {
			time.Sleep(time.Second)
			return nil
		}
		s.OnPut.Store(&slow)
		for i := 0; Try(job.Backups(ctx)).In(t).Newest.Number == first.Number; i++ {
			_, err := job.NoteDamage(ctx, admin.BackupDamage{Backup: 99, Names: []string{fmt.Sprint("data/", i)}})
			if i == 30 || err != nil && (i == 0 || !errors.Is(err, client.CodePreconditionFailed)) {
				t.Fatalf("report %d: %v", i, err)
			}
			time.Sleep(time.Second)
		}
	})
}
