package prove

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
)

var release = flag.String("release", "", "commit that is released: its build makes data for "+releasedData)

const (
	smallestJournal = "segment = \"64KiB\"\ngrace = \"1s\"\nmax = \"256KiB\"\n"
	// After aWeekLater, mailboxes have other keys, and nodes have relocated their bodies.
	aWeekLater = 8 * 24 * time.Hour
	// putOffFor is how long one message is delayed. After shortlyAfter it is there, and ids of sends are still
	// remembered.
	putOffFor, shortlyAfter = "1m", 2 * time.Minute
	// failures is the number of failures after which a message is dead.
	failures = 20
)

// asked lists the commands whose answers a release must give for ever. The handle is that of a leased message.
const asked = `--as billing recv billing.later --wait 30s
id ls
grant ls
mailbox ls
--as billing trust ls
--as shop trust ls
--as shop send billing.orders fifth --dedup-key five
--as billing ack %s
--as billing recv billing.orders --max 100 --wait 30s
mailbox ls`

// TestNewRelease makes the data for TestReleasedData: a small cluster that has run for a week and has a message of each
// kind, and what commands answer about it.
func TestNewRelease(t *testing.T) {
	if *release == "" {
		t.Skip("not asked for with -release")
	}
	binary := buildWithClock(t, sourceOf(t, *release))
	dir := filepath.Join(t.TempDir(), "cluster")
	begin := time.Now()
	setClock(t, begin)
	initialize(t, binary, dir, 1)
	c := openCluster(t, binary, dir)
	c.configure(c.Nodes[0], smallestJournal)
	c.start()
	large := filepath.Join(t.TempDir(), "large")
	must(t, os.WriteFile(large, []byte(strings.Repeat("a large body ", 1000)), 0o600))
	c.commands("id new billing", "id new shop", "grant add billing manage billing.>", "grant add shop send billing.*",
		"--as billing mailbox create billing.orders billing.later billing.dead billing.empty",
		"--as shop send billing.orders first", "--as shop send billing.orders -f /dev/null",
		"--as shop send billing.orders --content-type text/plain -f "+large, "--as shop send billing.dead dead")
	billing := c.connect("billing")
	for range failures {
		messages, err := billing.Receive(t.Context(), "billing.dead", client.Wait(readyWithin))
		must(t, err)
		must(t, messages[0].Nack(t.Context(), client.Fail(1)))
	}
	must(t, billing.Close())
	must(t, c.Stop(t.Context()))

	setClock(t, begin.Add(aWeekLater))
	journal := filepath.Join(c.Nodes[0].Dir, "data")
	oldest := fileOf(journal, "journal/*.seg oldest")
	c.start()
	for until := time.Now().Add(5 * readyWithin); fileOf(journal, "journal/*.seg oldest") == oldest; {
		if time.Now().After(until) {
			t.Fatal("the node relocates nothing")
		}
		time.Sleep(100 * time.Millisecond)
	}
	lease := func(box string, more ...string) (handle string) {
		message := c.command("--as billing recv --ack=false --wait 30s " + box + " " + strings.Join(more, " "))[0]
		return message.(map[string]any)["handle"].(string)
	}
	leased := lease("billing.orders", "--lease 12h") // this receive also publishes new keys
	c.commands("--as billing nack "+lease("billing.orders"), "--as shop send billing.orders fourth",
		"--as shop send billing.later later", "--as shop send billing.orders fifth --dedup-key five")
	c.command("--as billing nack --delay " + putOffFor + " " + lease("billing.later"))
	must(t, c.Stop(t.Context()))

	to := filepath.Join(releasedData, *release)
	must(t, os.MkdirAll(to, 0o777))
	archive := filepath.Join(to, clusterFile)
	pack := exec.Command("tar", "-czf", archive, "--owner=0", "--group=0", "--exclude=log", "-C", dir, ".")
	if out, err := pack.CombinedOutput(); err != nil {
		t.Fatalf("packing: %v %s", err, out)
	}
	day := time.Now().Add(aWeekLater + shortlyAfter).UTC().Truncate(time.Second)
	text := day.Format(time.RFC3339) + "\n"
	for _, a := range askPast(t, binary, archive, day, strings.Split(fmt.Sprintf(asked, leased), "\n")) {
		text += fmt.Sprintf("\n%s%s\n%s", prompt, a.command, a)
	}
	must(t, os.WriteFile(filepath.Join(to, answersFile), []byte(text), 0o666))
}

func (c *cluster) commands(lines ...string) {
	c.t.Helper()
	for _, line := range lines {
		c.command(line)
	}
}

// initialize makes a cluster with a given build, as its users do.
func initialize(t *testing.T, binary, dir string, nodes int) {
	t.Helper()
	init := exec.Command(binary, "init", "--out", dir, "--nodes", strconv.Itoa(nodes), "--port", "0")
	if out, err := init.CombinedOutput(); err != nil {
		t.Fatalf("init: %v %s", err, out)
	}
}

// sourceOf unpacks the source tree of a commit. It skips the test if the repository's history does not go back so far.
func sourceOf(t *testing.T, commit string) (dir string) {
	t.Helper()
	archive := filepath.Join(t.TempDir(), "source.tar")
	if out, err := exec.Command("git", "-C", "../..", "archive", "-o", archive, commit).CombinedOutput(); err != nil {
		leaveOut(t, fmt.Sprintf("it needs the history back to %s, and git says: %s", commit, bytes.TrimSpace(out)))
	}
	dir = t.TempDir()
	if out, err := exec.Command("tar", "-xf", archive, "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("unpacking: %v %s", err, out)
	}
	return dir
}
