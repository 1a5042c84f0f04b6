package toolstest

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

const module = "github.com/sealmq/sealmq/"

// The linker drops the functions that install a clock, a network or a disk, because nothing in the program calls them.
func TestTheProgramCannotFillTheSeams(t *testing.T) {
	program := filepath.Join(t.TempDir(), "sealmq")
	build := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", program, module+"cmd/sealmq")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	binary, err := os.ReadFile(program)
	if err != nil {
		t.Fatal(err)
	}
	// The table for stack traces names every function, including the inlined ones, and ends each name with a zero.
	for function, want := range map[string]bool{
		"rig.Of": true, "sys/network.Listen": true, "sys/files.DiskOf": true,
		"rig.Install": false, "sys/network.Install": false, "sys/files.Mount": false,
	} {
		if linked := bytes.Contains(binary, []byte(module+"internal/"+function+"\x00")); linked != want {
			t.Errorf("the program contains %s: %t, want %t", function, linked, want)
		}
	}
}
