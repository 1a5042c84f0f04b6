package machine

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/backup/exactness"
	"github.com/sealmq/sealmq/storage"
)

func TestExactnessNeedsItsLevel(t *testing.T) {
	h := newControlHistory(t)
	put := &BackupsPut{Row: storage.Backups{Version: 1, Newest: storage.Backup{Exactness: exactness.Disk}}}
	for i, want := range []exactness.Code{exactness.Level, exactness.Disk} {
		h.apply(&Raise{uint8(levelExactBackups - 1 + i)})
		if outcome := h.apply(put); h.c.Backups().Newest.Exactness != want {
			t.Errorf("at level %d: %s", h.c.Level(), outcome)
		}
	}
}

func TestReplayAfterARecoveryNeedsItsLevel(t *testing.T) {
	h := newControlHistory(t)
	h.apply(&Raise{LevelLedgerReplay - 1})
	h.apply(&BackupsPut{Row: storage.Backups{Version: 1, Destination: "/b"}})
	for _, want := range []bool{false, true} {
		h.apply(&Audit{Act: audit.Act{Kind: audit.Recover}})
		if h.c.Backups().Replay.Due {
			t.Error("the recovery of a mail group holds clients")
		}
		h.apply(&Audit{Act: audit.Act{Kind: audit.Recover, Subject: "node/n1"}})
		if row, err := h.c.reader.Backups(); err != nil || row.Replay.Due != want {
			t.Errorf("at level %d: %+v, %v", h.c.Level(), row.Replay, err)
		}
		h.apply(&Raise{LevelLedgerReplay})
	}
}

func TestPointsBeforeTheNewestBackupAreForgotten(t *testing.T) {
	h := newControlHistory(t)
	h.apply(&Raise{levelFewPoints})
	var points []PointAfter
	for hours := range int64(4) { // The second run is the last that succeeds.
		p := PointAfter{BackupMillis: h.c.now + (min(hours, 2)-5)*60*minuteMillis}
		binary.BigEndian.PutUint64(p.ID[:], uint64(h.c.now+(hours-4)*60*minuteMillis))
		h.apply(&p)
		points = append(points, p)
	}
	for i, p := range points {
		if has, err := h.c.reader.HasPoint(p.ID); err != nil || has != (i > 0) {
			t.Errorf("point %d: %v, %v", i, has, err)
		}
		if lacks, err := h.c.reader.LacksPoint(p.ID); err != nil || lacks {
			t.Errorf("the group lacks point %d, to which it has come: %v", i, err)
		}
		p.ID[15]++
		if lacks, err := h.c.reader.LacksPoint(p.ID); err != nil || lacks != (i > 0) {
			t.Errorf("a point just after point %d: %v, %v", i, lacks, err)
		}
	}
}

func TestComparisonAfterARecoveryNeedsItsLevel(t *testing.T) {
	h := newControlHistory(t)
	h.apply(&Raise{LevelBackupFindings - 1})
	running := storage.BackupRun{Point: [16]byte{1}, Node: "n1", RateBytes: 9}
	row := storage.Backups{
		Version: 1, Destination: "/b", Newest: storage.Backup{Number: 5}, Run: running, StartedMillis: 7,
	}
	h.apply(&BackupsPut{Row: row})
	row.Version++
	row.Drill = storage.BackupDrill{AtMillis: 1, Backup: 2, Failed: true}
	h.apply(&BackupsPut{Row: row})
	h.apply(&Audit{Act: audit.Act{Kind: audit.Recover}})
	if got := h.c.Backups(); got.HasFindings() || got.Run != running {
		t.Errorf("below the level: %+v", got)
	}
	h.apply(&Raise{LevelBackupFindings})
	row.Newer = []storage.NewerBackup{{Number: 3, Run: [16]byte{4}, Groups: 6}, {Number: 4, Groups: 1}}
	h.apply(&BackupsPut{Row: row})
	h.apply(&Audit{Act: audit.Act{Kind: audit.Recover}})
	got, err := h.c.reader.Backups()
	if err != nil || got.Comparison != (storage.BackupComparison{Due: true, From: 4}) || got.Replay.Due ||
		got.Drill != row.Drill || !slices.Equal(got.Newer, row.Newer) {
		t.Errorf("the row is %+v: %v", got, err)
	}
	if got.Run.Node != "" || got.AskedMillis <= got.StartedMillis || got.AskedRateBytes != running.RateBytes {
		t.Errorf("the running backup is not restarted: %+v", got)
	}
}
