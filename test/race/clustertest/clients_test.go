package clustertest

import (
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/tree"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestOneAddressStandsForTheCluster(t *testing.T) { Simulate(t, testOneAddressStandsForTheCluster) }

func testOneAddressStandsForTheCluster(t *testing.T) {
	s, d := NewSite(t, 3, 1), new(Dialer)
	s.Create("box")
	for name, o := range s.Nodes {
		s.ForgetSavedNodes()
		d.Reset(o.Client.Address)
		c := s.ConnectWith(s.ContextWith(ClusterName, nil, d))
		if nodes := c.Health().Nodes; !slices.Equal(nodes, []string{name}) {
			t.Errorf("the address leads to %s, and the client is connected to %q", name, nodes)
		}
		Try(c.Send(t.Context(), "box", nil)).In(t)
		// It needs the leader of the mailbox, and that of the signed names.
		if dialed := d.Reset(""); slices.Contains(dialed, o.Client.Address) || len(dialed) > 2 {
			t.Errorf("with a connection to %s, the client has dialed %v", name, dialed)
		}
		c.Close()
	}

	// The saved nodes help while the name does not resolve.
	s.ConnectWith(s.ContextWith(ClusterName, nil, d)).Close()

	// An address with the name of a node still needs that node, and every address needs this cluster.
	s.ForgetSavedNodes()
	d.Reset(s.Nodes["n2"].Client.Address)
	otherCluster, otherCA := s.ContextWith(ClusterName, nil, d), s.ContextWith(ClusterName, nil, d)
	otherCluster.Cluster = strings.Repeat("1", 32)
	otherCA.CA = x509.NewCertPool()
	otherCA.CA.AppendCertsFromPEM(Try(files.ReadFile(pki.CertFile(tree.CADir(s.Dir), pki.Peer))).In(t))
	otherNode := s.ContextWith("", map[string]string{"n1": ClusterName}, d)
	if _, err := client.Connect(t.Context(), otherNode); err == nil || !strings.Contains(err.Error(), "names node n2") {
		t.Errorf("another node: %v", err)
	}
	for i, o := range []client.Options{otherCluster, otherCA} {
		if _, err := client.Connect(t.Context(), o); !errors.Is(err, client.CodeUnauthenticated) {
			t.Errorf("case %d: %v", i, err)
		}
	}
}
