package main

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
)

// unscripted names the blocks that no script selects, by their page and a text in them. An empty text stands for all
// blocks of the page. The comments say what runs them instead, with the exceptions in docs/internals/testing.md.
var unscripted = map[string][]string{
	"start/celery.md":             {""},                                                    // make interop
	"start/django.md":             {""},                                                    // make test-django
	"start/java.md":               {""},                                                    // make test-java
	"start/nodejs.md":             {""},                                                    // make test-js
	"start/python.md":             {""},                                                    // make test-python
	"guides/http.md":              {""},                                                    // sidecar/rest/toolstest
	"guides/migrating.md":         {""},                                                    // make interop
	"guides/outbox.md":            {""},                                                    // make test-outbox
	"guides/python-frameworks.md": {""},                                                    // make test-frameworks
	"guides/webhooks.md":          {"mailbox create"},                                      // make interop
	"operating/console.md":        {"dev --web", "systemctl enable", "docker run"},         // toolstest
	"operating/deploy.md":         {""},                                                    // toolstest
	"operating/install.md":        {""},                                                    // tools/release
	"operating/keys.md":           {"--credential", "credstore"},                           // toolstest
	"operating/kubernetes.md":     {""},                                                    // make test-deploy
	"operating/nodes.md":          {"--node-env"},                                          // make test-deploy
	"operating/sidecar.md":        {"service add", "umask", "systemctl enable", "kubectl"}, // TestSidecarDeployment
}

// TestDocumentsRun checks that every sh and console block of the task pages is selected with "printed". A page's blocks
// can be spread over several scripts, so no script can check that itself.
func TestDocumentsRun(t *testing.T) {
	scripts := readMatching(t, "cmd/sealmq", "testdata/script/*.txtar", "toolstest/testdata/*.txtar")
	for page, text := range readMatching(t, "docs", "start/*.md", "concepts/*.md", "guides/*.md", "operating/*.md",
		"reference/cluster.md") {
		blocks := clitest.RunnableBlock.FindAllStringSubmatch(text, -1)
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

// selectedBlocks returns the indexes of the blocks of a page that a script selects with "printed".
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
