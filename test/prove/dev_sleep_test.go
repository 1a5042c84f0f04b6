package prove

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/test/testkit/clockbuild"
)

// laptop runs "sealmq dev" with a sidecar, on a wall clock that the test moves while the monotonic clock stays.
type laptop struct {
	binary       string
	t            *testing.T
	clock, notes string // the files with the clock's shift, and with the standard error of dev
	sidecar      *api.DevSidecar
}

func startLaptop(t *testing.T) *laptop {
	binary, dir := buildWithClock(t, "../.."), t.TempDir()
	l := &laptop{binary: binary, t: t, clock: filepath.Join(dir, "clock"), notes: filepath.Join(dir, "notes")}
	data := filepath.Join(dir, "dev")
	t.Setenv("SEALMQ_CONTEXT", filepath.Join(data, "context.toml"))
	t.Setenv(clockbuild.WallVariable, l.clock)
	t.Setenv("HOME", dir)
	t.Setenv("XDG_CONFIG_HOME", dir)
	notes, err := os.Create(l.notes)
	must(t, err)
	defer notes.Close()
	dev := exec.CommandContext(t.Context(), binary, "dev", "--data", data, "--port", "0", "--sidecar", "-o", "json")
	dev.Stderr = notes
	out, err := dev.StdoutPipe()
	must(t, err)
	must(t, dev.Start())
	t.Cleanup(func() { _ = dev.Wait() }) // The end of the test kills it.
	var started api.Dev
	must(t, json.NewDecoder(out).Decode(&started))
	l.sidecar = started.Sidecar
	return l
}

// runCommand requires that a command succeeds within a minute, which is far less than a clock hold lasts.
func (l *laptop) runCommand(line string) string {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, l.binary, strings.Fields(line)...).CombinedOutput()
	if err != nil {
		l.t.Fatalf("sealmq %s: %v: %s", line, err, out)
	}
	return string(out)
}

// postToSidecar sends a request for the sidecar's own mailbox, and returns the answer.
func (l *laptop) postToSidecar(route, body string) string {
	l.t.Helper()
	token, err := os.ReadFile(l.sidecar.TokenFile)
	must(l.t, err)
	address := l.sidecar.URL + "/v1/mailboxes/" + l.sidecar.Mailbox + route
	request, err := http.NewRequestWithContext(l.t.Context(), http.MethodPost, address, strings.NewReader(body))
	must(l.t, err)
	request.Header.Set("Authorization", "Bearer "+string(bytes.TrimSpace(token)))
	request.Header.Set("Content-Type", "text/plain")
	response, err := http.DefaultClient.Do(request)
	must(l.t, err)
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	must(l.t, err)
	if response.StatusCode >= http.StatusBadRequest {
		l.t.Fatalf("%s: %s", route, answer)
	}
	return string(answer)
}

func (l *laptop) countNotes() int {
	notes, err := os.ReadFile(l.notes)
	must(l.t, err)
	return strings.Count(string(notes), "the clock has jumped")
}

func TestDevSurvivesSleep(t *testing.T) {
	l := startLaptop(t)
	l.runCommand("mailbox create jobs")
	var shift time.Duration
	for i, sleep := range []time.Duration{time.Hour, 3 * 24 * time.Hour} {
		l.runCommand("send jobs overslept --delay 30m")
		l.runCommand("send echo hello --reply")
		l.postToSidecar("/messages", "before")
		shift += sleep
		must(t, os.WriteFile(l.clock, []byte(strconv.Itoa(int(shift.Seconds()))), 0o600))

		if got := l.runCommand("recv jobs --wait 30s"); !strings.Contains(got, "overslept") {
			t.Errorf("after a sleep of %v, the message that became due is %q", sleep, got)
		}
		l.runCommand("send jobs punctual --delay 1s")
		if got := l.runCommand("recv jobs --wait 30s"); !strings.Contains(got, "punctual") {
			t.Errorf("after a sleep of %v, the delayed message is %q", sleep, got)
		}
		l.runCommand("send echo hello --reply")
		body := "awake after " + sleep.String()
		l.postToSidecar("/messages", body)
		got := l.postToSidecar("/receive?wait=20s&max=10", "")
		if !strings.Contains(got, base64.StdEncoding.EncodeToString([]byte(body))) {
			t.Errorf("after a sleep of %v, the sidecar receives %s", sleep, got)
		}
		harness.Eventually(t, "dev has said it", func() bool { return l.countNotes() > i })
	}

	audit := l.runCommand("--as admin audit ls")
	time.Sleep(5 * time.Second)
	if later := l.runCommand("--as admin audit ls"); later != audit || !strings.Contains(audit, "clock_confirm") {
		t.Errorf("the audit log was\n%s\nand without a jump it has become\n%s", audit, later)
	}
	if notes := l.countNotes(); notes != 2 {
		t.Errorf("dev has reported two jumps in %d lines", notes)
	}
}
