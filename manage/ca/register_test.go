package ca

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/tree"
)

// A node or a backup may report any certificate. Only some are renewed without an operator's word.
func TestRegisterDistrustsTheCluster(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	treeDir := t.TempDir()
	caDir := tree.CADir(treeDir)
	own, err := CreateAuthorities(caDir, [16]byte{1})
	must(err)
	forged, err := CreateAuthorities(filepath.Join(t.TempDir(), "ca"), [16]byte{1})
	must(err)
	parsed := func(leaf pki.Leaf, err error) *pki.Certificate {
		t.Helper()
		must(err)
		c, err := pki.ParseCertificate(leaf.CertPEM)
		must(err)
		return c
	}
	service := func(name string) *pki.Certificate { return parsed(own[pki.Client].IssueService(name, 0)) }

	must(Issue(caDir, tree.IdentityDir(treeDir, "robbed"), "robbed", pki.Service, 0))
	stolen := OpenRegister(caDir).Of("robbed")[0]
	renewal, err := stolen.Renew(caDir, true, 0)
	must(err)
	must(renewal.Write(caDir))
	must(Issue(caDir, tree.IdentityDir(treeDir, "twice"), "twice", pki.Service, 0))
	later, gone, second := service("later"), service("gone"), service("twice")
	operator := parsed(own[pki.Operator].IssueOperator("ann", 0))
	ended := parsed(own[pki.Client].IssueService("ended", time.Nanosecond))
	node := parsed(own[pki.Client].IssueNode("lost", nil, 0))

	r := OpenRegister(caDir)
	for _, c := range []*pki.Certificate{stolen.Certificate, later, second, operator, ended, node} {
		must(r.Learn(c, false))
	}
	must(r.Learn(gone, true))
	lie := parsed(forged[pki.Client].IssueService("mallory", 0))
	if err := r.Learn(lie, false); err == nil {
		t.Error("a certificate of another authority was taken")
	}

	r = OpenRegister(caDir) // the files alone say all of it
	if r.ForKey(lie) != nil || r.ForKey(node) != nil {
		t.Error("a forged certificate, or that of a lost node, has a copy")
	}
	if !r.ForKey(stolen.Certificate).Retired || !r.ForKey(gone).Retired {
		t.Error("a key that was replaced or retired would be renewed")
	}
	doubt := func(c *pki.Certificate, want string) {
		t.Helper()
		if got := r.Doubt(r.ForKey(c)); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: the doubt is %q, want %q", c.Name.ID, got, want)
		}
	}
	doubt(later, "")
	doubt(second, "another key")
	doubt(operator, "operator")
	doubt(ended, "expired")

	// Whoever has stolen the authority's key does not outlast it, even if a routine run has renewed what he signed.
	renewal, err = r.ForKey(later).Renew(caDir, false, 0)
	must(err)
	must(renewal.Write(caDir))
	must(AddAuthorities(caDir))
	must(SwitchAuthorities(caDir))
	r = OpenRegister(caDir)
	doubt(later, "previous CA")
}

// What the cluster reports gives no key more than this machine has given it, unless an operator confirms that.
func TestReportsExtendNoAccess(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	caDir := tree.CADir(t.TempDir())
	own, err := CreateAuthorities(caDir, [16]byte{1})
	must(err)
	// elsewhere signs without a copy here, as a thief does, or a machine that was lost.
	elsewhere := func(leaf pki.Leaf, err error) *pki.Certificate {
		t.Helper()
		must(err)
		c, err := pki.ParseCertificate(leaf.CertPEM)
		must(err)
		return c
	}
	here := func(name string, lifetime time.Duration) *pki.Certificate {
		c := elsewhere(own[pki.Client].IssueService(name, lifetime))
		must(KeepIssued(caDir, c.PEM()))
		return c
	}
	const month = 30 * 24 * time.Hour
	for _, c := range []struct {
		name           string
		had, gets      time.Duration
		blocked, taken bool
	}{
		{"renewed", pki.LeafLifetime, pki.LeafLifetime, false, true},
		{"monthly", month, month, false, true},
		{"blocked", pki.LeafLifetime, pki.LeafLifetime, true, false},
		{"guest", month, pki.LeafLifetime, false, false},
	} {
		first := here(c.name, c.had)
		reported := elsewhere(own[pki.Client].Renew(first, false, c.gets))
		r := OpenRegister(caDir)
		known := r.ForKey(first)
		known.Issued, known.Until = known.Issued.Add(-time.Hour), known.Until.Add(-time.Hour)
		must(known.SetBlocked(caDir, c.blocked))
		err := r.Learn(reported, false)
		kept := OpenRegister(caDir).ForKey(first)
		if taken := slices.Equal(kept.DER(), reported.DER()); taken != c.taken || taken != (err == nil) {
			t.Errorf("%s: taken is %v, want %v; the error is %v", c.name, taken, c.taken, err)
		}
		if kept.Blocked != c.blocked {
			t.Errorf("%s: blocked is %v, want %v", c.name, kept.Blocked, c.blocked)
		}
	}

	// Version 0.2.0 kept no note of a key that was replaced, and a node can claim that the new key is retired.
	replaced, successor := elsewhere(own[pki.Client].IssueService("robbed", 0)), here("robbed", 0)
	replaced.Issued = replaced.Issued.Add(-time.Hour)
	r := OpenRegister(caDir)
	must(r.Learn(successor, true))
	must(r.Learn(replaced, false))
	if r.Doubt(r.ForKey(replaced)) == "" {
		t.Error("a key that a newer one may have replaced would be renewed")
	}
}

func TestRegisterRecognisesLegacyCertificates(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	caDir := tree.CADir(t.TempDir())
	own, err := CreateAuthorities(caDir, [16]byte{1})
	must(err)
	_, err = CreateOrganisation(caDir)
	must(err)
	unmarked := func(name string, age time.Duration) *Certificate {
		leaf, err := own[pki.Client].IssueService(name, 0)
		must(err)
		c, err := pki.ParseCertificate(leaf.CertPEM)
		must(err)
		c.X509().SerialNumber.SetInt64(1)
		c.Issued = c.Issued.Add(-age)
		return &Certificate{Certificate: c}
	}
	r := OpenRegister(caDir)
	if r.MayBeLegacy(unmarked("recent", 0)) {
		t.Error("a certificate that is younger than the organisation may be from 0.2.0")
	}
	r.add(unmarked("kept", 2*time.Hour))
	for name, age := range map[string]time.Duration{"deleted": 3 * time.Hour, "later": time.Hour} {
		c := unmarked(name, age).Certificate
		must(r.Learn(c, false))
		again := OpenRegister(caDir)
		if doubt := again.Doubt(again.ForKey(c)); (doubt != "") != (name == "deleted") {
			t.Errorf("%s: the doubt is %q", name, doubt)
		}
	}
}
