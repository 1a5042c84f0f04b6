package ca

import (
	"crypto/ed25519"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/tree"
)

func orPanic[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newIdentityKey() [32]byte {
	public, _, _ := ed25519.GenerateKey(nil)
	return [32]byte(public)
}

// newOrganisation returns an organisation beside new CAs, and the client CA.
func newOrganisation(t *testing.T) (*Organisation, *pki.Authority) {
	caDir := tree.CADir(t.TempDir())
	authorities := orPanic(CreateAuthorities(caDir, [16]byte{1}))
	return orPanic(CreateOrganisation(caDir)), authorities[pki.Client]
}

func TestRegisterRefusesOtherSigners(t *testing.T) {
	o, _ := newOrganisation(t)
	stranger := orPanic(CreateOrganisation(t.TempDir()))
	orPanic(o.SignName("shop", newIdentityKey(), 0))
	title := orPanic(stranger.SignTitle("eve", ">", time.Millisecond))
	name := orPanic(stranger.SignName("eve", newIdentityKey(), time.Millisecond))
	time.Sleep(2 * time.Millisecond)
	for file, s := range map[string]*org.Statement{
		o.statementFileOf(title): title, o.statementFileOf(name): name, o.historyFileOf(name): name,
	} {
		orPanic(0, writeStatement(file, s))
		if _, renewed, _ := o.Renew(OpenRegister(o.dir)); renewed > 0 {
			t.Errorf("a renewal has signed %s", file)
		}
		if _, err := ReplaceOrganisationKey(o.dir, false, true); err == nil {
			t.Errorf("a new key has signed %s", file)
		}
		orPanic(0, os.Remove(file))
	}

	orPanic(0, writeStatement(o.statementFileOf(name), name))
	orPanic(0, os.Remove(filepath.Join(o.dir, orgKeyFile)))
	if _, err := ReplaceOrganisationKey(o.dir, true, true); err == nil {
		t.Error("the successor of a lost key has signed the stranger's statement")
	}
	orPanic(0, os.Remove(filepath.Join(o.dir, orgPublicFile)))
	if _, err := CreateOrganisation(o.dir); err == nil {
		t.Error("the organisation's key was guessed from statements that disagree")
	}
}

func TestInterruptedReplacementGoesOn(t *testing.T) {
	for _, lost := range []bool{false, true} {
		o, _ := newOrganisation(t)
		orPanic(o.SignTitle("shop", "late", 0))
		next := &Organisation{dir: t.TempDir(), key: orPanic(CreateOrganisation(t.TempDir())).key}
		orPanic(0, pki.CreateKeyFile(filepath.Join(o.dir, orgNextKeyFile), next.key))
		next.Signer.Key = publicOf(next.key)
		early := orPanic(next.SignTitle("shop", "early", 0))
		orPanic(0, writeStatement(o.statementFileOf(early), early))
		if lost {
			orPanic(0, os.Remove(filepath.Join(o.dir, orgKeyFile)))
		}
		orPanic(ReplaceOrganisationKey(o.dir, lost, false))
		all := orPanic(orPanic(OpenOrganisation(o.dir)).Statements())
		if len(all) != 2 || all[0].Signer.Key != next.Signer.Key || all[1].Signer.Key != next.Signer.Key {
			t.Errorf("lost=%t: the register has %+v", lost, all)
		}
	}
}

func TestHistorySurvivesAKitOfAnyVersion(t *testing.T) {
	// Version 0.3.0 refuses a kit with any other file below signed/.
	released := regexp.MustCompile(`^([^/]*|signed/(?:names|titles|withdrawn)/[a-z0-9][a-z0-9._-]*\.pem)$`)
	o, _ := newOrganisation(t)
	first := orPanic(o.SignName("shop", newIdentityKey(), 0))
	orPanic(o.SignName("shop", newIdentityKey(), 0))
	kit, restored, verbatim := orPanic(ReadFiles(o.dir)), tree.CADir(t.TempDir()), tree.CADir(t.TempDir())
	orPanic(0, kit.WriteDir(restored))
	for name, content := range kit {
		if !released.MatchString(name) {
			t.Errorf("version 0.3.0 refuses %s", name)
		}
		orPanic(0, os.MkdirAll(filepath.Dir(filepath.Join(verbatim, name)), 0o700))
		orPanic(0, os.WriteFile(filepath.Join(verbatim, name), content, 0o600))
	}
	for _, dir := range []string{restored, verbatim} {
		next := orPanic(ReplaceOrganisationKey(dir, false, false))
		if all := orPanic(next.History()); len(all) != 1 || !all[0].SaysSame(first) || next.WasWithdrawn("shop") {
			t.Errorf("the history is %+v", all)
		}
	}
}
