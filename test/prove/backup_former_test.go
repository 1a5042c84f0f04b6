package prove

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// After "backup finish", the packaged prune deletes the former cluster's backups, but not before six days have passed,
// and not while they may be the only intact ones.
func TestPruneReachesTheFormerBackups(t *testing.T) {
	dir, binary, began := filepath.Join(t.TempDir(), "cluster"), buildWithClock(t, "../.."), time.Now()
	setClock(t, began)
	initialize(t, binary, dir, 1)
	lost := openCluster(t, binary, dir)
	lost.start()
	v := lost.newVault()
	lost.commands("backup create", "block thief --yes")
	lost.awaitShippedLedger()
	lost.Close()
	line, out := v.restoring(lost, lost.members("n"))
	lost.command(line)
	c := openCluster(t, binary, out)
	c.start()
	c.commands("backup open --yes", "exit-code backup finish --not-rehearsal --yes --to "+v.dir+"/backups")
	signer := field(c.command("backup status")[0], "signer")
	if found := fmt.Sprint(c.command("doctor")); strings.Contains(found, "old_secrets") {
		t.Errorf("doctor warns of backups that prune will delete: %s", found)
	}
	c.Close()

	find := func(signer, pattern string) []string {
		paths, _ := filepath.Glob(filepath.Join(v.dir, "backups/*", signer, pattern))
		return paths
	}
	prune := func(after time.Duration, exit string, secretsStay bool) {
		t.Helper()
		setClock(t, began.Add(after))
		got := c.command(fmt.Sprintf("exit-code backup prune --yes --from %s/backups --signer %s", v.dir, signer))
		if left := find(v.signer, "secrets/*/*"); fmt.Sprint(got[0]) != exit || len(left) > 0 != secretsStay {
			t.Errorf("after %v, prune exits with %v, and leaves %v", after, got, left)
		}
	}
	const days = 24 * time.Hour
	prune(6*days-time.Hour, "0", true)

	summaries := find(signer, "run/*/summary-*")
	newest := summaries[len(summaries)-1]
	intact := read(newest)
	must(t, os.WriteFile(newest, make([]byte, len(intact)), 0o660))
	prune(6*days+time.Hour, "7", true)
	must(t, os.WriteFile(newest, intact, 0o660))
	prune(6*days+time.Hour, "0", false)
	prune(7*days, "0", false)
	if len(find(v.signer, "ledger/*")) != 1 || len(find(v.signer, "list/*")) != 0 {
		t.Errorf("the former signer has %v", find(v.signer, "*/*"))
	}
}
