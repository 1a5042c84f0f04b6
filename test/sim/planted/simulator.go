package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/test/sim/overlay"
)

// simulator is a build of the simulator, in a directory of its own.
type simulator struct {
	dir     string
	results map[schedule]result // the searches for all faults share those of the control
}

type schedule struct {
	profile string
	seed    int
}

// build builds the simulator with a fault.
func build(f fault) (*simulator, error) {
	root, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	s := &simulator{dir: filepath.Join(root, "bin", "planted", f.name), results: map[schedule]result{}}
	if err := os.RemoveAll(s.dir); err != nil {
		return nil, err
	}
	path, err := overlay.Write(s.dir, root, f.edits)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.name, err)
	}
	cmd := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", path, "-o", s.program(),
		"./test/sim")
	if output, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("building %s: %w\n%s", f.name, err, output)
	}
	return s, nil
}

func (s *simulator) program() string { return filepath.Join(s.dir, "sim.test") }

// remove deletes the program, which is large, and keeps the traces.
func (s *simulator) remove() { os.Remove(s.program()) }

// runnerFor returns the runner of a profile, which may be empty.
func (s *simulator) runnerFor(profile string) runner {
	return func(seed int) (result, error) { return s.run(profile, seed) }
}

// run runs the schedule of a seed as `make sim` does.
func (s *simulator) run(profile string, seed int) (result, error) {
	if r, ok := s.results[schedule{profile, seed}]; ok {
		return r, nil
	}
	file := filepath.Join(s.dir, fmt.Sprint("result-", seed))
	defer os.Remove(file)
	output, failed := exec.Command(s.program(), "-test.run=^TestSchedules$", "-sim", fmt.Sprint("-from=", seed),
		"-seeds=1", "-profile="+profile, "-result="+file, "-failures="+s.dir).CombinedOutput()
	var summary struct {
		CPU      time.Duration
		Failures []struct{ Failure string }
	}
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, &summary)
	}
	if err != nil || summary.CPU == 0 || (failed != nil) != (len(summary.Failures) > 0) {
		return result{}, fmt.Errorf("%s left no valid result: %v\n%s", s.program(), errors.Join(failed, err), output)
	}
	r := result{cpu: summary.CPU}
	if failed != nil {
		r.failure = summary.Failures[0].Failure
	}
	s.results[schedule{profile, seed}] = r
	return r, nil
}
