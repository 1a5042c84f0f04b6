package doctor

import (
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/schema"
)

func TestFormerBackupsStayUntilTheyAreReplaced(t *testing.T) {
	const day = 24 * time.Hour
	for name, test := range map[string]struct {
		since   time.Duration
		change  func(*admin.Backups)
		deletes bool
	}{
		"just restored":   {time.Hour, func(*admin.Backups) {}, false},
		"the sixth day":   {6*day - time.Minute, func(*admin.Backups) {}, false},
		"after six days":  {6 * day, func(*admin.Backups) {}, true},
		"never verified":  {9 * day, func(b *admin.Backups) { b.Verified = admin.Backup{} }, false},
		"verified before": {9 * day, func(b *admin.Backups) { b.Verified.Time = b.OldestSecrets }, false},
		"damaged":         {9 * day, func(b *admin.Backups) { b.Damage.Objects = 1 }, false},
		"damaged since":   {9 * day, func(b *admin.Backups) { b.Damage.Backup = 2 }, false},
	} {
		f := healthy()
		b := f.Status.Backups
		b.Restored = f.Now.Add(-test.since)
		b.OldestSecrets = b.Restored.Add(-6 * day)
		b.Verified = admin.Backup{Number: 2, Time: f.Now}
		test.change(b)
		found := Diagnose(f)
		if ids(found) != "old_secrets" || strings.Contains(found[0].Next, "backup prune") != test.deletes {
			t.Errorf("%s: %+v", name, found)
		}
	}
}

func TestRecordedFormerBackupsAreLeftToPrune(t *testing.T) {
	for overdue, want := range map[time.Duration]string{-5 * pruneDelay: "", time.Hour: "", pruneDelay: "old_secrets"} {
		f := healthy()
		b := f.Status.Backups
		b.FormerKept = f.Now.Add(-overdue)
		b.Restored = b.FormerKept.Add(-schema.FormerBackupsKept)
		b.OldestSecrets = b.Restored.Add(-schema.FormerBackupsKept)
		if found := Diagnose(f); ids(found) != want {
			t.Errorf("%v after the date: %+v", overdue, found)
		}
	}
}
