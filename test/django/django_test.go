// Package django runs the Python package's Django application, and docs/start/django.md as it is printed. The tests
// are in the Python files, and this file gives them their database server. Run them with make test-django.
package django

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

var (
	pythonFlag = flag.String("python", "", "Pythons that have the package and requirements.txt, separated by commas")
	selectFlag = flag.String("select", "", "an expression for pytest's -k")
)

func TestDjango(t *testing.T) {
	if *pythonFlag == "" {
		testkit.CannotRun(t, "this test needs the Python that make test-django installs")
	}
	server := pgtest.Start(t)
	pooler := server.StartPooler(t, server.CreateDatabase(t))
	files, _ := filepath.Glob("test_*.py")
	for python := range strings.SplitSeq(*pythonFlag, ",") {
		for _, file := range files {
			t.Run(filepath.Base(filepath.Join(python, "../.."))+"/"+file, func(t *testing.T) {
				t.Parallel()
				pytest := exec.CommandContext(t.Context(), python, "-m", "pytest", "-k", *selectFlag,
					"--basetemp", t.TempDir(), file)
				pytest.Env = append(os.Environ(), "POSTGRES_URL="+server.CreateDatabase(t),
					"POOLER_URL="+pooler, "SERVER_LOG="+server.LogFile())
				output, _ := pytest.CombinedOutput()
				t.Logf("%s", output)
				const noneSelected = 5
				if code := pytest.ProcessState.ExitCode(); code != 0 && (code != noneSelected || *selectFlag == "") {
					t.Errorf("pytest has exited with %d", code)
				}
			})
		}
	}
}
