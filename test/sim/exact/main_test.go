package main

import (
	"strings"
	"testing"

	"github.com/sealmq/sealmq/test/sim/overlay"
	"github.com/sealmq/sealmq/test/testkit"
)

// TestEditsApply notices without a build when a patch release of Go has changed the edited code.
func TestEditsApply(t *testing.T) {
	g, err := findGo()
	if err != nil {
		t.Fatal(err)
	}
	if err := g.check(); err != nil {
		testkit.CannotRun(t, "exact replay is not available: "+err.Error())
	}
	if _, err := overlay.Apply(g.sources(), edits); err != nil {
		t.Fatal(err)
	}
}

func TestUnsupportedInstallations(t *testing.T) {
	for reason, g := range map[string]installation{
		"this is go1.99.1": {"go1.99.1", "amd64", "/go", "/mod"},
		"this is 386":      {knownGo + ".1", "386", "/go", "/mod"},
		"module cache":     {knownGo + ".1", "amd64", "/mod/toolchain", "/mod"},
	} {
		if err := g.check(); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("%v: got %v, want an error with %q", g, err, reason)
		}
	}
	if err := (installation{knownGo + ".1", "arm64", "/modern", "/mod"}).check(); err != nil {
		t.Errorf("a supported installation was refused: %v", err)
	}
}

func TestUnsupportedGoFailsOnlyInCI(t *testing.T) {
	t.Setenv("GOARCH", "riscv64")
	t.Setenv("CI", "")
	if err := run([]string{t.TempDir()}); err != nil {
		t.Error(err)
	}
	t.Setenv("CI", "true")
	if run([]string{t.TempDir()}) == nil {
		t.Error("the simulator would run without exact replay, and pass")
	}
}
