package prove

import (
	"bytes"
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/release"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/harness"
)

// belowFloor is the last release whose level is below the floor.
var belowFloor = findLastRelease(release.FloorLevel - 1)

// buildAtFloor builds the last release whose level is the floor. That is the previous one, except while this source
// still has the version of a release.
func buildAtFloor(t *testing.T) (binary string) {
	t.Helper()
	return buildWithClock(t, sourceOf(t, findLastRelease(release.FloorLevel)))
}

// startBelowFloor starts the stored cluster of belowFloor with a build of the previous release, as if its upgrade to
// that release had never been finished. It returns the cluster and a load of that release's commands.
func startBelowFloor(t *testing.T, binary string) (c *cluster, load *commandLoad) {
	t.Helper()
	record := readKilledRecord(t, belowFloor)
	setClock(t, record.Day)
	c = unpackKilled(t, binary, belowFloor)
	c.start()
	if level := c.level(); level >= release.FloorLevel {
		t.Fatalf("the previous release runs the cluster at level %d", level)
	}
	released, err := filepath.EvalSymlinks(binary)
	must(t, err)
	return c, &commandLoad{cluster: openCluster(t, released, c.Dir), record: record}
}

// If the previous release runs below the floor, "node restart-all" restarts no node into the present build, and says
// what to do first. That holds for the release's own command, which knows no floor. After that step, the nodes roll.
func TestRestartAllWaitsForUpgradeFinishBelowTheFloor(t *testing.T) {
	released, present := buildAtFloor(t), buildWithClock(t, "../..")
	installed := installation{t: t, link: filepath.Join(t.TempDir(), "sealmq")}
	running := installed.install(read(released))
	c, load := startBelowFloor(t, installed.link)
	stop := load.keepBusy()
	next := installed.install(read(present))

	for _, program := range []*cluster{load.cluster, c} {
		out, err := program.prepareCommand(t.Context(), "node restart-all --pause 100ms").CombinedOutput()
		if err == nil || !strings.Contains(string(out), "upgrade finish") {
			t.Errorf("%s node restart-all: %v %s", program.Binary, err, out)
		}
		c.checkRunning(running, "n1", "n2", "n3")
	}
	c.command("config check " + c.Nodes[0].ConfigFile())
	load.awaitAck()

	load.commands("upgrade finish --yes", "node restart-all --pause 100ms")
	c.checkRunning(next, "n1", "n2", "n3")
	load.awaitAck()
	stop()
	c.checkKilledMessages(load.record)
	c.checkFloor(belowFloor)
}

// An operator who skips "upgrade finish", and replaces the nodes of the previous release one by one, loses no message.
// Mail flows again at the latest when the last node is replaced.
func TestRollByHandBelowTheFloorLosesNothing(t *testing.T) {
	present := buildWithClock(t, "../..")
	c, load := startBelowFloor(t, buildAtFloor(t))
	stop := load.keepBusy()
	c.Binary = present
	load.awaitAck()
	for _, n := range c.Nodes {
		c.shutDown([]string{n.Name})
		c.startUnready(n)
		time.Sleep(3 * loadPause) // The load meets this mixture of nodes, which may serve no mail.
	}
	c.start()
	load.awaitAck()
	stop()
	c.compareReplayedReplicas()
	c.checkKilledMessages(load.record)
	c.checkFloor(belowFloor)
	c.checkBodies()
	for _, line := range c.logs() {
		t.Error(line)
	}
}

// startUnready starts a node, and waits only until it runs.
func (c *cluster) startUnready(n *local.Node) {
	c.t.Helper()
	starts := func() int { return bytes.Count(read(n.LogFile()), []byte("node has started")) }
	before := starts()
	ctx, cancel := context.WithCancel(c.t.Context())
	cancel()
	if err := c.StartNode(ctx, n.Name); !errors.Is(err, context.Canceled) {
		must(c.t, err)
	}
	harness.Eventually(c.t, n.Name+" runs", func() bool { return starts() > before })
}

// A new cluster does not wait for its last node before it follows today's rules.
func TestTwoOfThreeNewNodesGiveTodaysDefaults(t *testing.T) {
	binary, dir := build(t, "../.."), filepath.Join(t.TempDir(), "cluster")
	initialize(t, binary, dir, 3)
	c := openCluster(t, binary, dir)
	c.startWithout("n3")
	c.commands("id new prove", "grant add prove manage prove.>", "--as prove mailbox create prove.early")
	c.checkFinalNack("prove.early")
	if level := c.level(); level != machine.Level {
		t.Errorf("the cluster has level %d", level)
	}
	c.start()
	box := c.command("--as prove mailbox show prove.early")[0]
	if !includes(box, document(t, `{"settings":{"keys":"cluster","keys-last":"1y"}}`)) {
		t.Errorf("the mailbox lacks today's defaults: %v", box)
	}
}
