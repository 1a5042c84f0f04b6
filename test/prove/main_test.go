package prove

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/sealmq/sealmq/test/testkit"
)

var skips = flag.Int("skips", 100, "tests that may be left out because this machine lacks something")

var partitions = flag.Int("partitions", 8, "faults of the network, of eight kinds in turn")

// proof adds up the figures of a run.
var proof struct {
	mu      sync.Mutex
	figures []figure
	notRun  []string
}

type figure struct {
	what  string
	count int
}

// shown adds to a figure in the line that ends the run.
func shown(what string, count int) {
	proof.mu.Lock()
	defer proof.mu.Unlock()
	for i := range proof.figures {
		if proof.figures[i].what == what {
			proof.figures[i].count += count
			return
		}
	}
	proof.figures = append(proof.figures, figure{what, count})
}

// noteSkip adds the test to that line if it is skipped.
func noteSkip(t *testing.T) {
	t.Cleanup(func() {
		if t.Skipped() {
			noteNotRun(t, testkit.WhyNoDisk())
		}
	})
}

// leaveOut ends a test that this machine cannot run, as [testkit.CannotRun] does, and adds it to that line.
func leaveOut(t *testing.T, why string) {
	t.Helper()
	noteNotRun(t, why)
	testkit.CannotRun(t, why)
}

func noteNotRun(t *testing.T, why string) {
	proof.mu.Lock()
	defer proof.mu.Unlock()
	proof.notRun = append(proof.notRun, t.Name()+" ("+why+")")
}

// longer is how many times as much the tests do with -long. They then take hours and not minutes.
const longer = 20

// TestMain ends a run with one line that sums it up.
func TestMain(m *testing.M) {
	if flag.Parse(); testkit.Long(nil) {
		for _, size := range []*int{
			cuts, faults, cells, seeds, operations, schedules, relocating, restores, partitions,
		} {
			*size *= longer
		}
	}
	code := runWithSharedFiles(m)
	verdict := "ok"
	if len(proof.notRun) > *skips {
		code = 1
	}
	if code != 0 {
		verdict = "FAILED"
	}
	line := []string{"proof: " + verdict}
	for _, f := range proof.figures {
		line = append(line, fmt.Sprintf("%d %s", f.count, f.what))
	}
	for _, name := range proof.notRun {
		line = append(line, "not run: "+name)
	}
	fmt.Println(strings.Join(line, ", "))
	os.Exit(code)
}
