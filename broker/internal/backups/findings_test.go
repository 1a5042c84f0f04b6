package backups

import (
	"testing"

	"github.com/sealmq/sealmq/storage"
)

func TestFailedDrillStaysUntilItsBackupHasPassed(t *testing.T) {
	row := storage.Backups{Newest: storage.Backup{Number: 5}}
	for i, step := range []struct {
		backup         uint64
		failed, warned bool
	}{
		{0, true, true}, {1, false, true}, {2, true, true}, {4, false, true}, {5, false, false},
		{3, true, true}, {4, false, false},
		{1 << 60, true, true}, {5, false, false},
	} {
		recordDrill(&row, storage.BackupDrill{AtMillis: 1, Backup: step.backup, Failed: step.failed})
		if row.Drill.Failed != step.warned {
			t.Errorf("after step %d: %+v", i, row.Drill)
		}
	}
}

func TestEachRecoveryAddsItsNewerBackup(t *testing.T) {
	newer := func(number byte, groups storage.GroupSet) storage.NewerBackup {
		return storage.NewerBackup{Number: uint64(number), Run: [16]byte{number}, Groups: groups}
	}
	all := addNewerBackup(addNewerBackup(addNewerBackup(nil, newer(1, 2)), newer(2, 4)), newer(1, 8))
	if len(all) != 2 || all[0] != newer(1, 10) || all[1] != newer(2, 4) {
		t.Fatalf("the list is %+v", all)
	}
	for number := range byte(storage.NewerBackups - 1) {
		all = addNewerBackup(all, newer(3+number, 2))
	}
	if len(all) != storage.NewerBackups || all[0].Number != 2 {
		t.Errorf("a full list is %+v", all)
	}
}
