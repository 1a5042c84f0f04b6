package process

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sealmq/sealmq/test/testkit"
)

// relaxingProcess prints its starts, the slack of a thread that it had at its start, its input, and whether it has kept
// its open file limit.
func relaxingProcess(t *testing.T, removed bool) {
	fmt.Print("start ")
	slack, files := timerSlack(), FileLimit()
	if removed {
		if err := os.Remove(os.Args[0]); err != nil {
			t.Fatal(err)
		}
	}
	RelaxTimers()
	input, _ := io.ReadAll(os.Stdin)
	fmt.Println(slack, string(input), FileLimit() == files)
}

func TestRelaxTimers(t *testing.T) {
	const variable = "SEALMQ_TEST_RELAX"
	if name := os.Getenv(variable); name != "" {
		relaxingProcess(t, name == "removed")
		return
	}
	self, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		t.Fatal(err)
	}
	runtime.LockOSThread() // Children inherit this thread's slack. The thread ends with the test.
	for name, test := range map[string]struct {
		slack uintptr
		want  string
	}{
		"default": {50_000, "start start 250000 input true"},
		"chosen":  {49_000, "start 49000 input true"},
		"removed": {50_000, "start 50000 input true"},
	} {
		program := filepath.Join(t.TempDir(), "program")
		if err := os.WriteFile(program, self, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := unix.Prctl(unix.PR_SET_TIMERSLACK, test.slack, 0, 0, 0); err != nil {
			testkit.CannotRun(t, "this kernel has no timer slack: "+err.Error())
		}
		child := exec.Command("sh", "-c", `ulimit -Sn 100 && exec "$0" -test.run=TestRelaxTimers`, program)
		child.Env, child.Stdin = append(os.Environ(), variable+"="+name), strings.NewReader("input")
		if out, err := child.CombinedOutput(); err != nil || !strings.HasPrefix(string(out), test.want+"\n") {
			t.Errorf("%s: %q, %v; want %q", name, out, err, test.want)
		}
	}
}
