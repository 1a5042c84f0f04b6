package ca

import (
	"bytes"
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/tree"
)

// A copy in memory has the keys of waiting successors, and keeps each certificate where it lay: a retired one must not
// come back among those that are renewed.
func TestFilesKeepTheirPlaces(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	treeDir, cluster := t.TempDir(), [16]byte{1}
	caDir, copied := tree.CADir(treeDir), filepath.Join(t.TempDir(), "ca")
	_, err := CreateAuthorities(caDir, cluster)
	must(cmp.Or(err, AddAuthorities(caDir)))
	copies := map[string]string{}
	for _, name := range []string{"kept", "retired", "early"} {
		must(Issue(caDir, tree.IdentityDir(treeDir, name), name, pki.Service, 0))
		c, err := ReadCertificate(filepath.Join(tree.IdentityDir(treeDir, name), "client.crt"))
		must(err)
		copies[name] = filepath.Base(issuedFile(caDir, &c))
	}
	retired := filepath.Join(issuedDir(caDir), "retired")
	must(os.MkdirAll(retired, 0o700))
	must(os.Rename(filepath.Join(issuedDir(caDir), copies["retired"]), filepath.Join(retired, copies["retired"])))
	must(os.Remove(filepath.Join(issuedDir(caDir), copies["early"]))) // 0.1.0 kept no copies

	files, err := ReadFiles(caDir)
	must(err)
	if added, unread := files.AddIssued(caDir); added != 3 || unread != nil {
		t.Errorf("added %d: %v, %v", added, slices.Sorted(maps.Keys(files)), unread)
	}
	must(files.WriteDir(copied))
	for _, name := range []string{copies["kept"], copies["early"], "retired/" + copies["retired"]} {
		_, err := ReadCertificate(filepath.Join(issuedDir(copied), name))
		must(err)
	}
	must(SwitchAuthorities(copied))

	held, err := files.Authorities(cluster)
	if err != nil || len(held) != 6 || held[0].State != pki.Signs || held[1].State != pki.Next {
		t.Errorf("%+v, %v", held, err)
	}
	if _, err := files.Authorities([16]byte{2}); err == nil {
		t.Error("the authorities passed for another cluster")
	}
	files["peer.key"] = files["client.key"]
	if _, err := files.Authorities(cluster); err == nil {
		t.Error("an authority passed with another one's key")
	}
	if err := (Files{"../outside": nil}).WriteDir(copied); err == nil {
		t.Error("a name has left the directory")
	}
}

// The name of a directory may have characters that mean something in a glob pattern.
func TestTreeWithAPatternAsItsName(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "prod[eu]")
	caDir, tlsDir := tree.CADir(dir), filepath.Join(tree.NodeDir(dir, "n1"), "tls")
	orPanic(0, os.MkdirAll(tlsDir, 0o700))
	orPanic(0, orPanic(CreateAuthorities(caDir, [16]byte{1})).IssueNode(caDir, tlsDir, "n1", nil))
	orPanic(0, Issue(caDir, tree.IdentityDir(dir, "shop"), "shop", pki.Service, 0))

	if all, unread := Certificates(caDir); len(all) != 4 || unread != nil {
		t.Errorf("the tree has %d of 4 certificates: %v", len(all), unread)
	}
	if copies, err := IssuedFor(caDir, pki.Service, "shop"); len(copies) != 1 {
		t.Errorf("the service has the copies %v: %v", copies, err)
	}

	o := orPanic(CreateOrganisation(caDir))
	orPanic(0, os.MkdirAll(filepath.Dir(o.withdrawalFileOf("shop")), 0o700))
	orPanic(0, os.WriteFile(o.withdrawalFileOf("shop"), nil, 0o600))
	if _, ok := orPanic(ReadFiles(caDir))[withdrawnNames+"/shop.pem"]; !ok {
		t.Error("a kit would forget that a name is withdrawn")
	}

	orPanic(0, AddAuthorities(caDir))
	trusted := orPanic(os.ReadFile(filepath.Join(tlsDir, "peer-ca.crt")))
	if !bytes.Equal(trusted, orPanic(os.ReadFile(pki.CertFile(caDir, pki.Peer)))) {
		t.Error("the node does not trust the successor")
	}
}
