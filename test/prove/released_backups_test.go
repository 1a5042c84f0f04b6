//go:build unix

package prove

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
)

// drillCommand takes the same arguments as a restore, to say which backup is meant and how to open it.
const drillCommand = "backup drill"

// The backups in every stored cluster restore to a cluster at the floor, which has their messages with all bodies.
func TestReleasedBackupsRestoreToTheFloor(t *testing.T) {
	binary := buildWithClock(t, "../..")
	for _, answers := range answerFiles(t) {
		day, released := parseAnswers(t, string(read(answers)))
		archive := strings.TrimSuffix(answers, answersFile) + clusterFile
		drill := slices.IndexFunc(released, func(a answer) bool { return strings.HasPrefix(a.command, drillCommand) })
		if drill < 0 {
			if exec.Command("tar", "-tzf", archive, "./backups").Run() == nil {
				t.Errorf("%s has backups, and no answer says how to open them", archive)
			}
			continue
		}
		t.Run(strings.TrimPrefix(filepath.ToSlash(archive), releasedData+"/"), func(t *testing.T) {
			t.Parallel()
			lost := unpackCluster(t, withClockAt(t, binary, day), archive)
			c, report := lost.restoreToOneNode(strings.TrimPrefix(released[drill].command, drillCommand))
			c.checkFloor(filepath.Base(filepath.Dir(answers)))
			c.checkRestoredMailboxes(report)
			c.checkBodies()
			if filepath.Base(answers) == "finished-"+answersFile {
				c.checkAllowList()
			}
			if filepath.Base(answers) == answersFile {
				c.adoptServices(lost)
				got := c.command("--as billing recv billing.signed --max 100 --wait 30s")
				if !includes(got, document(t, `[{"body":"c2lnbmVk"},{"body":"c2Vjb25k"}]`)) {
					t.Errorf(`in place of "signed" and "second" comes %v`, got)
				}
			}
			shown("backups of releases restored", 1)
		})
	}
}

// adoptServices moves the services of a lost cluster to the restored one, and migrates that as the restore advises.
func (c *cluster) adoptServices(lost *cluster) {
	c.t.Helper()
	for _, name := range []string{"billing", "shop", "lab"} {
		must(c.t, os.Rename(tree.IdentityDir(lost.Dir, name), tree.IdentityDir(c.Dir, name)))
	}
	c.migrate()
}

// restoreToOneNode restores a backup of a cluster that does not run, and opens the new cluster. Its node has the
// address of the former one, unless that is fixed. report is what the restore has printed.
func (c *cluster) restoreToOneNode(source string) (restored *cluster, report any) {
	c.t.Helper()
	address, out := c.Nodes[0].Options.Client.Address, filepath.Join(c.t.TempDir(), "cluster")
	if usesCredentials(c.Dir) {
		m, err := local.FreeMember("n1")
		must(c.t, err)
		address = m.Client
	}
	line := "backup restore --yes --member n1=" + address + " --out " + out + source
	if strings.Contains(source, "--omit") {
		line = c.confirmOmissions(line)
	}
	report = c.command(line)[0]
	restored = openCluster(c.t, c.Binary, out)
	restored.start()
	restored.command("backup open --yes")
	return restored, report
}

// checkRestoredMailboxes checks that the nodes list the mailboxes and the numbers of messages in a restore's report.
func (c *cluster) checkRestoredMailboxes(report any) {
	c.t.Helper()
	count := func(mailboxes any) map[string]float64 {
		messages := map[string]float64{}
		for _, item := range mailboxes.([]any) {
			box := item.(map[string]any)
			for _, state := range []string{"ready", "behind", "delayed", "dead"} {
				number, _ := box[state].(float64)
				messages[field(box, "name")] += number
			}
		}
		return messages
	}
	want := count(report.(map[string]any)["mailboxes"])
	got := count(c.command("mailbox ls")[0].(map[string]any)["items"])
	if len(want) == 0 || !maps.Equal(got, want) {
		c.t.Errorf("the mailboxes have %v messages, and the restore has reported %v", got, want)
	}
}
