package machine

import (
	"testing"

	"github.com/sealmq/sealmq/storage"
)

// A replica of 0.2.0 cannot read a row with the fields of level 4, and refuses the command as malformed.
func TestNotesOnBackupsNeedTheirLevel(t *testing.T) {
	h := newControlHistory(t)
	for level, want := range []Code{CodeMalformed, CodeOK} {
		put := &BackupsPut{Row: storage.Backups{Version: 1, KitMillis: 1}}
		raise := &Raise{uint8(levelBackupNotes - 1 + level)}
		out, err := h.c.Apply([]Entry{h.log.entry(raise), h.log.entry(put)}, nil, true)
		if err != nil {
			t.Fatal(err)
		}
		if got := out[1][0].Code; got != want || h.c.Backups().Extended() != (want == CodeOK) {
			t.Errorf("at level %d the command ends with %v", raise.Level, got)
		}
	}
}

func TestRestoreFeaturesNeedTheirLevel(t *testing.T) {
	h := newControlHistory(t)
	h.apply(&Raise{levelRestore - 1})
	h.apply(&BackupsPut{LedgerKey: [32]byte{1}, Row: storage.Backups{Version: 1}})
	partial := &BackupsPut{Row: storage.Backups{Version: 2, Run: storage.BackupRun{Lost: 4}}}
	for entries, want := range []string{"malformed\n", "ok\n"} {
		for _, c := range []command{partial, &Audit{Recording: &storage.Recording{On: true}}} {
			if got := h.apply(c); got != want {
				t.Errorf("%T at level %d: %s", c, h.c.Level(), got)
			}
		}
		if b := h.c.Backups(); int(b.Ledger.Entries) != entries || len(b.Run.Lost.List()) != entries {
			t.Errorf("at level %d: %+v", h.c.Level(), b)
		}
		h.apply(&Raise{levelRestore})
	}
}
