// Package pipeline tests the promise of docs/guides/outbox.md with real processes: a row that commits in the sender's
// database takes effect once in the receiver's, in the order of its key.
//
//	shop --outbox--> pricing.orders --step--> billing.orders --inbox, outbox--> invoices.> --inbox--> shop
//
// The services pricing and billing each have a worker in Go, in Node.js and in Python. A message that comes again often
// goes to another language, so all clients must derive the same steps and inbox keys. Run it with make test-outbox.
//
// The test fails if a process ends by itself, or if a fault has not had its effect:
//
//   - Each relay is killed, and orders pass while it is down.
//   - Each worker is killed before an ack, and its message is handled a second time.
//   - A leader is killed, and orders pass under another one.
//   - Both database servers crash, and a handler fails.
//   - All services are rekeyed, and their fingerprints change.
//   - The cluster is lost and restored, and then again from before the rekey. Each mailbox has confirmed, unhandled
//     messages that are newer than the backup.
//   - A handler in each language is held across each restore, and its step fails with lease_lost.
//   - The relays are killed during a repair, when the mailbox has some repeated rows and lacks others.
//   - The sender's database is restored, and new rows get the numbers of earlier ones.
//
// Two further tests use the same services. In one, a worker's connections to its database go silent, in each language
// and also through PgBouncer. In the other, two transactions contest a key through an ORM. The TestCalls functions run
// the tests of the two calls in Node.js and in Python.
package pipeline

import (
	"flag"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/test/testkit"
)

var (
	sealmqFlag      = flag.String("sealmq", "", "the absolute path of the program sealmq")
	goServiceFlag   = flag.String("goservice", "", "the absolute path of the program that ./goservice builds")
	pythonFlag      = flag.String("python", "", "the program python with the libraries of requirements.txt")
	olderPythonFlag = flag.String("older-python", "", "the program python with the libraries of older-requirements.txt")
	seedFlag        = flag.Uint64("seed", 1, "the seed for the order of the faults and for their victims")
	roundsFlag      = flag.Int("rounds", 1, "how often each fault occurs")
)

const (
	// patience is how long a condition may take on a busy machine.
	patience     = 2 * time.Minute
	pollInterval = 100 * time.Millisecond
)

func needPrograms(t *testing.T) {
	if *sealmqFlag == "" || *goServiceFlag == "" || *pythonFlag == "" || *olderPythonFlag == "" {
		testkit.CannotRun(t, "this test needs the programs that make test-outbox builds")
	}
}

// findNode returns the path of Node.js. The node on the PATH may be a version manager's script, which needs the user's
// environment.
func findNode(t *testing.T) string {
	path, err := exec.CommandContext(t.Context(), "node", "--print", "process.execPath").Output()
	check(t, err)
	return strings.TrimSpace(string(path))
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// findSource returns the absolute path of a file that is named relative to this package.
func findSource(t *testing.T, name string) string {
	path, err := filepath.Abs(name)
	check(t, err)
	return path
}

// poll reports whether the condition has become true in time.
func poll(isMet func() bool) bool {
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); time.Sleep(pollInterval) {
		if isMet() {
			return true
		}
	}
	return false
}
