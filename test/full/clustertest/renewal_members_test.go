package clustertest

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/manage/tree"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestRenewalLeavesNoMemberOut(t *testing.T) { Simulate(t, testRenewalLeavesNoMemberOut) }

func testRenewalLeavesNoMemberOut(t *testing.T) {
	h := newHolders(t)
	caDir := tree.CADir(h.Dir)
	expect := func(when string, missing bool) {
		t.Helper()
		report := Try(h.renewal().Run(t.Context(), nil)).In(t)
		listed := slices.ContainsFunc(report.Items, func(i renewal.Item) bool { return i.Missing })
		if listed != missing || (len(report.Failed) > 0) != missing {
			t.Errorf("%s: %+v", when, report)
		}
	}
	expect("with all certificates", false)

	// The running node keeps the certificates that it has loaded.
	Check(t, files.RemoveAll(filepath.Join(tree.NodeDir(h.Dir, "n1"), "tls")))
	for _, c := range ca.OpenRegister(caDir).Of("node/n1") {
		Check(t, files.Remove(c.Copy))
		expect("without the certificate of the kind "+string(c.Name.Kind), true)
		if c.Name.Kind == pki.Client {
			authority := Try(pki.LoadAuthority(caDir, pki.Client)).In(t)
			other := Try(authority.Renew(c.Certificate, true, pki.LeafLifetime)).In(t)
			Check(t, ca.KeepIssued(caDir, other.CertPEM))
			expect("with the certificate of a former node of that name", true)
		}
		Check(t, ca.KeepIssued(caDir, c.PEM()))
	}
	expect("with the copies alone", false)
	Check(t, Try(ca.IssuedFor(caDir, pki.Node, "n1")).In(t).Retire(caDir))
	expect("with retired certificates", true)
}
