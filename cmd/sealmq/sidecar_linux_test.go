package main

import (
	"encoding/json"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/manage/api"
)

// TestSidecarDeployment prepares a service as docs/operating/sidecar.md says, and runs the commands of the sidecar's
// unit and of its pod.
func TestSidecarDeployment(t *testing.T) {
	h := clitest.NewHost(t, "1")
	h.ComesUp()
	root := filepath.Dir(h.Dir)
	page := h.Read(clitest.Path("docs/operating/sidecar.md"))
	blocks := shellBlocks(h.Find(page, "(?s)## Prepare the service\n(.*?)\n## "))
	blocks = append(blocks, shellBlocks(h.Find(page, "(?s)## The token\n(.*?)\n## "))...)
	prepare := exec.Command("sh", "-ec", "ln -s c cluster\n"+strings.Join(blocks, "\n"))
	prepare.Dir = root
	if out, err := prepare.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	unit := h.Find(h.Read(clitest.Path("deploy/sealmq-sidecar.service")),
		`(?s)\nExecStart=/usr/bin/sealmq (.*?) \$OPTIONS\n`)
	pod := h.Find(h.Read(clitest.Path("deploy/kubernetes-sidecar.yaml")), `args:\n((?: +- .*\n)+)`)
	places := strings.NewReplacer(
		"/var/lib/sealmq-sidecar/context.toml", root+"/shop.creds", "/etc/sealmq-sidecar", root,
		"/etc/sealmq-identity/credentials", root+"/shop.creds", "/etc/sealmq-token", root,
		"=:7481", "=127.0.0.1:0", `\`, "", " - ", " ")
	for name, line := range map[string]string{"unit": unit, "pod": pod} {
		args := append(strings.Fields(places.Replace(line)), "--listen=127.0.0.1:0", "--timeout=5m", "-o=json")
		c := exec.CommandContext(t.Context(), "sealmq", args...)
		c.Stderr = t.Output()
		out, err := c.StdoutPipe()
		h.OK(err)
		h.OK(c.Start())
		var started api.Sidecar
		h.OK(json.NewDecoder(out).Decode(&started))
		for _, step := range []string{"PUT ", "POST /messages", "POST /receive", "GET "} {
			method, path, _ := strings.Cut(step, " ")
			r, _ := http.NewRequest(method, started.URL+"/v1/mailboxes/shop."+name+path, nil)
			r.Header.Set("Authorization", "Bearer "+h.Read(root+"/token"))
			answer, err := new(http.Transport).RoundTrip(r)
			if h.OK(err); answer.Body.Close() != nil || answer.StatusCode > 201 {
				t.Errorf("%s: %s: %s", name, step, answer.Status)
			}
		}
		h.OK(c.Process.Signal(syscall.SIGINT))
		h.OK(c.Wait())
	}

	flags := h.Find(page, "(?s)## Flags\n(.*?)\n## ")
	help, err := exec.Command("sealmq", "sidecar", "--help").Output()
	h.OK(err)
	for _, flag := range regexp.MustCompile(`--[a-z][a-z-]+`).FindAllString(flags, -1) {
		if !strings.Contains(string(help), flag+" ") {
			t.Errorf("the page names %s, which does not exist", flag)
		}
	}
	h.OK(os.Truncate(root+"/shop.creds", 1000))
	h.Exits(2, "cut off", append(strings.Fields(places.Replace(unit)), "--listen=127.0.0.1:0")...) // is not restarted
}
