package clustertest

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/storage"
	. "github.com/sealmq/sealmq/test/fixture"
)

const everyGroup = ^storage.GroupSet(0)

// missBackup leaves only n3 of a site, which was down during the backup that it returns. That may be the first.
func missBackup(t *testing.T, isFirst bool) (laggingSurvivor, admin.Backup) {
	s := laggingSurvivor{Site: NewSite(t, 3, 2)}
	s.Create("orders")
	if !isFirst {
		s.BackUp()
	}
	time.Sleep(time.Second)
	Check(t, s.Stop("n3"))
	s.Send("orders", 0, 100, 0)
	missed := s.BackUp()
	s.Kill("n1", "n2")
	return s, missed
}

// awaitNewerBackups waits until the cluster reports exactly some backups as newer.
func awaitNewerBackups(s *Site, numbers ...uint64) []admin.NewerBackup {
	s.T.Helper()
	var b *admin.Backups
	Eventually(s.T, "the comparison", func() bool {
		b = Try(admin.New(s.Admin).Backups(s.T.Context())).In(s.T)
		return b.Uncompared == "" &&
			slices.EqualFunc(b.Newer, numbers, func(n admin.NewerBackup, want uint64) bool { return n.Number == want })
	})
	return b.Newer
}

func TestNewerBackupIsReportedUntilItIsPruned(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s, missed := missBackup(t, false)
		found := Try(broker.InspectBackups(t.Context(), s.Nodes["n3"], 0b101)).In(t)
		if found.List == nil || found.List.Number != missed.Number || found.Groups != 0b101 || !found.Reports {
			t.Fatalf("the preview is %+v", found)
		}
		s.recoverAndStart()
		newer := awaitNewerBackups(s.Site, missed.Number)[0]
		if !slices.Equal(newer.Groups, []int{0, 1, 2}) || !newer.Time.Equal(missed.Time) ||
			newer.SecretsExpire.Sub(newer.Time) != backup.SecretsLife {
			t.Errorf("the cluster reports %+v", newer)
		}
		s.BackUp()
		s.BackUp()
		s.Kill("n3")
		Check(t, s.Start("n3"))
		Check(t, files.Rename(s.Offsite, s.Offsite+".away")) // A share that is not mounted has not lost the backup.
		time.Sleep(90 * time.Second)
		Check(t, files.Rename(s.Offsite+".away", s.Offsite))
		time.Sleep(90 * time.Second)
		s.Finds("newer_backup.*backup 2 of .*backup export MAILBOX --backup 2")

		store := Try(destination.Open(s.Offsite)).In(t)
		defer store.Close()
		series := Try(backup.Find(t.Context(), store, s.Signer)).In(t)
		Check(t, series.ListAll(t.Context()))
		Try(series.Prune(t.Context(), backup.Retention{Keep: time.Second}, time.Now(), false)).In(t)
		time.Sleep(time.Minute)
		awaitNewerBackups(s.Site)
	})
}

// Later backups are made before the comparison succeeds, and the survivor has only their points.
func TestNewerBackupIsFoundLate(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s, missed := missBackup(t, true)
		Check(t, files.Rename(s.Offsite, s.Offsite+".away"))
		if found := Try(broker.InspectBackups(t.Context(), s.Nodes["n3"], everyGroup)).In(t); found.Unread == nil {
			t.Errorf("the preview is %+v", found)
		}
		s.recoverAndStart()
		s.Finds("newer_backup.*could not be compared")
		Check(t, files.Rename(s.Offsite+".away", s.Offsite))
		s.BackUp()
		s.BackUp()
		awaitNewerBackups(s.Site, missed.Number)
		if b := Try(admin.New(s.Admin).DismissNewerBackups(t.Context())).In(t); len(b.Newer) > 0 {
			t.Errorf("after a dismissal: %+v", b.Newer)
		}
	})
}

// noComparison fails the listing with which a comparison begins, and lets backups work.
type noComparison struct {
	destination.Store
	until time.Time
}

