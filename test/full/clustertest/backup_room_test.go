package clustertest

import (
	"context"
	"io/fs"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/sys/files"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestBackupThatFillsTheDestinationLeavesNothing(t *testing.T) {
	Simulate(t, testBackupThatFillsTheDestinationLeavesNothing)
}

func testBackupThatFillsTheDestinationLeavesNothing(t *testing.T) {
	s := NewSite(t, 1, 1)
	const age = "sealmq_backup_oldest_secrets_age_seconds"
	if got := s.Node("n1").Metric(age, ""); got != 0 {
		t.Errorf("without a backup, the oldest secrets are %v s old", got)
	}
	s.Create("box")
	s.BackUp()
	count := func() (n int) {
		Check(t, files.WalkDir(s.Offsite, func(_ string, e fs.DirEntry, err error) error {
			if err == nil && !e.IsDir() {
				n++
			}
			return err
		}))
		return n
	}
	before := count()
	full := func(_ context.Context, _, name string) error {
		if strings.Contains(name, "/summary-") {
			return destination.ErrFull
		}
		return nil
	}
	s.OnPut.Store(&full)
	s.Send("box", 0, 10, 1000)
	_, err := admin.New(s.Admin).CreateBackup(t.Context(), admin.BackupOptions{})
	if err == nil || !strings.Contains(err.Error(), "add space to") || count() != before {
		t.Errorf("%d files have become %d: %v", before, count(), err)
	}
	Eventually(t, "the secrets to age", func() bool { return s.Node("n1").Metric(age, "") > 0 })
}
