package deploy

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
)

// testVault renews with vault-sign.sh. "make vault" tests that program with the real server.
func (h host) testVault() {
	h.installPackage()
	h.serve("vault.example.com", "8200", h.newTransitEngine())
	h.onCA("echo " + vaultToken + " >vault.token\n" + h.readBlocks(hsmPage, "vault-sign.sh"))
	h.deployWithExternalKeys()
	const cannotConnect = `curl: \((7|28)\)`
	install := strings.TrimSpace(h.readBlocks(hsmPage, "job install"))
	h.expect(h.onCA(install+" || journalctl --unit=sealmq-renew --output=cat"), cannotConnect)
	h.onCA(install + " --allow-address " + publicIP + "/32")
	h.skipMonths()
	h.checkRenewal()
}

const vaultToken = "test-token"

// newTransitEngine returns what vault-sign.sh needs of Vault.
func (h host) newTransitEngine() http.Handler {
	keys := map[string]crypto.Signer{}
	var err error
	for _, name := range []string{"prod-1-client", "prod-1-peer", "prod-1-operator"} {
		keys[name], err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		must(h.T, err)
	}
	_, keys["prod-1-org"], err = ed25519.GenerateKey(rand.Reader)
	must(h.T, err)

	var created sync.Map
	encode := base64.StdEncoding.EncodeToString
	engine := http.NewServeMux()
	engine.HandleFunc("POST /v1/sealmq/keys/{name}", func(_ http.ResponseWriter, r *http.Request) {
		created.Store(r.PathValue("name"), true)
	})
	engine.HandleFunc("GET /v1/sealmq/keys/{name}", func(w http.ResponseWriter, r *http.Request) {
		if _, ok := created.Load(r.PathValue("name")); !ok {
			http.NotFound(w, r)
			return
		}
		public, _ := x509.MarshalPKIXPublicKey(keys[r.PathValue("name")].Public())
		fmt.Fprintf(w, `{"data": {"keys": {"1": {"public_key": %q}}}}`, encode(public))
	})
	engine.HandleFunc("POST /v1/sealmq/sign/{name}", func(w http.ResponseWriter, r *http.Request) {
		var request struct {
			Input     []byte
			Prehashed bool
		}
		json.NewDecoder(r.Body).Decode(&request)
		var hash crypto.Hash
		if request.Prehashed {
			hash = crypto.SHA256
		}
		signature, _ := keys[r.PathValue("name")].Sign(rand.Reader, request.Input, hash)
		fmt.Fprintf(w, `{"data": {"signature": "vault:v1:%s"}}`, encode(signature))
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Vault-Token") != vaultToken {
			http.Error(w, `{"errors": ["permission denied"]}`, http.StatusForbidden)
			return
		}
		engine.ServeHTTP(w, r)
	})
}