func (s noComparison) List(ctx context.Context, prefix string, within ...destination.Range) (
	[]destination.Object, error) {
	if len(within) == 1 && within[0].Enough > 0 && strings.HasSuffix(within[0].After, "/list/0000000000") &&
		time.Now().Before(s.until) {
		return nil, errors.New("not now")
	}
	return s.Store.List(ctx, prefix, within...)
}

// A group that forgot its points meanwhile would seem to lack a backup from after the recovery.
func TestGroupsKeepTheirPointsForAComparison(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s, missed := missBackup(t, true)
		o, until := s.Nodes["n3"], time.Now().Add(26*time.Minute)
		o.Testing.Destination = func(to destination.Store) destination.Store { return noComparison{to, until} }
		s.Nodes["n3"] = o
		s.recoverAndStart()
		s.BackUp()
		time.Sleep(25 * time.Minute)
		s.BackUp()
		s.BackUp()
		s.Finds("newer_backup.*not now")
		time.Sleep(time.Until(until))
		awaitNewerBackups(s.Site, missed.Number)
	})
}

func TestSurvivorThatHasTheBackupIsNotWarned(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s := laggingSurvivor{Site: NewSite(t, 3, 2)}
		s.Create("orders")
		time.Sleep(time.Second)
		Check(t, s.Stop("n3")) // That writes the destination to its stores.
		Check(t, s.Start("n3"))
		s.Send("orders", 0, 3, 0)
		s.BackUp()
		s.BackUp()
		time.Sleep(time.Second)
		s.Kill() // Only the logs have the points.
		found := Try(broker.InspectBackups(t.Context(), s.Nodes["n3"], everyGroup)).In(t)
		if !found.Known || found.List != nil || found.Unread != nil {
			t.Errorf("the preview is %+v", found)
		}
		s.recoverAndStart()
		time.Sleep(30 * time.Second)
		awaitNewerBackups(s.Site)
	})
}

// The control group needs no recovery, and does not notice that a mail group was behind.
func TestNewerBackupOfOneMailGroup(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		f := newSpreadFleet(t, 6, 2)
		mailboxes := f.filled("before")
		left, lost := f.holders(1)[0], f.holders(1)[1:]
		f.BackUp()
		f.crash(left)
		f.Send(mailboxes[0], 3, 9, 100)
		missed := f.BackUp()
		f.crash(lost...)
		if on := f.recoverOn(left, lost...); len(on) != 1 || on[1] != left {
			t.Fatalf("want only group 1 on %s: %v", left, on)
		}
		if found := Try(broker.InspectBackups(t.Context(), f.Nodes[left], 1<<1)).In(t); found.Groups != 1<<1 {
			t.Errorf("the preview is %+v", found)
		}
		f.resume(left)
		if newer := awaitNewerBackups(f.Site, missed.Number)[0]; !slices.Equal(newer.Groups, []int{1}) {
			t.Errorf("the cluster reports %+v", newer)
		}
	})
}

func TestNewerBackupBehindPartialOnes(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		f := newSpreadFleet(t, 6, 2)
		left, lost := f.holders(1)[0], f.holders(1)[1:]
		f.BackUp()
		f.crash(left)
		missed := f.BackUp()
		f.crash(lost...)
		f.resume(left)
		time.Sleep(10 * time.Second)
		for range 2 {
			Try(f.ops.CreatePartialBackup(t.Context(), []int{1}, admin.BackupOptions{})).In(t)
		}
		time.Sleep(5 * time.Second)
		Check(t, f.Stop(left)) // That writes the number of the newest backup to its stores.
		time.Sleep(5 * time.Second)
		f.recoverOn(left, lost...)
		found := Try(broker.InspectBackups(t.Context(), f.Nodes[left], 1<<1)).In(t)
		if found.List == nil || found.List.Number != missed.Number {
			t.Errorf("the preview is %+v", found)
		}
		f.resume(left)
		awaitNewerBackups(f.Site, missed.Number)
	})
}
