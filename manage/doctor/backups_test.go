package doctor

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/admin"
)

func soundBackups(now time.Time) *admin.Backups {
	return &admin.Backups{
		Signer: "0a", Newest: admin.Backup{Time: now}, Schedule: admin.BackupSchedule{Every: 24 * time.Hour},
		Nodes: []admin.BackupNode{{Node: "n1", Tested: true}, {Node: "n2", Reason: "it is down"}},
		Kit:   admin.BackupKit{Made: now, Digest: KitDigest("0a", "", nil, nil)},
	}
}

func TestBackupFindings(t *testing.T) {
	var b *admin.Backups
	now := time.Now()
	for i, test := range []struct {
		want   string
		change func()
	}{
		{"", func() {}},
		{"problem backup_damaged", func() { b.Damage = admin.BackupDamage{Found: now, Objects: 1} }},
		{"problem backup_damaged", func() { b.Damage = admin.BackupDamage{Found: now, Objects: 1, Whole: 2} }},
		{"warning backup_was_damaged", func() { b.Damage = admin.BackupDamage{Found: now, Backup: 1, Whole: 2} }},
		{"warning destination_unusable", func() { b.Nodes[1].Tested = true }},
		{"warning backup_incomplete", func() { b.Newest.Lost = 1 }},
		{"warning ledger_unshipped", func() { b.LedgerEntries = 1 }},
		{"problem ledger_unapplied", func() { b.LedgerUnapplied = "why" }},
		{"warning drill_failed", func() { b.Drill = admin.BackupDrill{Time: now, Failed: true} }},
		{"", func() { b.Drill = admin.BackupDrill{Time: now, Backup: 1} }},
		{"warning newer_backup", func() { b.Newer = []admin.NewerBackup{{Number: 1}} }},
		{"warning newer_backup", func() { b.Uncompared = "why" }},
		{"", func() { b.Retrying = "503" }},
		{"", func() { b.Schedule.Every, b.Newest.Time = 10*time.Second, now.Add(-time.Minute) }},
		{"warning backup_failing", func() { b.Schedule.Every, b.Newest.Time = time.Second, now.Add(-time.Minute) }},
		{"warning backup_failing", func() { b.Newest.Time = now.Add(-49 * time.Hour) }},
		{"warning backup_failing", func() { b.Newest, b.Retrying = admin.Backup{}, "503" }},
		{"note no_schedule", func() { b.Schedule.Every = 0 }},
		{"warning no_schedule", func() { b.Schedule.Every, b.Restored = 0, now }},
		{"note no_backups", func() { b.Signer = "" }},
		{"warning no_backups", func() { b.Signer, b.Restored = "", now }},
		{"warning no_backups", func() { b.Newest, b.Restored = admin.Backup{}, now }},
		{"note no_backups", func() { b.Signer, b.Restored, b.ToDo = "", now, nil }},
	} {
		b = soundBackups(now)
		b.ToDo = []string{unfinishedBackups}
		test.change()
		got := ""
		for _, f := range append(Backups(b, now), BackupWarnings(b)...) {
			got += string(f.Severity) + " " + f.ID
		}
		if got != test.want {
			t.Errorf("%d: found %q, not %q", i, got, test.want)
		}
	}
}
