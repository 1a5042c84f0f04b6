package pki

import (
	"crypto/tls"
	"crypto/x509"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
)

// Neither side of a connection accepts a key exchange that a quantum computer could open later, on any listener.
func TestClassicalKeyExchangeIsRefused(t *testing.T) {
	w := newWorld(t)
	for _, tt := range []struct {
		kind Kind
		leaf Leaf
	}{
		{Client, must(w.by[Client].IssueService("billing", 0))},
		{Peer, must(w.by[Peer].IssueNode("n2", nil, 0))},
		{Operator, must(w.by[Operator].IssueOperator("ann", 0))},
	} {
		name := string(tt.kind)
		server := w.credentials(name+"-server", must(w.by[tt.kind].IssueNode("n1", nil, 0)), tt.kind).Server(anybody)
		client := w.credentials(name+"-client", tt.leaf, tt.kind).Client(anybody)
		if serverErr, clientErr := w.shake(server, client); serverErr != nil || clientErr != nil {
			t.Fatalf("%s: %v, %v", name, serverErr, clientErr)
		}
		for _, curve := range []tls.CurveID{tls.X25519, tls.CurveP256} {
			classical := client.Clone()
			classical.CurvePreferences = []tls.CurveID{curve}
			if serverErr, _ := w.shake(server, classical); serverErr == nil {
				t.Errorf("the %s listener agrees to %v", name, curve)
			}
			listener, err := server.GetConfigForClient(nil)
			if err != nil {
				t.Fatal(err)
			}
			listener.CurvePreferences = []tls.CurveID{curve}
			if _, clientErr := w.shake(listener, client); clientErr == nil {
				t.Errorf("a client of the %s listener agrees to %v", name, curve)
			}
		}
	}
}

// The error of a refused handshake does not name the service: nodes log it, and their logs hold no names.
func TestRefusedHandshakeNamesNoService(t *testing.T) {
	w := newWorld(t)
	files := w.files("server", must(w.by[Client].IssueNode("n1", nil, 0)), Client)
	files.CAs = append(files.CAs, CertFile(filepath.Join(w.dir, "ca"), Operator))
	server, err := LoadCredentials(files)
	if err != nil {
		t.Fatal(err)
	}
	config := server.Client(anybody)
	config.Certificates = []tls.Certificate{mustPair(t, w.forge(Operator, func(c *x509.Certificate) {
		c.URIs = []*url.URL{Name{Client, testCluster, Service, "billing"}.URL()}
	}))}
	if serverErr, _ := w.shake(server.Server(anybody), config); serverErr == nil {
		t.Error("the operator authority's service was admitted")
	} else if strings.Contains(Nameless(serverErr.Error()), "billing") {
		t.Errorf("the refusal says who it was: %v", serverErr)
	}
}
