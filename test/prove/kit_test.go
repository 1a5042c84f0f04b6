package prove

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// All certificates in a kit of 400 days have expired, and its authorities have not. It still makes a node that starts.
func TestKitThatIsAYearOld(t *testing.T) {
	binary, dir := buildWithClock(t, "../.."), t.TempDir()
	stored, err := filepath.Abs("../../cmd/sealmq/testdata/kits/1.tar.gz")
	must(t, err)
	later := time.Date(2026, 12, 26, 0, 0, 0, 0, time.UTC).AddDate(0, 0, 400) // since the kit was made
	clock := filepath.Join(dir, "clock")
	must(t, os.WriteFile(clock, []byte(strconv.Itoa(int(time.Until(later).Seconds()))), 0o600))
	run := func(program string, args ...string) string {
		t.Helper()
		c := exec.Command(program, args...)
		c.Dir, c.Env = dir, append(os.Environ(), clockFile+"="+clock, "HOME="+dir, "SEALMQ_CONTEXT=")
		out, err := c.CombinedOutput()
		if err != nil {
			t.Fatalf("%q: %v\n%s", args, err, out)
		}
		return string(out)
	}
	run("tar", "-xzf", stored)
	const from = " --kit test.kit --passphrase-file test.pass --from off --key test.key"
	if out := run(binary, strings.Fields("backup drill"+from)...); !strings.Contains(out, "399 d") {
		t.Errorf("the backup is not a year old:\n%s", out)
	}
	run(binary, strings.Fields("backup restore --out new --nodes 1 --port 0 --yes"+from)...)
	run(binary, "config", "check", "new/nodes/n1/config.toml")
}
