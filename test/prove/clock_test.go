package prove

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/sealmq/sealmq/test/testkit/clockbuild"
)

// clockFile is the environment variable with the file that sets the clock of a program from buildWithClock.
const clockFile = clockbuild.Variable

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
