// Package clockbuild lets a test build the real programs with a clock that it can set.
package clockbuild

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Variable is the environment variable that tells such a program which file to read. The file holds the number of
// seconds by which the program's clock is off.
const Variable = "CLOCK"

// WallVariable is like [Variable], but its file moves only the wall clock, as the sleep of a laptop does.
const WallVariable = "WALL_CLOCK"

// followClock is compiled into that program, and reads the files every 50 ms.
const followClock = `package main

import (
	"os"
	"strconv"
	"time"
)

func readClock() {
	text, _ := os.ReadFile(os.Getenv("` + Variable + `"))
	if seconds, err := strconv.ParseInt(string(text), 10, 64); err == nil {
		time.SetShift(seconds)
	}
	text, _ = os.ReadFile(os.Getenv("` + WallVariable + `"))
	if seconds, err := strconv.ParseInt(string(text), 10, 64); err == nil {
		time.WallShift = seconds
	}
}

func init() {
	readClock()
	go func() {
		for range time.Tick(50 * time.Millisecond) {
			readClock()
		}
	}()
}
`

// Arguments returns the arguments of "go build" that give ./cmd/sealmq of a source tree such a clock. They end with the
// packages of the other programs named, which get one too.
func Arguments(t *testing.T, source string, others ...string) []string {
	t.Helper()
	dir := t.TempDir()
	source, err := filepath.Abs(source)
	must(t, err)
	root := exec.Command("go", "env", "GOROOT")
	root.Dir = source // its go.mod may ask for another version of Go
	goroot, err := root.Output()
	must(t, err)
	files := map[string]string{filepath.Join(source, "cmd", "sealmq", "clock_overlay.go"): followClock}
	// Another runtime makes Go compile every package again, which takes half as long without inlining and DWARF.
	arguments := []string{"-overlay", filepath.Join(dir, "overlay.json"), "-gcflags=all=-l -dwarf=false"}
	for _, name := range others {
		files[filepath.Join(source, "cmd", name, "clock_overlay.go")] = followClock
		arguments = append(arguments, "./cmd/"+name)
	}
	change := func(file, reads, shifted, more string) {
		path := filepath.Join(strings.TrimSpace(string(goroot)), "src", filepath.FromSlash(file))
		text, err := os.ReadFile(path)
		must(t, err)
		before, after, found := strings.Cut(string(text), reads)
		if !found {
			t.Fatalf("%s does not read the clock as this expects", path)
		}
		files[path] = before + shifted + after + more
	}
	const now = "\tsec, nsec, mono := runtimeNow()\n"
	change("time/time.go", now, now+"\tsec, mono = sec+shift/1e9+WallShift, mono+shift-lowest\n", `
// The monotonic clock does not follow into the past: below zero, the runtime ends the program.
var shift, lowest, WallShift int64

func setRuntimeShift(int64)

func SetShift(seconds int64) {
	shift = seconds * 1e9
	lowest = min(lowest, shift)
	setRuntimeShift(shift - lowest)
}
`)
	change("runtime/time_nofake.go", "\treturn nanotime1()\n", "\treturn nanotime1() + shift\n", `
var shift int64

//go:linkname time_setRuntimeShift time.setRuntimeShift
func time_setRuntimeShift(to int64) { shift = to }
`)
	// One thread sleeps until the next timer, and is woken only for an earlier one. Once the clock has jumped past its
	// timer, none is earlier: all timers would stand still for as long as it meant to sleep.
	const sleep = "\t\tlist, delta := netpoll(delay)"
	change("runtime/proc.go", sleep, "\t\tdelay = min(delay, 50e6)\n"+sleep, "")
	replaced := map[string]string{}
	for path, text := range files {
		replaced[path] = filepath.Join(dir, filepath.Base(path))
		must(t, os.WriteFile(replaced[path], []byte(text), 0o600))
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replaced})
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, "overlay.json"), overlay, 0o600))
	return arguments
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
