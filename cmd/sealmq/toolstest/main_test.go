// Package toolstest tests the sealmq program together with other programs, or with the privileges of root. make
// test-tools runs these tests.
package toolstest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
)

// TestMain builds sealmq and puts it first in PATH.
func TestMain(m *testing.M) {
	bin, err := os.MkdirTemp("", "sealmq-bin-*")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(bin)
	build := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", bin, clitest.Path("cmd/sealmq"))
	if out, err := build.CombinedOutput(); err != nil {
		panic(fmt.Sprintf("building sealmq: %v\n%s", err, out))
	}
	os.Setenv("PATH", bin+string(filepath.ListSeparator)+os.Getenv("PATH"))
	m.Run()
}
