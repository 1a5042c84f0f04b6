package report

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

func TestHugeReportIsRefusedBeforeItIsRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "report.json")
	if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, mostBytes+1)); err != nil {
		t.Fatal(err)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := Load(path)
	runtime.ReadMemStats(&after)
	took := after.TotalAlloc - before.TotalAlloc
	if err == nil || !strings.Contains(err.Error(), "larger than 256 MiB") || took > mostBytes/8 {
		t.Errorf("took %d bytes: %v", took, err)
	}
}
