package prove

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"
)

// askedAfterRestore is like asked, for the restored cluster. It takes the signer of the lost cluster's backups, the
// flags that name them, and the number of the restored one. A new backup must omit the same entries of the ledger.
const askedAfterRestore = `audit ls --act backup_omit
block ls
mailbox ls
--context $TREE/shop.creds recv shop.kept --max 100 --wait 30s
backup ls --from $TREE/backups --signer %[1]s
backup verify --all %[2]s
backup drill %[3]d %[2]s --key $TREE/ann.key --ca $TREE/ca --omit by=operator/eve
exit-code backup init --to $TREE/backups
exit-code backup create
backup ledger --key $TREE/ann.key`

// With a message of 1,000 bytes before each, chainedBackups are enough for the objects of the first
// backups to be merged.
const chainedBackups = 11

// TestNewReleaseRestored makes the sixth cluster of a release for TestReleasedData. A restore from a chain of backups
// has omitted an erasure and a block, and has repeated another erasure. All that is left of the restored node is a
// bundle with its data.
func TestNewReleaseRestored(t *testing.T) {
	if *recorded == "" {
		t.Skip("not asked for with -release")
	}
	setClock(t, time.Now())
	lost := startFromBundle(t, "--groups", "2")
	lost.addService("shop", "--owns shop.>")
	lost.commandAs("shop", "mailbox create shop.kept shop.gone", "send shop.gone erased")
	signer := lost.initBackups()
	for n := range chainedBackups {
		lost.commandAs("shop", fmt.Sprintf("send shop.kept %01000d", n+1))
		lost.command("backup create")
	}
	lost.commands("id new eve --operator", "--as eve mailbox erase shop.kept --confirm shop.kept",
		"mailbox erase shop.gone --confirm shop.gone", "--as eve block shop", "backup create")
	must(t, lost.Stop(t.Context()))

	dir := filepath.Join(t.TempDir(), "cluster")
	source := fmt.Sprintf("--from $TREE/backups --signer %s --expect %d", signer, chainedBackups+1)
	restore := fmt.Sprintf("backup restore %d %s --key $TREE/ann.key --ca $TREE/ca --omit by=operator/eve --yes "+
		"--nodes 1 --port %s --out %s", chainedBackups, source, fixedPort, dir)
	lost.command(lost.confirmOmissions(restore))
	for _, name := range []string{"shop.creds", "ann.key", "backups"} {
		must(t, os.Rename(filepath.Join(lost.Dir, name), filepath.Join(dir, name)))
	}

	c := openCluster(t, lost.Binary, dir)
	c.writeFile(restoredBundle, c.readOutput("node bundle n1 --with-data"))
	must(t, os.RemoveAll(c.Nodes[0].Dir))
	c.saveRelease("restored-", time.Now(), fmt.Sprintf(askedAfterRestore, signer, source, chainedBackups))
}

// confirmOmissions adds to a restore with --omit the code that its refusal names.
func (c *cluster) confirmOmissions(restore string) string {
	c.t.Helper()
	refusal, _ := c.prepareCommand(c.t.Context(), restore).CombinedOutput()
	confirmation := regexp.MustCompile(`--confirm-omit \w{16}`).Find(refusal)
	if confirmation == nil {
		c.t.Fatalf("the restore names no code: %s", refusal)
	}
	return restore + " " + string(confirmation)
}
