package ca

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/tree"
)

// newTree returns a directory with new CAs, and the CA directory in it.
func newTree(t *testing.T) (dir, caDir string) {
	dir = t.TempDir()
	orPanic(CreateAuthorities(tree.CADir(dir), [16]byte{1}))
	return dir, tree.CADir(dir)
}

// issueService issues the certificate of a service whose identity is in the tree, and returns it.
func issueService(dir, name string) *Certificate {
	orPanic(0, Issue(tree.CADir(dir), tree.IdentityDir(dir, name), name, pki.Service, 0))
	return OpenRegister(tree.CADir(dir)).Of(name)[0]
}

func TestSuccessionRepeatsAStepAndRefusesOthersOutOfOrder(t *testing.T) {
	_, caDir := newTree(t)
	steps := []func(string) error{AddAuthorities, SwitchAuthorities, RetireAuthorities}
	for due, step := range steps {
		for other, early := range steps {
			if other == due {
				continue
			}
			isRepeat := (other+1)%len(steps) == due
			if err := early(caDir); isRepeat && err != nil || !isRepeat && !errors.As(err, new(*pki.FileError)) {
				t.Fatalf("step %d returned %v while step %d was due", other, err, due)
			}
		}
		if err := step(caDir); err != nil {
			t.Fatalf("step %d: %v", due, err)
		}
	}
}

// The kit may be from any step of a rotation, so certificates may come from each CA that it has.
func TestLostAuthoritiesAreReplacedAtAnyStep(t *testing.T) {
	steps := []func(string) error{AddAuthorities, SwitchAuthorities}
	for taken := range len(steps) + 1 {
		dir, caDir := newTree(t)
		earlier := []*Certificate{issueService(dir, "first")}
		for _, step := range steps[:taken] {
			orPanic(0, step(caDir))
		}
		earlier = append(earlier, issueService(dir, "second"))
		trusted := len(orPanic(pki.AuthoritiesIn(caDir, pki.Client)))

		orPanic(0, KeyChoice{Files: true}.ReplaceLostAuthorities(caDir))
		if all := orPanic(pki.AuthoritiesIn(caDir, pki.Client)); len(all) != trusted+1 || all[0].State != pki.Signs {
			t.Errorf("after %d steps, the CAs are %v", taken, all)
		}
		for _, c := range earlier {
			if orPanic(c.Current(caDir)) || !orPanic(orPanic(c.Renew(caDir, false, 0)).Current(caDir)) {
				t.Errorf("after %d steps, %s does not move to the new CA", taken, c.Name.ID)
			}
		}
		orPanic(0, RetireAuthorities(caDir))
		if all := orPanic(pki.AuthoritiesIn(caDir, pki.Client)); len(all) != 1 {
			t.Errorf("after %d steps, these CAs are left: %v", taken, all)
		}
	}
}

func TestInterruptedSuccessionReachesAllTrustFiles(t *testing.T) {
	dir, caDir := newTree(t)
	tlsDir := filepath.Join(tree.NodeDir(dir, "n1"), "tls")
	all := Authorities{}
	for _, kind := range Kinds {
		all[kind] = orPanic(pki.LoadAuthority(caDir, kind))
	}
	orPanic(0, os.MkdirAll(tlsDir, 0o700))
	orPanic(0, all.IssueNode(caDir, tlsDir, "n1", nil))
	orPanic(0, tree.WriteTrustFiles(dir))
	// The first attempt ended after one CA.
	orPanic(0, orPanic(pki.CreateSuccessor(caDir, pki.Client, orPanic(pki.GenerateKey()))).Save())

	orPanic(0, AddAuthorities(caDir))
	for _, kind := range Kinds {
		if count := len(orPanic(pki.AuthoritiesIn(caDir, kind))); count != 2 {
			t.Errorf("there are %d %s CAs", count, kind)
		}
		copies := []string{filepath.Join(tlsDir, string(kind)+"-ca.crt")}
		if kind != pki.Peer {
			copies = append(copies, tree.TrustFile(dir, kind))
		}
		for _, file := range copies {
			if !bytes.Equal(orPanic(os.ReadFile(file)), orPanic(os.ReadFile(pki.CertFile(caDir, kind)))) {
				t.Errorf("%s lacks the successor", file)
			}
		}
	}
}

func TestOnlyCertificatesInUseDelayASuccession(t *testing.T) {
	dir, caDir := newTree(t)
	issueService(dir, "waiting")
	renewed := issueService(dir, "renewed")
	orPanic(0, issueService(dir, "blocked").SetBlocked(caDir, true))
	orPanic(0, issueService(dir, "retired").Retire(caDir))
	orPanic(0, AddAuthorities(caDir))
	orPanic(0, SwitchAuthorities(caDir))
	orPanic(0, orPanic(renewed.Renew(caDir, false, 0)).Write(caDir))

	if left := orPanic(ListNotRenewed(OpenRegister(caDir))); !slices.Equal(left, []string{"waiting"}) {
		t.Errorf("the succession waits for %v", left)
	}
}
