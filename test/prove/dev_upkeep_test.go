//go:build unix

package prove

import (
	"bufio"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// "dev" migrates a directory of 0.2.0 without a command, and starts again after all its certificates have expired.
func TestDevMigratesAndRenewsItsDirectory(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	binary, release := buildWithClock(t, "../.."), filepath.Join(releasedData, allReleases[1])
	day, _ := parseAnswers(t, string(read(filepath.Join(release, answersFile))))
	c := unpackCluster(t, withClockAt(t, binary, day), filepath.Join(release, clusterFile))
	c.start()
	c.commands("id new you", "id new echo") // By these, dev recognises its directory.
	must(t, c.Stop(t.Context()))

	for _, away := range []time.Duration{time.Hour, 400 * 24 * time.Hour} {
		c.Binary = withClockAt(t, binary, day.Add(away))
		stop := c.startDev()
		if away == time.Hour && c.checkStoredMail() > 0 {
			t.Error("a key of the directory needed a confirmation")
		}
		c.commands("send echo hello --reply", "--as billing mailbox create --ensure billing.new",
			"--as shop send billing.new signed", "--as billing recv billing.new --wait 30s --exit-empty", "org init")
		if _, exit, _ := c.capture("--as former mailbox ls"); exit == 0 {
			t.Error("the blocked service has its access again")
		}
		if said := stop(); strings.Contains(said, "warning") {
			t.Errorf("after %v, dev says: %s", away, said)
		}
	}
}

// startDev runs "sealmq dev" in the cluster's directory. stop ends it, and returns its notes.
func (c *cluster) startDev() (stop func() string) {
	c.t.Helper()
	dev := exec.CommandContext(c.t.Context(), c.Binary, "dev", "--data", c.Dir, "-o", "json")
	var said strings.Builder
	dev.Stderr = &said
	out, err := dev.StdoutPipe()
	must(c.t, err)
	must(c.t, dev.Start())
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		c.t.Fatalf("dev has ended: %v %s", dev.Wait(), &said)
	}
	return func() string {
		must(c.t, dev.Process.Signal(syscall.SIGTERM))
		must(c.t, dev.Wait())
		return said.String()
	}
}
