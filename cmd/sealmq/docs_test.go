package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
)

// unscripted names the blocks that no script selects, by their page and a text in them. An empty text stands for all
// blocks of the page. The comments say what runs them instead, with the exceptions in docs/internals/testing.md.
var unscripted = map[string][]string{
	"start/nodejs.md":         {""},                                                    // make test-js
	"start/python.md":         {""},                                                    // make test-python
	"guides/http.md":          {""},                                                    // sidecar/rest/toolstest
	"guides/migrating.md":     {""},                                                    // make interop
	"guides/outbox.md":        {""},                                                    // make test-outbox
	"guides/webhooks.md":      {"mailbox create"},                                      // make interop
	"operating/console.md":    {"dev --web", "systemctl enable", "docker run"},         // toolstest
	"operating/deploy.md":     {""},                                                    // toolstest
	"operating/install.md":    {""},                                                    // tools/release
	"operating/keys.md":       {"--credential", "credstore"},                           // toolstest
	"operating/kubernetes.md": {""},                                                    // make test-deploy
	"operating/nodes.md":      {"--node-env"},                                          // make test-deploy
	"operating/sidecar.md":    {"service add", "umask", "systemctl enable", "kubectl"}, // TestSidecarDeployment
}

// TestDocumentsRun checks that every sh and console block of the task pages is selected with [printed]. A page's blocks
// can be spread over several scripts, so no script can check that itself.
func TestDocumentsRun(t *testing.T) {
	scripts := readMatching(t, "cmd/sealmq/testdata/script", "*.txtar")
	for page, text := range readMatching(t, "docs", "start/*.md", "concepts/*.md", "guides/*.md", "operating/*.md",
		"reference/hosts.md", "reference/clocks.md", "reference/nodes.md") {
		blocks := runnableBlock.FindAllStringSubmatch(text, -1)
		var selected []int
		for _, script := range scripts {
			selected = append(selected, selectedBlocks(script, page, blocks)...)
		}
		for i, block := range blocks {
			isInBlock := func(text string) bool { return strings.Contains(block[2], text) }
			if block[1] != "go" && !slices.Contains(selected, i) && !slices.ContainsFunc(unscripted[page], isInBlock) {
				t.Errorf("no script runs this block of %s:\n%s", page, block[2])
			}
		}
	}
}

// readMatching returns the texts of the files that match the patterns, by their paths in a directory of the repository.
func readMatching(t *testing.T, dir string, patterns ...string) map[string]string {
	root, texts := os.DirFS(clitest.Path(dir)), map[string]string{}
	for _, pattern := range patterns {
		names, err := fs.Glob(root, pattern)
		if len(names) == 0 {
			t.Fatalf("no file matches %s: %v", pattern, err)
		}
		for _, name := range names {
			text, err := fs.ReadFile(root, name)
			if err != nil {
				t.Fatal(err)
			}
			texts[name] = string(text)
		}
	}
	return texts
}

// shellBlocks returns the sh blocks of a Markdown text.
func shellBlocks(text string) (blocks []string) {
	for _, m := range regexp.MustCompile("(?ms)^ *```sh\n(.*?)^ *```").FindAllStringSubmatch(text, -1) {
		blocks = append(blocks, m[1])
	}
	return blocks
}

// selectedBlocks returns the indexes of the blocks of a page that a script selects with [printed].
func selectedBlocks(script, page string, blocks [][]string) (selected []int) {
	call := regexp.MustCompile(`(?m)^printed (?:-save \S+ )?('.*?'|\S+)`)
	for section := range strings.SplitSeq(script, "env PAGE=") {
		if !strings.HasPrefix(section, page) {
			continue
		}
		for _, m := range call.FindAllStringSubmatch(section, -1) {
			for i, block := range blocks {
				if strings.Contains(block[2], strings.Trim(m[1], "'")) && !slices.Contains(selected, i) {
					selected = append(selected, i)
					break
				}
			}
		}
	}
	return selected
}

var (
	runnableBlock = regexp.MustCompile("(?ms)^ *```(sh|console|go)\n(.*?)^ *```")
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
	for i, m := range runnableBlock.FindAllStringSubmatch(page, -1) {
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
