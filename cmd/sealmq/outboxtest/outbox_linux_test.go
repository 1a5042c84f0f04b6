// Package outboxtest tests the commands of "sealmq outbox" with PostgreSQL. make test-outbox runs these tests.
package outboxtest

import (
	"bufio"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

func TestMain(m *testing.M) { clitest.RunWithPrograms(m, "sealmq") }

// TestScripts gives each script an empty database in $DATABASE, and the command "sql FILE".
func TestScripts(t *testing.T) {
	t.Parallel()
	server := pgtest.Start(t)
	clitest.RunScripts(t, testscript.Params{
		Dir: "testdata",
		Setup: func(env *testscript.Env) error {
			env.Setenv("DATABASE", server.CreateDatabase(t))
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"sql": func(ts *testscript.TestScript, _ bool, args []string) {
				pgtest.Query(t, ts.Getenv("DATABASE"), ts.ReadFile(args[0]))
			},
		},
	})
}

// TestDeployments runs the commands of the relay's unit and of its pod.
func TestDeployments(t *testing.T) {
	database := pgtest.Start(t).CreateDatabase(t)
	h := clitest.NewHost(t, "1")
	h.ComesUp()
	credentials := filepath.Join(t.TempDir(), "shop.creds")
	h.Exits(0, "", "--context", filepath.Join(h.Dir, "context.toml"), "service", "add", "shop", "--owns", "shop.>",
		"--out", credentials)
	h.Exits(0, "", "--context", credentials, "mailbox", "create", "shop.jobs")
	h.Exits(0, "", "outbox", "init", "--database", database)

	unit := h.Find(h.Read(clitest.Path("deploy/sealmq-outbox.service")),
		`(?s)\nExecStart=/usr/bin/sealmq (.*?) \$OPTIONS\n`)
	pod := h.Find(h.Read(clitest.Path("deploy/kubernetes-outbox.yaml")), `args:\n((?: +- .*\n)+)`)
	places := strings.NewReplacer(
		"/var/lib/sealmq-outbox/service.creds", credentials, "/etc/sealmq-identity/credentials", credentials,
		"=:7482", "=127.0.0.1:0", ":7482", ":0", `\`, "", " - ", " ")
	for name, line := range map[string]string{"unit": unit, "pod": pod} {
		c := exec.CommandContext(t.Context(), "sealmq", strings.Fields(places.Replace(line))...)
		c.Env = append(os.Environ(), "SEALMQ_DATABASE="+database)
		log, err := c.StderrPipe()
		h.OK(err)
		h.OK(c.Start())
		address, lines := "", bufio.NewScanner(log)
		for address == "" && lines.Scan() {
			address = regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(lines.Text())
		}
		h.OK(lines.Err())
		harness.Eventually(t, "the readiness of the "+name, func() bool {
			request, _ := http.NewRequest(http.MethodGet, "http://"+address+"/readyz", nil)
			answer, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
			return err == nil && answer.Body.Close() == nil && answer.StatusCode == http.StatusOK
		})
		pgtest.Query(t, database, `INSERT INTO sealmq.outbox (destination, body) VALUES ('shop.jobs', '`+name+`')`)
		h.Exits(0, name, "--context", credentials, "recv", "shop.jobs", "--wait", "1m")
		h.OK(c.Process.Signal(syscall.SIGTERM))
		h.OK(c.Wait())
		if left := pgtest.Query(t, database, `SELECT (SELECT count(*) FROM sealmq.outbox), holder
			FROM sealmq.outbox_state`); left != "0|" {
			t.Errorf("the %s has left these rows and this lease: %s", name, left)
		}
	}
}
