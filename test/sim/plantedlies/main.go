// Plantedlies puts known bugs back into the Go client, one at a time, and fails unless the lying node finds each. Its
// arguments select bugs by name. Run it in the root of the repository. It changes no source file.
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"regexp"
	"slices"

	"github.com/sealmq/sealmq/test/sim/overlay"
)

var program = flag.String("sealmq", "bin/sealmq", "the `path` of the sealmq program")

func main() {
	flag.Parse()
	log.SetFlags(0)
	selected := faults
	if flag.NArg() > 0 {
		selected = nil
	}
	for _, name := range flag.Args() {
		i := slices.IndexFunc(faults, func(f fault) bool { return f.name == name })
		if i < 0 {
			log.Fatalf("no fault is called %q: see test/sim/plantedlies/faults.go", name)
		}
		selected = append(selected, faults[i])
	}
	for _, f := range selected {
		report, err := search(f)
		if err != nil {
			log.Fatalf("%s: %v", f.name, err)
		}
		fmt.Printf("found %s: %s\n", f.name, report)
	}
}

// search runs the default lies against a Go client with the fault, and returns the report of its symptom.
func search(f fault) ([]byte, error) {
	root, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "sealmq-planted-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	edited, err := overlay.Write(dir, root, f.edits)
	if err != nil {
		return nil, err
	}
	output, err := exec.Command("go", "run", "-overlay", edited, "./client/conformance", "-lies", "-run", "^Go/",
		"-sealmq", *program).CombinedOutput()
	report := regexp.MustCompile(f.symptom + ".*\n.*").Find(output)
	if err == nil || report == nil {
		return nil, fmt.Errorf("the lying node has not reported %q:\n%s", f.symptom, output)
	}
	return report, nil
}
