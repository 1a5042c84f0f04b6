package local

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/pki"
)

// A node or a backup may report any certificate. Only some are renewed without an operator's word.
func TestRegisterDistrustsTheCluster(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	tree := t.TempDir()
	ca := CADir(tree)
	own, err := newAuthorities(ca, [16]byte{1})
	must(err)
	forged, err := newAuthorities(filepath.Join(t.TempDir(), "ca"), [16]byte{1})
	must(err)
	parsed := func(leaf pki.Leaf, err error) *pki.Certificate {
		t.Helper()
		must(err)
		c, err := pki.ParseCertificate(leaf.CertPEM)
		must(err)
		return c
	}
	service := func(name string) *pki.Certificate { return parsed(own[pki.Client].IssueService(name, 0)) }

	must(Issue(ca, IdentityDir(tree, "robbed"), "robbed", Service, 0))
	stolen := OpenRegister(ca).Of("robbed")[0]
	renewal, err := stolen.Renew(ca, true, 0)
	must(err)
	must(renewal.Write(ca))
	must(Issue(ca, IdentityDir(tree, "twice"), "twice", Service, 0))
	later, gone, second := service("later"), service("gone"), service("twice")
	operator := parsed(own[pki.Operator].IssueOperator("ann", 0))
	ended := parsed(own[pki.Client].IssueService("ended", time.Nanosecond))
	node := parsed(own[pki.Client].IssueNode("lost", nil, 0))

	r := OpenRegister(ca)
	for _, c := range []*pki.Certificate{stolen.Certificate, later, second, operator, ended, node} {
		must(r.Learn(c, false))
	}
	must(r.Learn(gone, true))
	lie := parsed(forged[pki.Client].IssueService("mallory", 0))
	if err := r.Learn(lie, false); err == nil {
		t.Error("a certificate of another authority was taken")
	}

	r = OpenRegister(ca) // the files alone say all of it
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
	doubt(ended, "ended")

	// Whoever has stolen the authority's key does not outlast it, even if a routine run has renewed what he signed.
	renewal, err = r.ForKey(later).Renew(ca, false, 0)
	must(err)
	must(renewal.Write(ca))
	must(AddAuthorities(ca))
	must(SwitchAuthorities(ca))
	r = OpenRegister(ca)
	doubt(later, "former authority")
}
