package main

import (
	"regexp"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"
)

// follow CONTEXT BEGINNING [PLACEHOLDER=VALUE...]: runs the command that the last command has recommended, and that
// begins with these words. A shell runs it, so that missing quotes matter.
func follow(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: follow CONTEXT BEGINNING [PLACEHOLDER=VALUE...]")
	}
	output := ts.ReadFile("stdout") + ts.ReadFile("stderr")
	found := regexp.MustCompile(`(?m): (sealmq ` + regexp.QuoteMeta(args[1]) + `.*?)(\. [A-Z].*|; .*)?$`).
		FindStringSubmatch(output)
	if found == nil {
		ts.Fatalf("nothing recommends sealmq %s", args[1])
	}
	line := found[1]
	for _, arg := range args[2:] {
		placeholder, value, _ := strings.Cut(arg, "=")
		if !strings.Contains(line, placeholder) {
			ts.Fatalf("%s has no %s", line, placeholder)
		}
		line = strings.Replace(line, placeholder, value, 1)
	}
	ts.Logf("$ %s", line)
	ts.Check(ts.Exec("env", "SEALMQ_CONTEXT="+args[0], "sh", "-c", line))
}
