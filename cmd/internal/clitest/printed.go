package clitest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"
)

var (
	// RunnableBlock matches a block of a page, with its language and its text.
	RunnableBlock = regexp.MustCompile("(?ms)^ *```(sh|console|go)\n(.*?)^ *```")
	consoleStep   = regexp.MustCompile(`(?m)^\$ (.*)\n((?:[^$].*\n)*)`)
	// varying matches what differs from run to run or between a terminal and a pipe: ids, which a page may shorten,
	// fingerprints, times, durations, clients' ports and spacing.
	varying = regexp.MustCompile(`[0-9a-f]{32}|[0-9a-f]{8}…|(\w{4}-){7}\w{4}|[0-9-]{10}T[0-9:.]+Z|[0-9.]+ m?s\b|` +
		`" at [0-9.]+:\d+|\s`)
)

// printed [-save FILE] TEXT [OLD NEW]...: runs the first sh or console block of the page $PAGE that contains the text
// and has not been used yet. Each OLD, such as an address or a path, is replaced with its NEW. The commands of a
// console block must print what the block shows. With -save it writes the block to a file instead, and the output that
// it shows to FILE.out. Without arguments, it checks that all blocks have been used.
func printed(ts *testscript.TestScript, neg bool, args []string) {
	save := ""
	if len(args) >= 3 && args[0] == "-save" {
		save, args = ts.MkAbs(args[1]), args[2:]
	}
	if neg || len(args) > 0 && len(args)%2 == 0 {
		ts.Fatalf("usage: printed [-save FILE] [TEXT [OLD NEW]...]")
	}
	page := ts.ReadFile(filepath.Join(ts.Getenv("DOCS"), ts.Getenv("PAGE")))
	for i, m := range RunnableBlock.FindAllStringSubmatch(page, -1) {
		language, block, used := m[1], m[2], fmt.Sprintf("PRINTED_%x_%d", ts.Getenv("PAGE"), i)
		switch {
		case ts.Getenv(used) != "":
		case len(args) == 0:
			ts.Fatalf("this block has not run:\n%s", block)
		case strings.Contains(block, args[0]):
			ts.Setenv(used, "yes")
			block = adaptBlock(ts, block, args[1:])
			if save != "" {
				saveBlock(ts, save, language, block)
			} else {
				runBlock(ts, language, block)
			}
			return
		}
	}
	if len(args) > 0 {
		ts.Fatalf("no block has %q", args[0])
	}
}

// adaptBlock applies pairs of replacements. Each must match, or an edited page could make a test use the addresses and
// paths of its example.
func adaptBlock(ts *testscript.TestScript, block string, pairs []string) string {
	for pair := range slices.Chunk(pairs, 2) {
		if !strings.Contains(block, pair[0]) {
			ts.Fatalf("this block lacks %q:\n%s", pair[0], block)
		}
	}
	return strings.NewReplacer(pairs...).Replace(block)
}

func runBlock(ts *testscript.TestScript, language, block string) {
	if language != "console" {
		ts.Check(ts.Exec("sh", "-euc", block))
		return
	}
	for _, step := range consoleStep.FindAllStringSubmatch(block, -1) {
		ts.Check(ts.Exec("sh", "-euc", "exec 2>&1; "+step[1]))
		if got := ts.ReadFile("stdout"); varying.ReplaceAllString(got, "") != varying.ReplaceAllString(step[2], "") {
			ts.Fatalf("%s printed\n%s\nbut the page shows\n%s", step[1], got, step[2])
		}
	}
}

func saveBlock(ts *testscript.TestScript, file, language, block string) {
	if language == "console" {
		step := consoleStep.FindStringSubmatch(block)
		ts.Check(os.WriteFile(file+".out", []byte(step[2]), 0o644))
		block = step[1] + "\n"
	}
	if strings.Count(block, "\n") == 1 {
		block = "exec env " + block // so that signals reach the command
	}
	ts.Check(os.WriteFile(file, []byte(block), 0o644))
}
