package erasure

import (
	"testing"

	"github.com/sealmq/sealmq/storage"
)

func TestWhatBackupsHaveOfAnErasure(t *testing.T) {
	const until = 100 + 7*24*3_600_000
	for i, c := range []struct {
		row  storage.Backups
		want ErasureStatus
	}{
		{storage.Backups{}, ErasureStatus{}},
		{storage.Backups{Destination: "d", LedgerShipped: 4}, ErasureStatus{Backups: true}},
		{storage.Backups{LedgerShipped: 5, OldestSecretsMillis: 101}, ErasureStatus{Shipped: true}},
		{storage.Backups{OldestSecretsMillis: 100}, ErasureStatus{SecretsUntilMillis: until}},
		{storage.Backups{OldestSecretsMillis: 1}, ErasureStatus{SecretsUnknown: true}},
		{
			storage.Backups{Destination: "another", Newest: storage.Backup{Number: 3}, OldestSecretsMillis: 101},
			ErasureStatus{Backups: true, SecretsUnknown: true},
		},
	} {
		if got := backupStatusOf(Erasure{Number: 5, TimeMillis: 100}, &c.row, false); got != c.want {
			t.Errorf("%d: %+v", i, got)
		}
	}
	if !backupStatusOf(Erasure{}, &storage.Backups{Destination: "d"}, true).SecretsUnknown {
		t.Error("a restored cluster speaks for a destination that no backup has looked at")
	}
}
