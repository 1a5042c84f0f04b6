package clustertest

import (
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/tree"
	. "github.com/sealmq/sealmq/test/fixture"
)

// A node that shows a key that the others have not seen needs a good certificate, and one that is newer than that for
// its last key: an older key may have been stolen.
func TestNewKeyOfANode(t *testing.T) { Simulate(t, testNewKeyOfANode) }

func testNewKeyOfANode(t *testing.T) {
	c := StartCluster(t, 3, 1, nil)
	a, err := pki.LoadAuthority(tree.CADir(c.Dir), pki.Peer)
	if err != nil {
		t.Fatal(err)
	}
	files := c.Nodes["n3"].Peer.TLS
	old, err := a.IssueNode("n3", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(1100 * time.Millisecond) // certificates say to the second when they were issued
	ended, err := a.IssueNode("n3", nil, time.Nanosecond)
	if err != nil {
		t.Fatal(err)
	}
	renewed, err := a.IssueNode("n3", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		leaf pki.Leaf
		log  string
	}{
		{ended, "has not seen its key before"},
		{renewed, "peer presented a new key"},
		{old, "presented an older key than before"},
	} {
		if err := c.Stop("n3"); err != nil {
			t.Fatal(err)
		}
		before := len(c.Logs.String())
		Write(t, files.Cert, tt.leaf.CertPEM)
		Write(t, files.Key, tt.leaf.KeyPEM)
		b, err := OpenNode(t.Context(), c.Nodes["n3"])
		if err != nil {
			t.Fatal(err)
		}
		c.Mu.Lock()
		c.Running["n3"] = b
		c.Mu.Unlock()
		Eventually(t, "the log to say: "+tt.log, func() bool {
			return strings.Contains(c.Logs.String()[before:], tt.log)
		})
	}
}
