package client

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/envelope"
)

// A releasedPassphrase is the file of a passphrase, and the identity.key that "sealmq id passphrase --new" of release
// 0.7.0 has written with it. Both are hexadecimal.
type releasedPassphrase struct{ Saved, File, Key string }

func readReleasedPassphrases(t *testing.T) map[string]releasedPassphrase {
	var list []releasedPassphrase
	text, err := os.ReadFile("testdata/passphrases-0.7.0.json")
	if err := errors.Join(err, json.Unmarshal(text, &list)); err != nil || len(list) == 0 {
		t.Fatal(err)
	}
	all := map[string]releasedPassphrase{}
	for _, p := range list {
		all[p.Saved] = p
	}
	return all
}

func writeHex(t *testing.T, name, content string) string {
	path := filepath.Join(t.TempDir(), name)
	b, err := hex.DecodeString(content)
	if err := errors.Join(err, os.WriteFile(path, b, 0o600)); err != nil {
		t.Fatal(err)
	}
	return path
}

func openWithFile(t *testing.T, key, file releasedPassphrase) error {
	t.Setenv(PassphraseFile, writeHex(t, "passphrase", file.File))
	_, err := ReadIdentity(writeHex(t, "identity.key", key.Key))
	return err
}

func TestKeyOfAReleaseOpensWithItsPassphraseFile(t *testing.T) {
	for saved, p := range readReleasedPassphrases(t) {
		if err := openWithFile(t, p, p); err != nil {
			t.Errorf("%s: %v", saved, err)
		}
	}
}

func TestPassphraseFileOpensAKeyHoweverItIsSaved(t *testing.T) {
	all := readReleasedPassphrases(t)
	for saved, cause := range map[string]string{
		"Notepad": "", "UTF-16LE": "", "UTF-16BE": "", "trailing space": "", "decomposed accents": "",
		"leading blank line": "", "Windows-1252": "is not UTF-8", "two lines": "more than one line",
		"six characters in UTF-16": "wrong passphrase",
	} {
		err := openWithFile(t, all["clean"], all[saved])
		isExplained := errors.Is(err, envelope.ErrPassphrase) && strings.Contains(err.Error(), cause)
		if cause == "" && err != nil || cause != "" && !isExplained {
			t.Errorf("%s: %v", saved, err)
		}
	}
}

// Every program, of whichever release, must derive the same key from the file that a passphrase was set with.
func TestNewPassphraseMustBeExactlyItsText(t *testing.T) {
	all := readReleasedPassphrases(t)
	for saved, cause := range map[string]string{
		"clean": "", "Notepad": "", "UTF-16LE": "is UTF-16", "UTF-16BE": "is UTF-16", "trailing space": "white space",
		"decomposed accents": "accents", "leading blank line": "empty line", "Windows-1252": "is not UTF-8",
		"two lines": "more than one line", "six characters in UTF-16": "fewer than 12 characters",
	} {
		given, err := ReadPassphrase(writeHex(t, "passphrase", all[saved].File))
		if err == nil {
			err = CheckPassphrase(given)
		}
		if cause == "" && err != nil || cause != "" && (err == nil || !strings.Contains(err.Error(), cause)) {
			t.Errorf("%s: %v", saved, err)
		}
	}
	if CheckPassphrase([]byte("ääääääääääa")) == nil {
		t.Error("the minimum counts bytes")
	}
}
