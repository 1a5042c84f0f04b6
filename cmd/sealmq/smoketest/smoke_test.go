// Package smoketest proves the main job with real processes: mail through a failover, nothing readable on disk, and a
// backup that restores. Every make test runs it, so it has to stay short.
package smoketest

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
)

func TestMain(m *testing.M) { clitest.RunWithPrograms(m, "sealmq") }

func TestMainJob(t *testing.T) {
	clitest.RunScripts(t, testscript.Params{Dir: "testdata", Cmds: clitest.Commands{"noprocess": noProcess}})
}

// noprocess DIR: fails if a process has DIR in its arguments.
func noProcess(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: noprocess DIR")
	}
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, f := range files {
		if line, err := os.ReadFile(f); err == nil && bytes.Contains(line, []byte(args[0])) {
			ts.Fatalf("still running: %q", line)
		}
	}
}
