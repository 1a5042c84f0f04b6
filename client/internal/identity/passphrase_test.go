package identity

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
)

func TestPassphraseCoversFormerKeys(t *testing.T) {
	dir, old := t.TempDir(), newIdentity(t, "bob")
	path := filepath.Join(dir, credentials.Identity)
	succeeds(t, Write(path, old))
	saved, err := SaveFormerKey(dir)
	succeeds(t, errors.Join(err, os.Remove(path), Write(path, newIdentity(t, "bob"))))
	says := func(s string) func() ([]byte, error) { return func() ([]byte, error) { return []byte(s), nil } }
	const first, second = "the first passphrase", "the second passphrase"

	succeeds(t, RewriteKeys(t.Context(), dir, nil, []byte(first)))
	if _, _, sealed, err := ReadPublic(saved); !sealed || err != nil {
		t.Fatalf("the former key is in the clear: %v", err)
	}
	succeeds(t, rewriteKey(saved, old, []byte(second))) // a change has stopped here
	succeeds(t, RewriteKeys(t.Context(), dir, says(first), []byte(second)))
	former := FormerKeys{Dir: dir, Passphrase: says(first)}
	if _, err := former.Load(newIdentity(t, "bob"), old.PublicKey()); !errors.Is(err, envelope.ErrPassphrase) {
		t.Errorf("with the earlier passphrase: %v", err)
	}
	succeeds(t, RewriteKeys(t.Context(), dir, says(second), nil))
	if b, _ := os.ReadFile(saved); !bytes.Equal(b, old.Marshal()) {
		t.Error("the former key is not in the clear again")
	}
}
