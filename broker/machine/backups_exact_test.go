package machine

import (
	"testing"

	"github.com/sealmq/sealmq/internal/backup/exactness"
	"github.com/sealmq/sealmq/storage"
)

func TestExactnessNeedsItsLevel(t *testing.T) {
	h := newControlHistory(t)
	put := &BackupsPut{Row: storage.Backups{Version: 1, Newest: storage.Backup{Exactness: exactness.Disk}}}
	for i, want := range []exactness.Code{exactness.Level, exactness.Disk} {
		h.apply(&Raise{uint8(LevelExactBackups - 1 + i)})
		if outcome := h.apply(put); h.c.Backups().Newest.Exactness != want {
			t.Errorf("at level %d: %s", h.c.Level(), outcome)
		}
	}
}
