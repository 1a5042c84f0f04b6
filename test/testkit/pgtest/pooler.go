package pgtest

import (
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sealmq/sealmq/test/testkit"
)

// With round robin, consecutive transactions of a client run on different connections, if the pool has several.
const poolerConfig = `[databases]
* = host=127.0.0.1 port=%d

[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
auth_type = scram-sha-256
auth_file = %s
pool_mode = transaction
server_round_robin = 1
server_login_retry = 1
min_pool_size = 3
log_connections = 0
log_disconnections = 0
`

// StartPooler starts PgBouncer in transaction mode, until the test ends. It returns a URL that leads through PgBouncer
// to the same database, as the same user. A setting such as "pool_mode = session" overrides the default.
func (s *Server) StartPooler(tb testing.TB, databaseURL string, settings ...string) string {
	tb.Helper()
	program, err := exec.LookPath("pgbouncer")
	if err != nil {
		program = "/usr/sbin/pgbouncer" // Only root has this directory on the PATH.
	}
	testkit.NeedPrograms(tb, program)
	check := func(err error) {
		tb.Helper()
		if err != nil {
			tb.Fatal(err)
		}
	}
	address, err := url.Parse(databaseURL)
	check(err)
	dir, err := makeDir()
	check(err)
	tb.Cleanup(func() { os.RemoveAll(dir) })
	port, err := claimPort()
	check(err)
	tb.Cleanup(port.release)

	users, config := filepath.Join(dir, "users"), filepath.Join(dir, "pgbouncer.ini")
	password, _ := address.User.Password()
	check(writeFile(users, fmt.Sprintf("%q %q\n", address.User.Username(), password)))
	check(writeFile(config, fmt.Sprintf(poolerConfig, s.port.number, port.number, users)+strings.Join(settings, "\n")))
	// PgBouncer 1.18 to 1.20 exit if a database connection closes while its statement is being cancelled.
	pooler := supervise(tb, func() (*process, error) {
		return startProcess(newCommand(program, config), filepath.Join(dir, "log"), syscall.SIGKILL)
	})
	address.Host = port.address()
	check(pooler.awaitAnswer(address.String()))
	return address.String()
}
