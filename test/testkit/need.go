package testkit

import (
	"os"
	"os/exec"
	"testing"
)

// NeedPrograms ends the test unless all programs are installed. It is for the packages named toolstest: the test is
// skipped, or fails if the environment variable CI is set.
func NeedPrograms(t testing.TB, programs ...string) {
	t.Helper()
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			CannotRun(t, "this test needs "+program)
		}
	}
}

// NeedRoot is like [NeedPrograms], for a test that must run as root.
func NeedRoot(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		CannotRun(t, "this test needs root")
	}
}

// CannotRun ends a test that lacks something else, in the same way as [NeedPrograms].
func CannotRun(t testing.TB, why string) {
	t.Helper()
	if os.Getenv("CI") != "" {
		t.Fatal(why)
	}
	t.Skip("not run: " + why)
}
