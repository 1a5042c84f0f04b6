package clitest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// RunWithPrograms builds programs of the folder cmd, puts them first in PATH, and runs the tests. The go command cannot
// see that the tests depend on those programs, so run them with -count=1.
func RunWithPrograms(m *testing.M, programs ...string) {
	bin, err := os.MkdirTemp("", "sealmq-bin-*")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(bin)
	build := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", bin)
	for _, program := range programs {
		build.Args = append(build.Args, Path("cmd/"+program))
	}
	if out, err := build.CombinedOutput(); err != nil {
		panic(fmt.Sprintf("building %s: %v\n%s", programs, err, out))
	}
	os.Setenv("PATH", bin+string(filepath.ListSeparator)+os.Getenv("PATH"))
	m.Run()
}
