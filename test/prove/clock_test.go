package prove

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/sealmq/sealmq/test/testkit/clockbuild"
)

// clockFile is the environment variable with the file that sets the clock of a program from buildWithClock.
const clockFile = clockbuild.Variable

// buildWithClock builds the program of a source tree with a clock that the test sets, and may move on while the program
// runs. So real processes can run in another year, or live through a year in a minute: for them it is as if the machine
// had slept meanwhile. Timers that are due by then fire at once. Go compiles its whole library for this once, which
// takes a minute or two.
//
// others are further programs of the tree, which are built into the same directory.
func buildWithClock(t *testing.T, source string, others ...string) (binary string) {
	t.Helper()
	return build(t, source, clockbuild.Arguments(t, source, others...)...)
}

// build builds the program of a source tree as make build does. more has flags, and then further packages.
func build(t *testing.T, source string, more ...string) (binary string) {
	t.Helper()
	dir := t.TempDir()
	arguments := slices.Concat([]string{"build", "-trimpath", "-ldflags=-w", "-o", dir}, more, []string{"./cmd/sealmq"})
	command := exec.Command("go", arguments...)
	command.Dir, command.Env = source, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := command.CombinedOutput(); err != nil {
		t.Fatalf("building: %v %s", err, out)
	}
	return filepath.Join(dir, "sealmq")
}

// setClock sets the clock of programs from buildWithClock that the test has started or will start.
func setClock(t *testing.T, to time.Time) {
	t.Helper()
	file := os.Getenv(clockFile)
	if file == "" {
		file = filepath.Join(t.TempDir(), "clock")
		t.Setenv(clockFile, file)
	}
	writeClock(t, file, to)
}

func writeClock(t *testing.T, file string, to time.Time) {
	t.Helper()
	must(t, os.WriteFile(file, []byte(strconv.Itoa(int(time.Until(to)/time.Second))), 0o600))
}
