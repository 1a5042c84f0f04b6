package clustertest

import (
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/tree"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// A node whose certificate has expired can serve no client. It is not ready, and its log says why.
func TestNodeIsNotReadyWithoutACertificate(t *testing.T) {
	Simulate(t, testNodeIsNotReadyWithoutACertificate)
}

func testNodeIsNotReadyWithoutACertificate(t *testing.T) {
	c := StartCluster(t, 1, 1, func(o *broker.Options) { o.Testing.CertificatesLook = 100 * time.Millisecond })
	a, err := pki.LoadAuthority(tree.CADir(c.Dir), pki.Client)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := a.IssueNode("n1", []string{c.Host("n1")}, 2*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	files := c.Nodes["n1"].Client.TLS
	Write(t, files.Cert, leaf.CertPEM)
	Write(t, files.Key, leaf.KeyPEM)
	before := len(c.Logs.String())
	if err := c.Node("n1").Reload(); err != nil {
		t.Fatal(err)
	}
	Eventually(t, "the node not to be ready", func() bool { return !c.Node("n1").Ready() })
	Eventually(t, "the reason in its log", func() bool {
		return strings.Contains(c.Logs.String()[before:], "certificate has expired")
	})
	// A new certificate helps at once, and the node finds it by itself.
	if leaf, err = a.IssueNode("n1", []string{c.Host("n1")}, 0); err != nil {
		t.Fatal(err)
	}
	Write(t, files.Cert, leaf.CertPEM)
	Write(t, files.Key, leaf.KeyPEM)
	Eventually(t, "the node to be ready again", c.Node("n1").Ready)
}

// Everybody who asks a node how it is hears that its certificate ends soon.
func TestCertificateEndIsAnnounced(t *testing.T) { Simulate(t, testCertificateEndIsAnnounced) }

func testCertificateEndIsAnnounced(t *testing.T) {
	c := StartCluster(t, 1, 1, nil)
	looker := c.Dial(t, "n1", "operator/looker")
	ends := func() int64 {
		reply := Retry[*wire.ClusterStatusReply](t, looker, &wire.ClusterStatus{})
		return reply.Nodes[0].CertificateEnds()
	}
	if at := ends(); at != 0 {
		t.Errorf("a new certificate ends at %d", at)
	}
	a, err := pki.LoadAuthority(tree.CADir(c.Dir), pki.Client)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := a.IssueNode("n1", nil, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	files := c.Nodes["n1"].Client.TLS
	Write(t, files.Cert, leaf.CertPEM)
	Write(t, files.Key, leaf.KeyPEM)
	if err := c.Node("n1").Reload(); err != nil {
		t.Fatal(err)
	}
	if left := time.Until(time.UnixMilli(ends())); left <= 0 || left > time.Minute {
		t.Errorf("a certificate that lasts a minute ends in %v", left)
	}
}
