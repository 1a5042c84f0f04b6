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
		raise := &Raise{uint8(LevelBackupNotes - 1 + level)}
		out, err := h.c.Apply([]Entry{h.log.entry(raise), h.log.entry(put)}, nil, true)
		if err != nil {
			t.Fatal(err)
		}
		if got := out[1][0].Code; got != want || h.c.Backups().Extended() != (want == CodeOK) {
			t.Errorf("at level %d the command ends with %v", raise.Level, got)
		}
	}
}
