package identity

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newCA(t *testing.T) string {
	dir := filepath.Join(t.TempDir(), "ca")
	_, err := ca.CreateAuthorities(dir, [16]byte{1})
	check(t, err)
	return dir
}

// newCreation returns the creation of a service in a new directory. caDir may be empty.
func newCreation(t *testing.T, caDir, name string) *Creation {
	return &Creation{
		Name: name, Dir: filepath.Join(t.TempDir(), name), Role: pki.Service, CA: caDir,
		Say: t.Logf, Warn: func(text string) { t.Log(text) }, Leave: func(part error) { check(t, part) },
	}
}

// findSignedKey returns the identity key that the organisation in caDir has signed for a name.
func findSignedKey(t *testing.T, caDir, name string) [32]byte {
	signer, err := ca.OpenOrganisation(caDir)
	check(t, err)
	signed, err := signer.Name(name)
	check(t, err)
	if signed == nil {
		t.Fatalf("%s is not signed", name)
	}
	return signed.Key
}

func TestSecondIdentityLeavesTheSignedNameAlone(t *testing.T) {
	caDir := newCA(t)
	_, err := newCreation(t, caDir, "shop").Run(t.Context())
	check(t, err)
	first := findSignedKey(t, caDir, "shop")
	for _, confirmed := range []bool{false, true} {
		second := newCreation(t, caDir, "shop")
		var left error
		second.Confirmed, second.Leave = confirmed, func(part error) { left = part }
		_, err := second.Run(t.Context())
		_, missing := os.Stat(second.Dir)
		if (err == nil) != confirmed || (missing == nil) != confirmed {
			t.Errorf("confirmed=%t: the creation returned %v, and its directory %v", confirmed, err, missing)
		}
		if fail.IsUnfinished(left) != confirmed {
			t.Errorf("confirmed=%t: the creation has left %v", confirmed, left)
		}
		if findSignedKey(t, caDir, "shop") != first {
			t.Errorf("confirmed=%t: the second identity has taken the name", confirmed)
		}
	}
}

func TestRequestForATakenNameMustBeExpected(t *testing.T) {
	caDir := newCA(t)
	newRequest := func(name string) []byte {
		d, err := newCreation(t, "", name).Run(t.Context())
		check(t, err)
		return []byte(d.Request)
	}
	own, rival := newRequest("shop"), newRequest("shop")
	for _, step := range []struct {
		what    string
		signer  RequestSigner
		request []byte
		issued  bool
	}{
		{"another name", RequestSigner{Name: "bank"}, own, false},
		{"outside the pattern", RequestSigner{Names: "bank.*"}, own, false},
		{"a new name", RequestSigner{}, own, true},
		{"the same key again", RequestSigner{}, own, true},
		{"another key", RequestSigner{}, rival, false},
		{"another key for the expected name", RequestSigner{Name: "shop"}, rival, true},
	} {
		step.signer.CA, step.signer.Say, step.signer.Leave = caDir, t.Logf, func(part error) { t.Log(part) }
		check(t, step.signer.Open())
		if _, _, err := step.signer.Sign(step.request); (err == nil) != step.issued {
			t.Fatalf("%s: %v", step.what, err)
		}
	}
}
