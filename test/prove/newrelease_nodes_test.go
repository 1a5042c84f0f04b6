package prove

import (
	"testing"
	"time"
)

// askedWithNodes is like asked, for the cluster that has grown.
const askedWithNodes = `account ls
sign-in ann
--as shop recv orders --wait 30s
--as shop recv orders --wait 30s
node ls`

// TestNewReleaseWithNodes makes the third cluster of a release for TestReleasedData. It has grown from one node to
// three, and a person has enrolled at sealmq-web.
func TestNewReleaseWithNodes(t *testing.T) {
	if *recorded == "" {
		t.Skip("not asked for with -release")
	}
	setClock(t, time.Now())
	c := startSmallCluster(t)
	c.commands("id new shop", "grant add shop manage orders", "--as shop mailbox create orders",
		"--as shop send orders before", "issuer new web --people --out $TREE/web --url http://localhost")
	c.enrolPerson("ann")
	c.addNodes(smallestJournal, "n2", "n3")
	for _, n := range c.Nodes[1:] {
		c.command("node add " + n.Name + "=" + n.Options.Client.Address) // This waits until the node has its groups.
	}
	c.command("--as shop send orders after")
	c.saveRelease("nodes-", time.Now(), askedWithNodes)
}
