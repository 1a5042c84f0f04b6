package clustertest

import (
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/wire"
)

// A node whose certificate has expired can serve no client. It is not ready, and its log says why.
func TestNodeIsNotReadyWithoutACertificate(t *testing.T) {
	simulate(t, testNodeIsNotReadyWithoutACertificate)
}

func testNodeIsNotReadyWithoutACertificate(t *testing.T) {
	c := startCluster(t, 1, 1, func(o *broker.Options) { o.Testing.CertificatesLook = 100 * time.Millisecond })
	a, err := pki.LoadAuthority(local.CADir(c.dir), pki.Client)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := a.IssueNode("n1", []string{c.host("n1")}, 2*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	files := c.nodes["n1"].Client.TLS
	write(t, files.Cert, leaf.CertPEM)
	write(t, files.Key, leaf.KeyPEM)
	before := len(c.logs.String())
	if err := c.node("n1").Reload(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the node not to be ready", func() bool { return !c.node("n1").Ready() })
	eventually(t, "the reason in its log", func() bool {
		return strings.Contains(c.logs.String()[before:], "certificate has expired")
	})
	// A new certificate helps at once, and the node finds it by itself.
	if leaf, err = a.IssueNode("n1", []string{c.host("n1")}, 0); err != nil {
		t.Fatal(err)
	}
	write(t, files.Cert, leaf.CertPEM)
	write(t, files.Key, leaf.KeyPEM)
	eventually(t, "the node to be ready again", c.node("n1").Ready)
}

// Everybody who asks a node how it is hears that its certificate ends soon.
func TestCertificateEndIsAnnounced(t *testing.T) { simulate(t, testCertificateEndIsAnnounced) }

func testCertificateEndIsAnnounced(t *testing.T) {
	c := startCluster(t, 1, 1, nil)
	looker := c.dial(t, "n1", "operator/looker")
	ends := func() int64 {
		reply := retry[*wire.ClusterStatusReply](t, looker, &wire.ClusterStatus{})
		return reply.Nodes[0].CertificateEnds()
	}
	if at := ends(); at != 0 {
		t.Errorf("a new certificate ends at %d", at)
	}
	a, err := pki.LoadAuthority(local.CADir(c.dir), pki.Client)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := a.IssueNode("n1", nil, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	files := c.nodes["n1"].Client.TLS
	write(t, files.Cert, leaf.CertPEM)
	write(t, files.Key, leaf.KeyPEM)
	if err := c.node("n1").Reload(); err != nil {
		t.Fatal(err)
	}
	if left := time.Until(time.UnixMilli(ends())); left <= 0 || left > time.Minute {
		t.Errorf("a certificate that lasts a minute ends in %v", left)
	}
}
