//go:build unix

package prove

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A cluster that a release has made is upgraded node by node, under load. The promises are the same as after power
// cuts. The release's own commands work with every mixture of nodes, and nodes log no warnings but those of restarts.
// Until an operator finishes the upgrade, a node can go back to the release; from then on the cluster has what is new.
func TestRollingUpgrade(t *testing.T) {
	for _, commit := range releases(t) {
		t.Run(commit, func(t *testing.T) {
			released := build(t, sourceOf(t, commit))
			present := build(t, "../..")
			dir := filepath.Join(t.TempDir(), "cluster")
			initialize(t, released, dir, 3)
			c, program := openCluster(t, released, dir), openCluster(t, released, dir)
			for _, n := range c.Nodes {
				c.configure(n, busyJournal)
			}
			c.start()
			program.commands("id new prove", "grant add prove manage prove.>", "--as prove mailbox create prove.old")
			c.checkFinalNack("prove.old", false)
			tr := newTraffic(t, c.connect("prove"), "prove.a", "prove.b")
			c.Binary = present
			for _, n := range c.Nodes {
				tr.await(200)
				c.shutDown([]string{n.Name})
				c.start()
				program.commands("--as prove send prove.old message", "--as prove recv prove.old --exit-empty")
				// A new node asks the leader, which may be an old one, whether a deletion has to be audited.
				gone := "prove.gone." + n.Name
				program.commands("--as prove mailbox create "+gone, "--as prove mailbox rm "+gone+" --yes")
			}
			tr.await(200)
			newer := openCluster(t, present, dir)
			for _, binary := range []string{released, present} { // a step back, and forward again
				c.Binary = binary
				c.shutDown([]string{c.Nodes[0].Name})
				c.start()
				program.commands("--as prove send prove.old message", "--as prove recv prove.old --exit-empty")
				tr.await(200)
				want := map[string]string{released: "versions_differ", present: "upgrade_unfinished"}[binary]
				found := fmt.Sprint(newer.command("doctor --skip no_leader,link_down"))
				if !strings.Contains(found, want) {
					t.Errorf("doctor does not find %s: %s", want, found)
				}
			}
			c.checkFinalNack("prove.old", false)
			newer.commands("upgrade finish --yes", "--as prove mailbox set prove.old life=1h",
				"--as prove mailbox create prove.new --set max-messages=1", "--as prove send prove.new message")
			tr.await(200)
			c.checkFinalNack("prove.old", true)
			c.checkBodies()
			shown("nodes upgraded under load", len(c.Nodes))
			sent, lost := tr.audit()
			for _, line := range append(c.logs(), c.warnings()...) {
				t.Error(line)
			}
			t.Logf("%d sends acknowledged, %d lost, %d of unknown outcome", sent, lost, tr.unknown)
		})
	}
}

// ofRestarts has the beginnings of warnings that come with a restart: a node is away, lacks entries, or is elected.
var ofRestarts = []string{
	"peer not connected", "failed to contact", "failed to heartbeat to", "failed to appendEntries to",
	"failed to pipeline appendEntries", "failed to start pipeline replication to", "peer has newer term",
	"heartbeat timeout reached", "Election timeout reached", "failed to make requestVote RPC",
	"rejecting vote request", "rejecting pre-vote request", "new leader elected", "clearing log suffix",
	"failed to get previous log", "previous log term mis-match", "appendEntries rejected, sending older logs",
	"skipping application of old log", "the journal grows above its size: it keeps what another node lacks",
}

// warnings returns what the nodes have logged above INFO, except for what comes with a restart.
func (c *cluster) warnings() (lines []string) {
	for _, n := range c.Nodes {
		for line := range strings.Lines(string(read(n.LogFile()))) {
			var said struct{ Level, Msg string }
			err := json.Unmarshal([]byte(line), &said)
			begins := func(text string) bool { return strings.HasPrefix(said.Msg, text) }
			if err == nil && (said.Level == "INFO" || slices.ContainsFunc(ofRestarts, begins)) {
				continue
			}
			lines = append(lines, n.Name+": "+strings.TrimSpace(line))
		}
	}
	return lines
}
