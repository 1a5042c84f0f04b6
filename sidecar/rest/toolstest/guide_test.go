// Package toolstest runs the commands of docs/guides/http.md with curl. make test-tools runs this test.
package toolstest

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/sidecar/sidecartest"
	"github.com/sealmq/sealmq/test/testkit"
)

const root = "../../../"

// start starts a sidecar like that of "sealmq dev --sidecar", and returns the directory in which that would run.
func start(t *testing.T) (s *sidecartest.Sidecar, dir string) {
	s, dir = sidecartest.Start(t, clienttest.Start(t), "you"), t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "sealmq-dev"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "sealmq-dev/sidecar.token"), []byte(s.Token+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return s, dir
}

// TestGuide runs all "sh" blocks of the guide in one shell. A "json" block must be the last output of the block before
// it, and no other output may be an error.
func TestGuide(t *testing.T) {
	testkit.NeedPrograms(t, "bash", "curl", "jq")
	s, dir := start(t)
	guide, err := os.ReadFile(root + "docs/guides/http.md")
	if err != nil {
		t.Fatal(err)
	}
	const separator = "--- end of block ---"
	block := regexp.MustCompile("(?s)```sh\n(.*?)```(?:\n\n```json\n(.*?)```)?")
	blocks := block.FindAllStringSubmatch(string(guide), -1)
	if len(blocks) < 2 || blocks[0][1] != "sealmq dev --sidecar\n" {
		t.Fatal("the guide does not begin with sealmq dev --sidecar")
	}
	blocks = blocks[1:]
	script := "set -euo pipefail\n"
	for _, block := range blocks {
		// The shell does not stop if a command fails inside a list with &&.
		script += strings.ReplaceAll(block[1], "http://127.0.0.1:7480", s.URL) +
			fmt.Sprintf("test $? = 0\necho '%s'\n", separator)
	}
	shell := exec.CommandContext(t.Context(), "bash", "-c", script)
	shell.Dir, shell.Env = dir, []string{"PATH=" + os.Getenv("PATH")}
	all, err := shell.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, all)
	}
	for i, output := range strings.Split(string(all), separator)[:len(blocks)] {
		commands, shown := blocks[i][1], blocks[i][2]
		failed := strings.Contains(output, `"hint"`) && !strings.Contains(shown, `"hint"`)
		if failed || shown != "" && !matches(lastDocument(t, output), lastDocument(t, shown)) {
			t.Errorf("%s\nprinted:\n%s\nThe guide shows:\n%s", commands, output, shown)
		}
	}
}

func lastDocument(t *testing.T, text string) (last any) {
	for d := json.NewDecoder(strings.NewReader(text)); d.More(); {
		if err := d.Decode(&last); err != nil {
			t.Fatalf("%v in %s", err, text)
		}
	}
	return last
}

// matches compares documents. In a string that the guide shows, an ellipsis stands for any ending.
func matches(got, shown any) bool {
	switch shown := shown.(type) {
	case map[string]any:
		members, _ := got.(map[string]any)
		for name, value := range shown {
			if member, has := members[name]; !has || name != "stored_ms" && !matches(member, value) {
				return false
			}
		}
		return len(members) == len(shown)
	case []any:
		items, _ := got.([]any)
		for i := range min(len(items), len(shown)) {
			if !matches(items[i], shown[i]) {
				return false
			}
		}
		return len(items) == len(shown)
	case string:
		if start, elided := strings.CutSuffix(shown, "…"); elided {
			text, _ := got.(string)
			return len(text) > len(start) && strings.HasPrefix(text, start)
		}
	}
	return got == shown
}
