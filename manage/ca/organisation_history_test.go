package ca

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/tree"
)

// Whoever has stolen the CA directory can put a certificate with any signed name into the cluster.
func TestHistoryLeavesOutUnconfirmedCertificates(t *testing.T) {
	for _, how := range []string{"found", "retired there", "retired here", "for a known key"} {
		o, authority := newOrganisation(t)
		genuine := orPanic(o.SignName("shop", newIdentityKey(), 0))
		forged, early := o.baseMembership(), genuine.Since.Add(-time.Hour)
		forged.Name = &org.Statement{
			Kind: org.Name, Subject: "shop", Key: newIdentityKey(), Signer: o.Signer,
			Since: early, Issued: early, Until: genuine.Until,
		}
		orPanic(0, forged.Name.Sign(o.key))
		first := orPanic(authority.IssueService("shop", 0)).CertPEM
		if how == "for a known key" {
			orPanic(0, KeepIssued(o.dir, first))
			time.Sleep(time.Second) // Certificates count in seconds.
		}
		leaf := orPanic(authority.WithUnit(forged.Unit()).Renew(orPanic(pki.ParseCertificate(first)), false, 0))
		orPanic(0, OpenRegister(o.dir).Learn(orPanic(pki.ParseCertificate(leaf.CertPEM)), how == "retired there"))
		if how == "retired here" {
			orPanic(0, orPanic(IssuedFor(o.dir, pki.Service, "shop")).Retire(o.dir))
		}

		kit, restored := orPanic(ReadFiles(o.dir)), tree.CADir(t.TempDir())
		kit.AddIssued(o.dir)
		orPanic(0, kit.WriteDir(restored))
		for _, dir := range []string{o.dir, restored} {
			if history := orPanic(orPanic(ReplaceOrganisationKey(dir, false, false)).History()); len(history) > 0 {
				t.Errorf("%s: the new key has signed a name of the thief", how)
			}
		}
	}
}
