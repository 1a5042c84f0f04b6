//go:build unix

package atrest

import (
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func fileWith(t testing.TB, text string, mode os.FileMode) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := errors.Join(os.WriteFile(path, []byte(text), mode), os.Chmod(path, mode)); err != nil {
		t.Fatal(err)
	}
	return path
}

func rootWith(t testing.TB, prefix, text string) Root {
	t.Helper()
	root, err := OpenRoot(prefix + fileWith(t, text, 0o700))
	if err != nil {
		t.Fatal(err)
	}
	return root
}

// rotatedTo returns the file of rings that have gone over to root, nil if none was written.
func rotatedTo(t *testing.T, root Root) (file []byte, err error) {
	err = newTestRings(t).RotateRoot(root, func(b []byte) error { file = b; return nil })
	return file, err
}

const testPassphrase = "seven größer otters"

func TestPassphraseRoot(t *testing.T) {
	file, err := rotatedTo(t, rootWith(t, FromPassphrase, testPassphrase))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := OpenRings(file, rootWith(t, FromPassphrase, "\ufeff"+testPassphrase+"\r\n\r\n")); err != nil {
		t.Errorf("as Notepad saves it: %v", err)
	}
	if _, err := OpenRings(file, rootWith(t, FromPassphrase, "seven gro\u0308ßer otters")); err != nil {
		t.Errorf("with a decomposed letter: %v", err)
	}
	if _, err := OpenRings(file, rootWith(t, FromPassphrase, "\n"+testPassphrase+" \n")); err != nil {
		t.Errorf("with white space around it: %v", err)
	}
	if _, err := OpenRings(file, rootWith(t, FromPassphrase, testPassphrase+"!")); !errors.Is(err, ErrWrongKey) {
		t.Errorf("another passphrase: %v", err)
	}
	for text, reason := range map[string]string{
		"": "empty", "otters\n": "fewer than 12", testPassphrase + "\nmore": "one line",
		"seven gr\xf6\xdfer otters": "UTF-8", strings.Repeat("otters", 700): "longer",
	} {
		_, err := OpenRoot(FromPassphrase + fileWith(t, text, 0o600))
		if said := fmt.Sprint(err); !strings.Contains(said, reason) || strings.Contains(said, "otters") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func passphraseVector(t testing.TB) []byte {
	text, err := os.ReadFile("testdata/root-passphrase.hex")
	wrapped, notHex := hex.DecodeString(strings.Join(strings.Fields(string(text)), ""))
	if err != nil || notHex != nil {
		t.Fatal(err, notHex)
	}
	return wrapped
}

// The vectors were made without this package.
func TestProviderVectors(t *testing.T) {
	for root, wrapped := range map[Root][]byte{
		rootWith(t, FromPassphrase, testPassphrase): passphraseVector(t),
		rootWith(t, FromProgram, "#!/bin/sh\ntr a-z n-za-m"): []byte("\x04exec\x01\x01" +
			"n2V50BKOKW3w2yawuIZ08GzqE5+c6icyS4ink8OI4QeKM7b="),
	} {
		if key, err := root.Unwrap(wrapped, []byte("aad")); err != nil || string(key) != "key" {
			t.Errorf("%s: %q, %v", root.ID(), key, err)
		}
		if _, err := root.Unwrap(wrapped, []byte("other")); !errors.Is(err, ErrWrongKey) {
			t.Errorf("%s, for another ring file: %v", root.ID(), err)
		}
	}
}

func FuzzPassphraseUnwrap(f *testing.F) {
	root, good := rootWith(f, FromPassphrase, testPassphrase), passphraseVector(f)
	f.Add(good)
	for at := range 19 { // names, lengths and costs
		f.Add(flipped(good, at))
	}
	f.Fuzz(func(t *testing.T, wrapped []byte) {
		if _, err := root.Unwrap(wrapped, []byte("aad")); (err == nil) != (string(wrapped) == string(good)) {
			t.Fatalf("%x: %v", wrapped, err)
		}
	})
}

func TestCredentialOfAnotherUser(t *testing.T) {
	path := fileWith(t, strings.Repeat("k", keySize), 0o440)
	if _, err := OpenRoot(path); err == nil {
		t.Error("a file that its group may read is taken")
	}
	t.Setenv("CREDENTIALS_DIRECTORY", filepath.Dir(path))
	if _, err := OpenRoot(path); err != nil {
		t.Error(err)
	}
	os.Chmod(path, 0o444)
	if _, err := OpenRoot(path); err == nil {
		t.Error("a credential that everybody may read is taken")
	}
}

func TestBadProgramsChangeNothing(t *testing.T) {
	for script, reason := range map[string]string{
		"cat": "unencrypted", "true": "not one line", "echo a; echo b": "not one line", "seq 99999": "not one line",
		"echo AAAA":                             "did not return",
		`echo "cannot take $(cat)" >&2; exit 3`: `exit status 3: "cannot take ..."`,
		`[ "$1" = wrap ] && tr a-z n-za-m`:      "unwrapping",
		"exec sleep 600":                        "no response",
	} {
		root := rootWith(t, FromProgram, "#!/bin/sh\n"+script)
		if reason == "no response" {
			root.(*program).Patience = 50 * time.Millisecond
		}
		if file, err := rotatedTo(t, root); file != nil || !strings.Contains(fmt.Sprint(err), reason) {
			t.Errorf("%s: %v", script, err)
		}
	}
	for _, mode := range []os.FileMode{0o644, 0o775, 0o757} {
		if _, err := OpenRoot(FromProgram + fileWith(t, "#!/bin/sh", mode)); err == nil {
			t.Errorf("a program with mode %o is taken", mode)
		}
	}
}
