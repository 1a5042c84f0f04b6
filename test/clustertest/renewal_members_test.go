package clustertest

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/renewal"
)

func TestRenewalLeavesNoMemberOut(t *testing.T) { simulate(t, testRenewalLeavesNoMemberOut) }

func testRenewalLeavesNoMemberOut(t *testing.T) {
	h := newHolders(t)
	ca := local.CADir(h.dir)
	expect := func(when string, missing bool) {
		t.Helper()
		report := try(h.renewal().Run(t.Context(), nil)).in(t)
		listed := slices.ContainsFunc(report.Items, func(i renewal.Item) bool { return i.Missing })
		if listed != missing || (len(report.Failed) > 0) != missing {
			t.Errorf("%s: %+v", when, report)
		}
	}
	expect("with all certificates", false)

	// The running node keeps the certificates that it has loaded.
	check(t, files.RemoveAll(filepath.Join(local.NodeDir(h.dir, "n1"), "tls")))
	for _, c := range local.OpenRegister(ca).Of("node/n1") {
		check(t, files.Remove(c.Copy))
		expect("without the certificate of the kind "+string(c.Name.Kind), true)
		if c.Name.Kind == pki.Client {
			authority := try(pki.LoadAuthority(ca, pki.Client)).in(t)
			other := try(authority.Renew(c.Certificate, true, pki.LeafLifetime)).in(t)
			check(t, local.KeepIssued(ca, other.CertPEM))
			expect("with the certificate of a former node of that name", true)
		}
		check(t, local.KeepIssued(ca, c.PEM()))
	}
	expect("with the copies alone", false)
	check(t, try(local.IssuedFor(ca, pki.Node, "n1")).in(t).Retire(ca))
	expect("with retired certificates", true)
}
