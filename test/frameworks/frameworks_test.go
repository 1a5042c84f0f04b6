// Package frameworks runs the code of docs/guides/python-frameworks.md with Flask, FastAPI and PostgreSQL. The tests
// are in test_guide.py, and test_hangs.py lets a job hang in the workers of all guides. This file gives them their
// database server. Run them with make test-frameworks.
package frameworks

import (
	"flag"
	"os"
	"os/exec"
	"testing"

	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

var pythonFlag = flag.String("python", "", "the absolute path of a Python that has the package and requirements.txt")

func TestGuide(t *testing.T) {
	if *pythonFlag == "" {
		testkit.CannotRun(t, "this test needs the Python that make test-frameworks installs")
	}
	server := pgtest.Start(t)
	for _, framework := range []string{"Flask", "FastAPI"} {
		t.Run(framework, func(t *testing.T) {
			t.Parallel()
			runPytest(t, "test_guide.py", "FRAMEWORK="+framework, "POSTGRES_URL="+server.CreateDatabase(t))
		})
	}
	t.Run("Hangs", func(t *testing.T) {
		runPytest(t, "test_hangs.py", "POSTGRES_URL="+server.CreateDatabase(t))
	})
}

func runPytest(t *testing.T, file string, variables ...string) {
	pytest := exec.CommandContext(t.Context(), *pythonFlag, "-m", "pytest", "-q", "-p", "no:cacheprovider",
		"--basetemp", t.TempDir(), file)
	pytest.Env = append(os.Environ(), variables...)
	if output, err := pytest.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, output)
	}
}
