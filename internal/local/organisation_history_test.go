package local

import (
	"crypto/ed25519"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
)

// Whoever has stolen the CA directory can put a certificate with any signed name into the cluster.
func TestHistoryLeavesOutUnconfirmedCertificates(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	newKey := func() [32]byte {
		public, _, _ := ed25519.GenerateKey(nil)
		return [32]byte(public)
	}
	ca := CADir(t.TempDir())
	authorities, err := newAuthorities(ca, [16]byte{1})
	must(err)
	o, err := CreateOrganisation(ca)
	must(err)
	genuine, err := o.SignName("shop", newKey(), 0)
	must(err)

	forged, early := o.rules(), genuine.Since.Add(-time.Hour)
	forged.Name = &org.Statement{
		Kind: org.Name, Subject: "shop", Key: newKey(), Signer: o.Signer,
		Since: early, Issued: early, Until: genuine.Until,
	}
	must(forged.Name.Sign(o.key))
	leaf, err := authorities[pki.Client].WithUnit(forged.Unit()).IssueService("shop", 0)
	must(err)
	reported, err := pki.ParseCertificate(leaf.CertPEM)
	must(err)
	must(OpenRegister(ca).Learn(reported, false))

	next, err := ReplaceOrganisationKey(ca, false, false)
	must(err)
	if history, err := next.History(); err != nil || len(history) > 0 {
		t.Errorf("the new key has signed %d names of the thief: %v", len(history), err)
	}
}
