package prove

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sealmq/sealmq/manage/tree"
)

// askedAfterFinish is like asked, for the cluster whose restore is finished. It takes the flags that name its backups.
const askedAfterFinish = `mailbox ls
--as billing mailbox show billing.default
--as billing mailbox show billing.oldest
--as billing recv billing.default --max 100 --wait 30s
--as billing recv billing.oldest --max 100 --wait 30s
audit ls --act message_delete
--as billing import $TREE/export.zst
--as billing mailbox show billing.moved
backup prune --dry-run %[1]s
backup drill %[1]s --expect 2 --key $TREE/ann.key --ca $TREE/ca`

const allowList = `allow = ["127.0.0.0/8", "2001:db8::/32"]` + "\n"

// TestNewReleaseFinished makes the eighth cluster of a release for TestReleasedData. Its restore was finished a week
// ago, its backups have an allow-list, and it has what feature level 8 stores.
func TestNewReleaseFinished(t *testing.T) {
	if *recorded == "" {
		t.Skip("not asked for with -release")
	}
	setClock(t, time.Now()) // A prune also goes by the times of the files, so the clock cannot begin in the past.
	lost := startSmallCluster(t, "--groups", "1")
	config := lost.Nodes[0].ConfigFile()
	text := bytes.Replace(read(config), []byte("[client]\n"), []byte("[client]\n"+allowList), 1)
	must(t, os.WriteFile(config, text, 0o600))
	must(t, lost.Stop(t.Context()))
	lost.start()
	lost.commands("id new billing", "grant add billing manage billing.>", "--as billing mailbox create billing.default",
		"--as billing mailbox create billing.oldest billing.moved --set retry-order=oldest")
	former := lost.initBackups()
	lost.command("backup create")
	must(t, lost.Stop(t.Context()))

	c, _ := lost.restoreToOneNode(" --from $TREE/backups --signer " + former +
		" --expect 1 --key $TREE/ann.key --ca $TREE/ca")
	must(t, os.Rename(tree.IdentityDir(lost.Dir, "billing"), tree.IdentityDir(c.Dir, "billing")))
	for _, name := range []string{"ann.key", "backups"} {
		must(t, os.Rename(filepath.Join(lost.Dir, name), filepath.Join(c.Dir, name)))
	}
	c.command("exit-code backup finish --not-rehearsal --yes --to $TREE/backups")
	c.configure(c.Nodes[0], smallestJournal)

	c.restartAt(time.Now().Add(aWeekLater))
	c.storeRetry("billing", "billing.default")
	c.storeRetry("billing", "billing.oldest")
	c.commands("--as billing export billing.moved --to $TREE/export.zst", "--as billing mailbox rm billing.moved --yes",
		"backup create")
	source := "--from $TREE/backups --signer " + field(c.command("backup status")[0], "signer")
	c.saveRelease("finished-", time.Now().Add(aWeekLater), fmt.Sprintf(askedAfterFinish, source))
}

// checkAllowList checks that a restore of the eighth cluster has kept the node's allow-list.
func (c *cluster) checkAllowList() {
	c.t.Helper()
	if config := read(c.Nodes[0].ConfigFile()); !bytes.Contains(config, []byte(allowList)) {
		c.t.Errorf("the restored node has lost its allow-list:\n%s", config)
	}
}
