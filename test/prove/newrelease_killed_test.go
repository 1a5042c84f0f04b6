//go:build unix

package prove

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

const (
	// wholeJournal keeps every entry of the load.
	wholeJournal = "segment = \"256KiB\"\ngrace = \"1h\"\nmax = \"16MiB\"\n"
	// shortDelay outlasts the load.
	shortDelay = 40 * time.Second
	// killRounds is the number of rounds of commands: one before each thing that happens to the lagging node, and one
	// without that node.
	killRounds = 3
)

// TestNewReleaseKilled makes the cluster of a release for TestKilledReleasesLoseNothing. Under a steady load, it runs
// three rounds of commands whose rules differ between levels. One follower is restarted after the first, so that its
// rows are the release's own work, and killed after the second. The other nodes are killed after the third, before
// they have flushed their stores.
func TestNewReleaseKilled(t *testing.T) {
	if *recorded == "" {
		t.Skip("not asked for with -release")
	}
	binary, dir := build(t, sourceOf(t, *recorded)), filepath.Join(t.TempDir(), "cluster")
	initialize(t, binary, dir, 3)
	c := openCluster(t, binary, dir)
	for _, n := range c.Nodes {
		c.configure(n, wholeJournal)
	}
	c.start()
	l := &killedLoad{&commandLoad{cluster: c, record: &killedRecord{}}, 2}
	if *recorded != allReleases[0] { // 0.1.0 cannot tell its level
		l.level = c.level()
	}
	l.prepare()
	must(t, c.Stop(t.Context())) // The next flush is then as far away as it can be.
	c.start()

	stop := l.keepBusy()
	l.runRound(0)
	l.record.Lagging = l.findFollower(c.leader(0))
	c.shutDown([]string{l.record.Lagging})
	c.start()
	l.runRound(1)
	must(t, c.Kill(l.record.Lagging))
	l.runRound(2)
	l.record.Leader, l.record.Follower = c.leader(mailGroup), l.findFollower(l.record.Lagging)
	c.signal([]string{l.record.Follower}, syscall.SIGSTOP) // The leader's next entries get no quorum.
	c.command("exit-code --as prove --timeout 500ms send load.busy unknown")
	c.Close()
	stop()
	l.save()
}

// killedLoad runs the rounds of commands on a cluster of a release.
type killedLoad struct {
	*commandLoad
	level int
}

// findFollower returns a node that does not lead the mail group, and is not the given one.
func (l *killedLoad) findFollower(other string) string {
	names := []string{"n1", "n2", "n3"}
	isFollower := func(name string) bool { return name != other && name != l.leader(mailGroup) }
	return names[slices.IndexFunc(names, isFollower)]
}

// do runs commands as the service, with "#" replaced by the number of a round.
func (l *killedLoad) do(round int, lines ...string) {
	l.t.Helper()
	for _, line := range lines {
		l.command("--as prove " + strings.ReplaceAll(line, "#", fmt.Sprint(round)))
	}
}

// prepare creates the mailboxes, and the exports that the rounds import.
func (l *killedLoad) prepare() {
	l.commands("id new prove", "grant add prove manage load.>", "grant add prove manage rules.>")
	create := "mailbox create "
	if l.level >= 4 {
		create += "--set keys-last=30d " // The keys for a year would not fit into the archive.
	}
	l.do(0, "mailbox create load.busy", create+"load.held load.dead rules.later")
	if l.level < 3 {
		// Only many failures make a dead letter here, so the rounds add the last one.
		for round := range killRounds {
			l.send("load.dead", round, "")
		}
		for range failures - 1 {
			var handles []string
			for len(handles) < killRounds {
				handles = append(handles, l.lease("prove", "load.dead"))
			}
			l.do(0, "nack "+strings.Join(handles, " "))
		}
		return
	}
	l.writeFile("lines", []byte("a\nb\nc\n"))
	l.do(0, create+"rules.small rules.import --set max-messages=3 --set overflow=drop-oldest")
	for round := range killRounds {
		l.do(round, `send rules.import --delimiter \n -f $TREE/lines`, "export rules.import --to $TREE/export#.zst")
	}
	l.do(0, "mailbox rm rules.import --yes")
	if l.level >= 4 {
		l.do(0, create+"rules.gap --set max-messages=1 --set overflow=drop-oldest")
	}
}

// runRound leaves a dead letter, a lease, and messages that were returned with a short and a long delay. Where the
// release can, it also delays a send, displaces messages with sends and with an import, and makes a gap in a key.
func (l *killedLoad) runRound(round int) {
	l.send("load.held", 10+round, "")
	l.do(round, "nack --delay "+shortDelay.String()+" "+l.lease("prove", "load.held"))
	l.send("load.held", 20+round, "")
	l.note(&l.record.Handles, l.lease("prove", "load.held --lease 12h"))
	l.do(round, "send rules.later returned#")
	l.do(round, "nack --delay 12h "+l.lease("prove", "rules.later"))
	if l.level < 3 {
		l.do(round, "nack "+l.lease("prove", "load.dead"))
		return
	}
	l.send("load.dead", round, "")
	l.do(round, "nack --final "+l.lease("prove", "load.dead"))
	l.send("load.held", 30+round, " --delay "+shortDelay.String())
	l.do(round, `send rules.small --delimiter \n -f $TREE/lines`)
	exit := l.command(fmt.Sprintf("exit-code --as prove import $TREE/export%d.zst", round))[0]
	if isRefused := round > 0 && l.level >= 4; isRefused != (exit != 0.0) { // The first import fills the mailbox.
		l.t.Fatalf("import %d exits with %v", round, exit)
	}
	if l.level >= 4 {
		l.do(round, "send rules.gap dropped --order-key k#", "send rules.gap next --order-key k#")
	}
}

// send sends a body that names its mailbox, and records it.
func (l *killedLoad) send(box string, number int, flags string) {
	l.t.Helper()
	body := fmt.Sprint(box, "-", number)
	l.command("--as prove send " + box + " " + body + flags)
	l.note(&l.record.Waiting, body)
}

// save writes the archive of the killed cluster, and the record with what the release finds in it.
func (l *killedLoad) save() {
	t, record := l.t, l.record
	if l.checkUnappliedEntries(record); t.Failed() || len(record.Acked) == 0 {
		t.Fatalf("with %d acks, this cluster proves too little: repeat it on an idle machine", len(record.Acked))
	}
	record.Day = time.Now().Add(shortDelay + time.Second).UTC().Truncate(time.Second)
	to := filepath.Join(releasedData, *recorded)
	must(t, os.MkdirAll(to, 0o777))
	l.moveToArchive(filepath.Join(to, killedFile))

	time.Sleep(time.Until(record.Day))
	reopened := unpackKilled(t, l.Binary, *recorded)
	reopened.start()
	record.Rules = reopened.readRules()
	text, err := json.MarshalIndent(record, "", "\t")
	must(t, err)
	must(t, os.WriteFile(filepath.Join(to, recordFile), append(text, '\n'), 0o666))
}
