package main

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// A subreaper inherits orphans as the first process of a container does. Only a process itself can become one, so the
// test runs again as a child, and turns into the worker there.
func TestWorkReapsOrphans(t *testing.T) {
	const variable = "TEST_SUBREAPER_ARGS"
	if lines := os.Getenv(variable); lines != "" {
		args := strings.Split(lines, "\n")
		if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
			t.Fatal(err)
		}
		t.Fatal(syscall.Exec(args[0], args, os.Environ()))
	}
	j := startJobs(t, "failures=1")
	for range 3 {
		j.send("a")
	}
	self, err := os.Executable()
	j.must(err)
	program, err := exec.LookPath("sealmq")
	j.must(err)
	args := append([]string{program, "--context", j.Context},
		j.workArgs(`sleep 600 & echo $! >>orphans; setsid sleep 0.1 & echo $! >>orphans`)...)
	worker := exec.CommandContext(t.Context(), self, "-test.run=^TestWorkReapsOrphans$")
	worker.Env = append(os.Environ(), variable+"="+strings.Join(args, "\n"), "TMPDIR="+j.dir)
	j.must(worker.Start())
	t.Cleanup(func() { worker.Wait() })
	box := j.WaitIdle("jobs")
	orphans := strings.Fields(j.read("orphans"))
	if box.Dead != 0 || len(orphans) != 6 {
		t.Fatalf("the orphans are %v; %+v", orphans, box)
	}
	for _, pid := range orphans {
		j.until("the orphan is reaped", func() bool {
			_, err := os.Stat("/proc/" + pid)
			return err != nil
		})
	}
}
