package clustertest

import (
	"context"
	"io/fs"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/test/testkit"
)

func TestBackupThatFillsTheDestinationLeavesNothing(t *testing.T) {
	simulate(t, testBackupThatFillsTheDestinationLeavesNothing)
}

func testBackupThatFillsTheDestinationLeavesNothing(t *testing.T) {
	testkit.NotUnderRace(t)
	s := newSite(t, 1, 1)
	const age = "sealmq_backup_oldest_secrets_age_seconds"
	if got := s.node("n1").Metric(age, ""); got != 0 {
		t.Errorf("without a backup, the oldest secrets are %v s old", got)
	}
	s.create("box")
	s.backUp()
	count := func() (n int) {
		check(t, files.WalkDir(s.offsite, func(_ string, e fs.DirEntry, err error) error {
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
	s.onPut.Store(&full)
	s.send("box", 0, 10, 1000)
	_, err := s.admin.CreateBackup(t.Context(), client.BackupOptions{})
	if err == nil || !strings.Contains(err.Error(), "add space to") || count() != before {
		t.Errorf("%d files have become %d: %v", before, count(), err)
	}
	eventually(t, "the secrets to age", func() bool { return s.node("n1").Metric(age, "") > 0 })
}
