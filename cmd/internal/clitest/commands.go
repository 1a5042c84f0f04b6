package clitest

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
)

// exits CODE COMMAND...: runs a command and compares its exit code. The script can check stdout and stderr afterwards.
func exits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE COMMAND...")
	}
	if got := exitCode(ts.Exec(args[1], args[2:]...)); got != args[0] {
		ts.Fatalf("exit code %s, not %s", got, args[0])
	}
}

func exitCode(err error) string {
	if err == nil {
		return "0"
	}
	return strings.TrimPrefix(err.Error(), "exit status ")
}

// timesout CODE PATTERN COMMAND...: runs a command that retries until its --timeout expires, and that must then exit
// with CODE and a message that matches the pattern. The timeout starts short, and is doubled if the message does not
// match, because a busy node may not have replied at all.
func timesOut(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 3 {
		ts.Fatalf("usage: timesout CODE PATTERN COMMAND...")
	}
	pattern := regexp.MustCompile(args[1])
	for timeout := 500 * time.Millisecond; timeout < Patience/2; timeout *= 2 {
		got := exitCode(ts.Exec(args[2], append(slices.Clone(args[3:]), "--timeout", timeout.String())...))
		if matches := pattern.MatchString(ts.ReadFile("stderr")); matches && got == args[0] {
			return
		} else if matches || got == "0" {
			ts.Fatalf("exit code %s, not %s", got, args[0])
		}
	}
	ts.Fatalf("no timeout was long enough for %#q", pattern)
}

// await FILE: waits until a file exists. FILE may be a pattern. It fails if all background commands have ended.
func await(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: await FILE")
	}
	for path := ts.MkAbs(args[0]); ; time.Sleep(5 * time.Millisecond) {
		running := slices.ContainsFunc(ts.BackgroundCmds(), func(c *exec.Cmd) bool {
			return c.Process.Signal(syscall.Signal(0)) == nil
		})
		if found, err := filepath.Glob(path); err != nil || len(found) > 0 {
			ts.Check(err)
			return
		}
		if !running {
			ts.Fatalf("%s is not there, and every background command has ended", args[0])
		}
	}
}

// signal NAME WORD: signals the background commands that have WORD among their arguments.
func signalTo(ts *testscript.TestScript, neg bool, args []string) {
	signals := map[string]os.Signal{
		"INT": syscall.SIGINT, "TERM": syscall.SIGTERM, "HUP": syscall.SIGHUP, "KILL": os.Kill,
	}
	if neg || len(args) != 2 || signals[args[0]] == nil {
		ts.Fatalf("usage: signal INT|TERM|HUP|KILL WORD")
	}
	sent := false
	for _, c := range ts.BackgroundCmds() {
		if slices.Contains(c.Args, args[1]) {
			err := c.Process.Signal(signals[args[0]])
			if errors.Is(err, os.ErrProcessDone) && args[0] == "KILL" {
				continue
			}
			ts.Check(err)
			sent = true
		}
	}
	if !sent {
		ts.Fatalf("no running background command has the argument %s", args[1])
	}
}

// reload WORD LOG: sends SIGHUP as signal does, and waits until the node's log has one more line about a reload.
func reload(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: reload WORD LOG")
	}
	reloads := func() int { return strings.Count(ts.ReadFile(args[1]), `"msg":"reload`) }
	before := reloads()
	signalTo(ts, false, []string{"HUP", args[0]})
	for began := time.Now(); reloads() == before; time.Sleep(5 * time.Millisecond) {
		if time.Since(began) > Patience {
			ts.Fatalf("the node has not reloaded:\n%s", ts.ReadFile(args[1]))
		}
	}
}

// until PATTERN COMMAND...: repeats the command until its stdout matches the pattern. On a busy machine, a cluster may
// be without a leader for a while. It gives up in the end, because a script that hangs shows nothing of what it saw.
func until(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: until PATTERN COMMAND...")
	}
	pattern := regexp.MustCompile(args[0])
	for began := time.Now(); time.Since(began) < Patience; time.Sleep(100*time.Millisecond + time.Since(began)/10) {
		ts.Exec(args[1], args[2:]...)
		if pattern.MatchString(ts.ReadFile("stdout")) {
			return
		}
	}
	ts.Fatalf("waited in vain for %#q", pattern)
}

// field VARIABLE NAME: copies a field of the JSON document on stdout into an environment variable.
func field(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: field VARIABLE NAME")
	}
	var d map[string]any
	ts.Check(json.Unmarshal([]byte(ts.ReadFile("stdout")), &d))
	text, ok := d[args[1]].(string)
	if !ok {
		ts.Fatalf("no text field %s in %v", args[1], d)
	}
	ts.Setenv(args[0], text)
}

// capture VARIABLE PATTERN: copies the pattern's first group from the last command's output into a variable.
func capture(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: capture VARIABLE PATTERN")
	}
	m := regexp.MustCompile(args[1]).FindStringSubmatch(ts.ReadFile("stdout") + ts.ReadFile("stderr"))
	if len(m) < 2 {
		ts.Fatalf("no match for %#q", args[1])
	}
	ts.Setenv(args[0], m[1])
}
