// Package toolstest runs the commands of docs/guides/http.md, and those of the reference's worker, with curl.
// make test-tools runs this test.
package toolstest

import (
	"encoding/json"
	"fmt"
	"net/http"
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

func readPage(t *testing.T, name string) string {
	page, err := os.ReadFile(root + "docs/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

func readWorkerSection(t *testing.T) string {
	_, section, found := strings.Cut(readPage(t, "reference/http.md"), "\n### Workers\n")
	if !found {
		t.Fatal("the reference has no section on workers")
	}
	section, _, _ = strings.Cut(section, "\n### ")
	return section
}

// TestGuide runs all "sh" blocks of the guide in one shell, and then those of the worker. A "json" block must be the
// last output of the block before it, and no other output may be an error.
func TestGuide(t *testing.T) {
	testkit.NeedPrograms(t, "bash", "curl", "jq")
	s, dir := start(t)
	const separator = "--- end of block ---"
	block := regexp.MustCompile("(?s)```sh\n(.*?)```(?:\n\n```json\n(.*?)```)?")
	blocks := block.FindAllStringSubmatch(readPage(t, "guides/http.md")+readWorkerSection(t), -1)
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

// TestVerdicts posts each result in the reference's table for a job, and checks what becomes of the message.
func TestVerdicts(t *testing.T) {
	want := map[string]string{
		"done": "", "failed": "delayed 1", "not_now": "delayed 0", "never_again": "dead 1", "interrupted": "ready 0",
	}
	verdictRow := regexp.MustCompile("(?m)^\\| `(\"verdict\": \"(\\w+)\".*?)` \\|")
	rows := verdictRow.FindAllStringSubmatch(readWorkerSection(t), -1)
	if len(rows) != len(want) {
		t.Fatalf("the reference shows %d verdicts", len(rows))
	}
	s, _ := start(t)
	call := func(method, path, document string) []byte {
		t.Helper()
		answer, body := s.Do(method, "/v1/"+path, strings.NewReader(document), "Content-Type", "application/json")
		if answer.StatusCode >= 300 {
			t.Fatalf("%s: %s", path, body)
		}
		return body
	}
	for _, row := range rows {
		result, verdict := row[1], row[2]
		box := "mailboxes/" + verdict
		call("PUT", box, `{"settings": {"backoff": "1h", "backoff-max": "1h"}}`)
		call("POST", box+"/messages", "{}")
		request, _ := http.NewRequestWithContext(t.Context(), "POST", s.URL+"/v1/"+box+"/work", nil)
		request.Header.Set("Authorization", "Bearer "+s.Token)
		stream, err := new(http.Transport).RoundTrip(request)
		if err != nil {
			t.Fatal(err)
		}
		var line struct {
			Kind, Worker string
			Message      struct{ Handle string }
		}
		lines := json.NewDecoder(stream.Body)
		readUntil := func(kind string) {
			for line.Kind != kind {
				if err := lines.Decode(&line); err != nil {
					t.Fatal(err)
				}
			}
		}
		readUntil("Job")
		call("POST", "workers/"+line.Worker+"/stop", "") // Otherwise an interrupted job would run again.
		call("POST", "workers/"+line.Worker+"/results",
			fmt.Sprintf(`{"results": [{"handle": %q, %s}]}`, line.Message.Handle, result))
		readUntil("WorkerEnded")
		stream.Body.Close()
		var left struct {
			Items []struct {
				State    string
				Failures int
			}
		}
		if err := json.Unmarshal(call("GET", box+"/messages?state=ready,leased,delayed,dead", ""), &left); err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, m := range left.Items {
			got += fmt.Sprint(m.State, " ", m.Failures)
		}
		if got != want[verdict] {
			t.Errorf("after %s, the message is %q", result, got)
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
			varies := name == "stored_ms" || name == "backoff_ms"
			if member, has := members[name]; !has || !varies && !matches(member, value) {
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
