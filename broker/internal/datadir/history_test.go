//go:build linux

package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestRehearsalIgnoresTheHistory(t *testing.T) {
	for _, dir := range []string{historyDir, journalDir} {
		d := &Dir{Path: t.TempDir()}
		loop := filepath.Join(d.Path, dir, "1") // Not even root can open a link to itself.
		if err := errors.Join(os.Mkdir(filepath.Dir(loop), 0o700), os.Symlink(loop, loop)); err != nil {
			t.Fatal(err)
		}
		if err := d.checkAccess(); (err == nil) != (dir == historyDir) {
			t.Errorf("with an unusable file in %s: %v", dir, err)
		}
	}
}

func TestHistoryDirReplacesAFile(t *testing.T) {
	dir := filepath.Join(t.TempDir(), historyDir)
	hour := filepath.Join(dir, "1")
	if err := errors.Join(os.WriteFile(dir, nil, 0o600), makeHistoryDir(dir)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.WriteFile(hour, nil, 0o600), makeHistoryDir(dir), os.Remove(hour)); err != nil {
		t.Errorf("the directory does not keep a file: %v", err)
	}
}
