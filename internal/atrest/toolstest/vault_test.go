//go:build unix

package toolstest

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/test/testkit"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func fileWith(t *testing.T, text string, mode os.FileMode) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	check(t, os.WriteFile(path, []byte(text), mode))
	return path
}

// rotatedTo creates key rings under a key file, rotates them to root, and returns the new ring file. The rotation also
// checks that root opens this file.
func rotatedTo(t *testing.T, root atrest.Root) (file []byte) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "root.key")
	check(t, atrest.NewKeyFile(path))
	old, err := atrest.KeyFileRoot(path)
	check(t, err)
	rings, err := atrest.NewRings(old)
	check(t, err)
	check(t, rings.RotateRoot(root, func(b []byte) error { file = b; return nil }))
	return file
}

// fakeTransit answers encrypt, decrypt and the renewal of a token as Vault is documented to. It is not Vault.
type fakeTransit struct {
	plaintexts sync.Map
	lease      atomic.Int64 // the seconds that a renewal gives
}

func (f *fakeTransit) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	answer := func(status int, format string, args ...any) {
		w.WriteHeader(status)
		fmt.Fprintf(w, format, args...)
	}
	var in map[string]string
	err := json.NewDecoder(r.Body).Decode(&in)
	_, notBase64 := base64.StdEncoding.DecodeString(in["plaintext"])
	plaintext, known := f.plaintexts.Load(in["ciphertext"])
	switch route := r.Method + " " + r.URL.Path; {
	case r.Header.Get("X-Vault-Token") != "good", r.Header.Get("X-Vault-Namespace") != "team":
		answer(http.StatusForbidden, `{"errors":["permission denied"]}`)
	case route == "POST /v1/auth/token/renew-self" && err == nil:
		answer(http.StatusOK, `{"auth":{"client_token":"good","lease_duration":%d}}`, f.lease.Load())
	case route == "POST /v1/transit/encrypt/n1" && err == nil && notBase64 == nil:
		ciphertext := "vault:v1:" + rand.Text()
		f.plaintexts.Store(ciphertext, in["plaintext"])
		answer(http.StatusOK, `{"data":{"ciphertext":%q,"key_version":1}}`, ciphertext)
	case route == "POST /v1/transit/decrypt/n1" && known:
		answer(http.StatusOK, `{"data":{"plaintext":%q}}`, plaintext)
	default:
		answer(http.StatusBadRequest, `{"errors":["invalid request"]}`)
	}
}

func TestVaultExampleAgainstAFake(t *testing.T) {
	testkit.NeedPrograms(t, "curl", "jq")
	const path = "../../../docs/vault-transit.sh"
	script, err := os.ReadFile(path)
	check(t, err)
	fake := new(fakeTransit)
	vault := httptest.NewTLSServer(fake)
	defer vault.Close()
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: vault.Certificate().Raw})
	// This stands in for "sealmq config check FILE", which has the script unwrap the stored key. Here, FILE has that.
	programs := t.TempDir()
	check(t, os.WriteFile(filepath.Join(programs, "sealmq"), []byte("#!/bin/sh\nsh "+path+` unwrap <"$3"`), 0o700))
	for name, value := range map[string]string{
		"PATH": programs + ":" + os.Getenv("PATH"), "VAULT_NAMESPACE": "team",
		"no_proxy": "*", "VAULT_ADDR": vault.URL + "/", "VAULT_TRANSIT_KEY": "n1", "VAULT_TRANSIT_MOUNT": "",
		"VAULT_TOKEN_FILE": fileWith(t, "good\r\n", 0o600), "VAULT_CACERT": fileWith(t, string(authority), 0o600),
	} {
		t.Setenv(name, value)
	}
	root, err := atrest.OpenRoot(atrest.FromProgram + fileWith(t, string(script), 0o700))
	check(t, err)
	file := rotatedTo(t, root)
	fake.plaintexts.Store("vault:v1:stored", "a2V5")
	stored := fileWith(t, "vault:v1:stored\n", 0o600)
	renews := func(days int64, works bool, says string, variables ...string) {
		t.Helper()
		fake.lease.Store(days * 86400)
		c := exec.Command("sh", path, "renew", stored)
		c.Env = append(os.Environ(), variables...)
		if out, err := c.CombinedOutput(); (err == nil) != works || !strings.Contains(string(out), says) {
			t.Errorf("renew: %v, without %q:\n%s", err, says, out)
		}
	}
	renews(30, true, "expires in 30 days")
	renews(1, false, "expires in 86400 seconds") // its maximum TTL is near
	renews(30, false, "invalid request", "VAULT_TRANSIT_KEY=deleted")
	fake.plaintexts.Delete("vault:v1:stored") // as if min_decryption_version was raised
	renews(30, false, "invalid request")
	t.Setenv("VAULT_TOKEN_FILE", fileWith(t, "expired", 0o600))
	renews(30, false, "denied")
	_, err = atrest.OpenRings(file, root)
	if !errors.Is(err, atrest.ErrProvider) || !strings.Contains(err.Error(), "denied") {
		t.Errorf("with a token that has expired: %v", err)
	}
}
