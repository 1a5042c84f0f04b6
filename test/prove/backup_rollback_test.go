package prove

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A restore brings back each node's allow-list, which is far longer than a setting in a summary can be. The previous
// release verifies, prunes and restores the same backups, and those of the restored cluster.
func TestPreviousReleaseUsesBackupsWithAllowLists(t *testing.T) {
	released := buildPrevious(t)
	dir, present := filepath.Join(t.TempDir(), "cluster"), buildWithClock(t, "../..")
	initialize(t, released, dir, 2)
	older := openCluster(t, released, dir)
	older.start() // The cluster gets the level of that release, which restores no higher one.
	older.command("status")
	older.Close()
	c := openCluster(t, present, dir)
	var lists []string
	for i, n := range c.Nodes {
		list := `allow = ["127.0.0.0/8"`
		for j := range 99 { // A list has at most 100 ranges.
			list += fmt.Sprintf(`, "2001:db8:%x:%x::/64"`, i+1, j+1)
		}
		lists = append(lists, list+"]\n")
		text := strings.Replace(string(read(n.ConfigFile())), "[client]\n", "[client]\n"+lists[i], 1)
		must(t, os.WriteFile(n.ConfigFile(), []byte(text+"\n[metrics]\nmailboxes = [\"jobs.>\"]\n"), 0o600))
	}
	c.start()
	v := c.newVault()
	c.commands("backup create", "backup create", "backup create")
	c.Close()

	use := func(v vault) {
		t.Helper()
		source := fmt.Sprintf(" --from %s/backups --signer %s", v.dir, v.signer)
		older.commands("backup prune --keep 1ms --yes"+source, "backup verify --all --expect 1"+source)
		line, _ := v.restoring(c, c.members("n"))
		older.command(line)
	}
	use(v)

	line, out := v.restoring(c, c.members("n"))
	c.command(line)
	restored := openCluster(t, present, out)
	for i, n := range restored.Nodes {
		text := string(read(n.ConfigFile()))
		if !strings.Contains(text, lists[i]) || !strings.Contains(text, `mailboxes = ["jobs.>"]`) {
			t.Errorf("node %d has lost its allow-list or its metrics:\n%s", i+1, text)
		}
	}
	restored.start()
	restored.commands("backup open --yes", "exit-code backup finish --not-rehearsal --yes --to "+v.dir+"/backups")
	v.signer = field(restored.command("backup status")[0], "signer")
	restored.Close()
	if records, _ := filepath.Glob(v.dir + "/backups/*/" + v.signer + "/former-signer"); len(records) != 1 {
		t.Fatal("backup finish has not recorded the former signer")
	}
	use(v)
}
