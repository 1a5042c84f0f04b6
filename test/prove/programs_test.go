package prove

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/sealmq/sealmq/test/testkit/clockbuild"
)

// shared has the sources and the programs that all tests of a run use, and that none may change. Linking takes seconds.
var shared struct {
	sync.Mutex
	root string
	dirs map[string]string
}

// makeOnce returns the shared directory with a key. If that is new, fill writes its files first.
func makeOnce(t *testing.T, key string, fill func(dir string)) string {
	t.Helper()
	shared.Lock()
	defer shared.Unlock()
	if shared.dirs[key] == "" {
		dir, err := os.MkdirTemp(shared.root, "")
		must(t, err)
		fill(dir)
		shared.dirs[key] = dir
	}
	return shared.dirs[key]
}

// runWithSharedFiles runs the tests, and then removes what they have shared.
func runWithSharedFiles(m *testing.M) (code int) {
	root, err := os.MkdirTemp("", "sealmq-prove-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(root)
	shared.root, shared.dirs = root, map[string]string{}
	return m.Run()
}

// build builds the program of a source tree as make build does.
func build(t *testing.T, source string) (binary string) {
	t.Helper()
	return filepath.Join(makeOnce(t, "plain "+source, func(dir string) { compile(t, source, dir) }), "sealmq")
}

// buildWithClock builds the program of a source tree with a clock that the test sets, and may move on while the program
// runs. So real processes can run in another year, or live through a year in a minute: for them it is as if the machine
// had slept meanwhile. Timers that are due by then fire at once. Go compiles its whole library for this once, which
// takes a minute or two.
//
// others are further programs of the tree, which are built into the same directory.
func buildWithClock(t *testing.T, source string, others ...string) (binary string) {
	t.Helper()
	dir := makeOnce(t, fmt.Sprint("clock ", source, others), func(dir string) {
		compile(t, source, dir, clockbuild.Arguments(t, source, others...)...)
	})
	return filepath.Join(dir, "sealmq")
}

// compile writes the program of a source tree into a directory. more has flags, and then further packages.
func compile(t *testing.T, source, dir string, more ...string) {
	t.Helper()
	arguments := slices.Concat([]string{"build", "-trimpath", "-ldflags=-w", "-o", dir}, more, []string{"./cmd/sealmq"})
	command := exec.Command("go", arguments...)
	command.Dir, command.Env = source, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := command.CombinedOutput(); err != nil {
		t.Fatalf("building: %v %s", err, out)
	}
}

// sourceOf unpacks the source tree of a commit. If the repository's history does not go back so far, the test is
// skipped, or fails in CI.
func sourceOf(t *testing.T, commit string) (dir string) {
	t.Helper()
	return makeOnce(t, "source "+commit, func(dir string) {
		archive := filepath.Join(t.TempDir(), "source.tar")
		out, err := exec.Command("git", "-C", "../..", "archive", "-o", archive, commit).CombinedOutput()
		if err != nil {
			leaveOut(t, fmt.Sprintf("it needs the history back to %s, and git says: %s", commit, bytes.TrimSpace(out)))
		}
		if out, err := exec.Command("tar", "-xf", archive, "-C", dir).CombinedOutput(); err != nil {
			t.Fatalf("unpacking: %v %s", err, out)
		}
	})
}
