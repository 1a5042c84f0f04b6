package backups

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

// verifiedRow has backup 5, which was made at time 50 and is verified.
func verifiedRow() *storage.Backups {
	return &storage.Backups{
		StartedMillis: 50, Newest: storage.Backup{Number: 5, TimeMillis: 50}, Verified: 5, VerifiedMillis: 50,
		LedgerShipped: 3,
	}
}

func damageOf(backup, whole uint64, names ...string) storage.BackupDamage {
	return storage.BackupDamage{
		FoundMillis: 60, Backup: backup, Whole: whole, Objects: uint64(len(names)), Names: names,
	}
}

func TestDamageStaysUntilItIsRepairedAndVerified(t *testing.T) {
	row := verifiedRow()
	row.Run.Node = "n1"
	if !recordDamage(row, damageOf(5, 0, "ledger/1", "run/a")) || row.Verified != 0 || row.LedgerShipped != 0 ||
		row.FreshMillis != 0 || nextBackup(row) == 0 {
		t.Fatalf("after the report: %+v", row)
	}
	if recordDamage(row, damageOf(5, 0, "run/a")) || row.Damage.Objects != 2 {
		t.Errorf("the same report begins the repair anew: %+v", row.Damage)
	}
	var back storage.Backups
	if err := back.Decode(row.Append(nil)); err != nil || !reflect.DeepEqual(&back, row) {
		t.Errorf("the row comes back as %+v: %v", back, err)
	}
	row.StartedMillis = 70
	row.Newest = storage.Backup{Number: 6, TimeMillis: 70}
	recordRepaired(row)
	recordLedger(row, []string{"ledger/1"})
	recordVerified(row, 6, 70)
	if row.Damage.Objects != 1 || row.Verified != 0 {
		t.Errorf("the ledger is still damaged: %+v", row)
	}
	recordLedger(row, nil)
	recordVerified(row, 5, 50)
	if row.Damage.Objects != 0 || row.Verified != 0 {
		t.Errorf("a verify that began before the damage counts: %+v", row)
	}
	recordVerified(row, 6, 70)
	if row.Verified != 6 || row.Extended() {
		t.Errorf("at the end: %+v", row)
	}
}

func TestDamageThatCannotBeNamedCostsOneFullBackup(t *testing.T) {
	var many []string
	for i := range damageNames {
		many = append(many, fmt.Sprint("run/", i))
	}
	more := damageOf(5, 0, many...)
	more.Objects++
	for name, reports := range map[string][]storage.BackupDamage{
		"too many at once": {more},
		"too many in all":  {damageOf(5, 0, many...), damageOf(5, 0, "run/x")},
	} {
		row := verifiedRow()
		for _, found := range reports {
			recordDamage(row, found)
		}
		if row.FreshMillis <= 50 || !row.Extended() || len(row.Damage.Names) > damageNames {
			t.Errorf("%s: %+v", name, row)
		}
		row.StartedMillis = row.AskedMillis
		row.Run.Node = "n1"
		if recordDamage(row, more) {
			t.Errorf("%s: a daily verify keeps a long backup from ending", name)
		}
		if !recordDamage(row, storage.BackupDamage{Backup: 6, Objects: 1}) {
			t.Errorf("%s: damage in the full backup itself is passed over", name)
		}
	}
}

func TestDamageOfAnOlderBackup(t *testing.T) {
	row := verifiedRow()
	recordDamage(row, damageOf(2, 5, "run/a"))
	if row.Verified != 5 || row.Damage.Objects != 0 ||
		row.Damage.Backup != 2 || nextBackup(row) != 0 {
		t.Errorf("the newest backup is whole: %+v", row)
	}
	recordDamage(row, damageOf(2, 4, "run/a"))
	if row.Verified != 0 || row.Damage.Objects != 0 || nextBackup(row) != 0 {
		t.Errorf("the newest backup is unverified, but builds on a whole one: %+v", row)
	}
	recordDamage(row, damageOf(2, 0, "run/a"))
	if row.Damage.Objects != 1 || nextBackup(row) == 0 {
		t.Errorf("no later backup is known to be whole: %+v", row)
	}
}
